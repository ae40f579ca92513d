//! Parses and formats Unix timestamps in milliseconds, without a time zone database.

use time::macros::format_description;
use time::{Date, Time, UtcDateTime, UtcOffset};

/// Converts a Unix time to UTC. Times after the year 9999 are clamped.
fn to_utc(unix_ms: u64) -> UtcDateTime {
    UtcDateTime::from_unix_timestamp((unix_ms / 1000).cast_signed()).unwrap_or(UtcDateTime::MAX)
}

/// Parses a date from 1970 to 9999 with an optional time and UTC offset, such as `2026-11-22T07:12:30.123+01:00`.
/// The time defaults to midnight and the offset to UTC.
pub fn parse_unix_ms(text: &str) -> Option<i64> {
    let date_format = format_description!(version = 2, "[year]-[month]-[day]");
    let clock_format =
        format_description!(version = 2, "[hour]:[minute][optional [:[second]]][optional [.[subsecond]]]");
    let offset_format = format_description!(
        version = 2,
        "[offset_hour sign:mandatory][optional [:]][optional [[offset_minute]]]"
    );
    let (date, rest) = text.split_once(['T', ' ']).unwrap_or((text, ""));
    let (clock, offset) = rest.split_at(rest.find(['Z', '+', '-']).unwrap_or(rest.len()));
    let date = Date::parse(date, date_format).ok().filter(|date| date.year() >= 1970)?;
    let clock = if clock.is_empty() { Time::MIDNIGHT } else { Time::parse(clock, clock_format).ok()? };
    let offset = match offset {
        "" | "Z" => UtcOffset::UTC,
        _ => {
            UtcOffset::parse(offset, offset_format).ok().filter(|offset| offset.whole_hours().abs() <= 18)?
        }
    };
    Some(date.with_time(clock).assume_offset(offset).unix_timestamp() * 1000 + i64::from(clock.millisecond()))
}

/// Formats a time for display: `22 November 2026, 07:12:30 UTC`.
pub fn utc(unix_ms: u64) -> String {
    let at = to_utc(unix_ms);
    let ((year, month, day), (hour, minute, second)) = (at.to_calendar_date(), at.time().as_hms());
    format!("{day} {month} {year}, {hour:02}:{minute:02}:{second:02} UTC")
}

/// Formats a time in UTC for a table or an axis: `2026-11-22` and `07:12:30`.
pub fn date_and_time(unix_ms: u64) -> [String; 2] {
    let at = to_utc(unix_ms);
    [at.date().to_string(), format!("{:02}:{:02}:{:02}", at.hour(), at.minute(), at.second())]
}

/// Builds a run id such as `20261122-071230-7f3c` from the start time and the machine's hardware id.
pub fn run_id(unix_ms: u64, hardware_id: &str) -> String {
    let at = to_utc(unix_ms);
    let ((year, month, day), (hour, minute, second)) = (at.to_calendar_date(), at.time().as_hms());
    let machine: String = hardware_id.chars().take(4).collect();
    format!("{year:04}{:02}{day:02}-{hour:02}{minute:02}{second:02}-{machine}", u8::from(month))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_correct_across_leap_days_and_centuries() {
        assert_eq!(utc(0), "1 January 1970, 00:00:00 UTC");
        assert_eq!(utc(951_782_400_000), "29 February 2000, 00:00:00 UTC");
        assert_eq!(utc(1_709_251_199_999), "29 February 2024, 23:59:59 UTC");
        assert_eq!(utc(1_795_331_550_000), "22 November 2026, 07:12:30 UTC");
        assert_eq!(run_id(1_795_331_550_000, "7f3c0a1b"), "20261122-071230-7f3c");
        assert_eq!(utc(4_107_542_400_000), "1 March 2100, 00:00:00 UTC");
        assert_eq!(utc(u64::MAX), "31 December 9999, 23:59:59 UTC");
        assert_eq!(parse_unix_ms("2100-03-01"), Some(4_107_542_400_000));
        assert_eq!(parse_unix_ms("1970-01-01"), Some(0));
        assert_eq!(parse_unix_ms("2024-02-29"), Some(1_709_164_800_000));
        assert_eq!(parse_unix_ms("1970-01-01T00:00-00:30"), Some(1_800_000));
        for invalid in ["2025-02-29", "2026-04-31", "2026-13-01", "2026-01-00", "1969-12-31"] {
            assert_eq!(parse_unix_ms(invalid), None, "{invalid}");
        }
    }
}
