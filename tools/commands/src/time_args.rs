//! Parses timestamp and duration arguments, including the formats of Kafka's tools.

use std::str::FromStr;
use std::time::Duration;

use load::clock::wall_ms;
use metadata::config::iso_duration;
use text::calendar::{parse_unix_ms, utc};
use text::quantity::DurationArg;

/// A timestamp argument, in milliseconds since the Unix epoch.
///
/// It can be a date such as `2026-11-22` or `2026-11-22T07:12:30`, optionally followed by `.123`, `Z` or `+01:00`. As
/// in Kafka's tools, the default time zone is UTC. It can also be a Unix timestamp in seconds, milliseconds,
/// microseconds or nanoseconds, whose unit is inferred from its magnitude.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TimestampArg(pub i64);

/// A duration argument such as `90s`, `2h`, `1h30m` or `7d`. ISO 8601 durations such as `PT1H30M` and `P7D` work too,
/// as in Kafka's tools.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TimeAgoArg(pub Duration);

impl FromStr for TimestampArg {
    type Err = String;

    fn from_str(text: &str) -> Result<TimestampArg, String> {
        let text = text.trim();
        if !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit()) {
            return since_epoch(text).map(TimestampArg);
        }
        // Accept fractional seconds, as printed by `date +%s.%N`.
        if let Some((seconds, fraction)) = text.split_once('.')
            && seconds.len() == 10
            && !fraction.is_empty()
            && (seconds.bytes().chain(fraction.bytes())).all(|b| b.is_ascii_digit())
        {
            return since_epoch(&format!("{seconds}{}", &format!("{fraction:0<3}")[..3])).map(TimestampArg);
        }
        parse_unix_ms(text).map(TimestampArg).ok_or_else(|| {
            format!(
                "{text:?} is not a valid time: use 2026-11-22T07:12:30, optionally followed by Z or \
             +01:00, or a Unix timestamp in seconds or milliseconds"
            )
        })
    }
}

impl TimestampArg {
    /// Prints the interpreted time on standard error if it is before 2001. Such a time is valid if a producer's
    /// timestamps start at zero, but often means that the user gave the wrong unit.
    pub fn tell_if_unlikely(self) {
        if (1..YEAR_2001_MS).contains(&self.0) {
            eprintln!("note: the time was interpreted as {}", utc(self.0.unsigned_abs()));
        }
    }
}

/// The time in 2001 when Unix timestamps in seconds reached ten digits.
const YEAR_2001_MS: i64 = 1_000_000_000_000;

/// Converts a Unix timestamp of unknown unit to milliseconds. Between 1973 and 5138, seconds, milliseconds,
/// microseconds and nanoseconds never have the same number of digits. Small numbers are taken as milliseconds, and
/// other ambiguous values are rejected.
fn since_epoch(digits: &str) -> Result<i64, String> {
    const SECONDS: std::ops::Range<i64> = 1_000_000_000..10_000_000_000;
    const MILLIS: std::ops::Range<i64> = 100_000_000_000..100_000_000_000_000;
    const MICROS: std::ops::Range<i64> = 100_000_000_000_000..100_000_000_000_000_000;
    /// Numbers below this limit are interpreted as milliseconds, which gives a time within minutes of the Unix epoch.
    const SMALL: i64 = 1_000_000;
    let number: i64 = digits.parse().map_err(|_| format!("timestamp {digits} is too large"))?;
    match number {
        0..SMALL => Ok(number),
        n if SECONDS.contains(&n) => Ok(n * 1_000),
        n if MILLIS.contains(&n) => Ok(n),
        n if MICROS.contains(&n) => Ok(n / 1_000),
        n if n >= MICROS.end => Ok(n / 1_000_000),
        _ => Err(format!(
            "timestamp {digits} is ambiguous: use 2026-11-22T07:12:30, or a Unix timestamp in seconds \
             (10 digits) or milliseconds (13 digits)"
        )),
    }
}

impl TimeAgoArg {
    /// Returns the time this long ago, in milliseconds since the Unix epoch.
    pub fn before_now(self) -> i64 {
        wall_ms().saturating_sub(i64::try_from(self.0.as_millis()).unwrap_or(i64::MAX)).max(0)
    }
}

impl FromStr for TimeAgoArg {
    type Err = String;

    fn from_str(text: &str) -> Result<TimeAgoArg, String> {
        let duration =
            iso_duration::parse(text).or_else(|| text.parse().ok().map(|DurationArg(short)| short));
        duration.map(TimeAgoArg).ok_or_else(|| {
            format!("{text:?} is not a valid duration; examples: 90s, 2h, 1h30m, 7d, PT1H30M, P7D")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_timestamps_and_rejects_ambiguous_ones() {
        let cases = [
            ("0", 0),
            ("3000", 3_000),
            // These are the outputs of `date +%s`, `+%s%3N`, `+%s%6N`, `+%s%N` and `+%s.%N`.
            ("1795331550", 1_795_331_550_000),
            ("1795331550123", 1_795_331_550_123),
            ("1795331550123456", 1_795_331_550_123),
            ("1795331550123456789", 1_795_331_550_123),
            ("1795331550.123456789", 1_795_331_550_123),
            ("1795331550.5", 1_795_331_550_500),
            ("915148800000", 915_148_800_000),
            ("2026-11-22T07:12:30", 1_795_331_550_000),
            ("2026-11-22T07:12:30.1", 1_795_331_550_100),
            ("2026-11-22T08:12:30.123+0100", 1_795_331_550_123),
            ("2026-11-22 05:12:30-02:00", 1_795_331_550_000),
            ("2026-11-22T07:12Z", 1_795_331_520_000),
            ("2024-02-29", 1_709_164_800_000),
            ("2100-03-01", 4_107_542_400_000),
        ];
        for (text, ms) in cases {
            assert_eq!(text.parse(), Ok(TimestampArg(ms)), "{text}");
        }
        let dates =
            ["", "yesterday", "2026-13-01", "2025-02-29", "2026-11-22T24:00:00", "2026-11-22T07:12:30+99:00"];
        // These are a date without separators, seconds before 2001, and numbers with the wrong number of digits.
        let numbers = ["20261122", "946684800", "17953315501", "99999999999999999999"];
        for bad in dates.into_iter().chain(numbers) {
            assert!(bad.parse::<TimestampArg>().is_err(), "{bad}");
        }
    }

    #[test]
    fn parses_short_and_iso_8601_durations() {
        let cases = [
            ("90s", 90),
            ("2h", 7_200),
            ("PT1H30M", 5_400),
            ("P7D", 604_800),
            ("7d", 604_800),
            ("1w", 604_800),
            ("1h30m", 5_400),
            ("1d 12h", 129_600),
            ("P1DT2S", 86_402),
            ("pt5m", 300),
        ];
        for (text, seconds) in cases {
            assert_eq!(text.parse(), Ok(TimeAgoArg(Duration::from_secs(seconds))), "{text}");
        }
        for bad in ["", "P", "PT", "P1Y", "PT-5M", "1 fortnight", "1h30", "-1d", "d"] {
            assert!(bad.parse::<TimeAgoArg>().is_err(), "{bad}");
        }
    }
}
