//! Parses ISO 8601 durations of the form `PnDTnHnMn.nS`, which Kafka uses for `by_duration` and `--by-duration`.

use std::time::Duration;

/// Parses a duration. Returns `None` if the text is malformed or negative, or if the duration in milliseconds does
/// not fit in a timestamp.
#[must_use]
pub fn parse(text: &str) -> Option<Duration> {
    let text = text.to_ascii_uppercase();
    let text = text.strip_prefix('P').filter(|rest| !rest.is_empty() && !rest.ends_with('T'))?;
    let (date, time) = text.split_once('T').unwrap_or((text, ""));
    let total =
        seconds(date, &[('D', 86_400.0)])? + seconds(time, &[('H', 3_600.0), ('M', 60.0), ('S', 1.0)])?;
    Duration::try_from_secs_f64(total).ok().filter(|duration| i64::try_from(duration.as_millis()).is_ok())
}

fn seconds(mut text: &str, units: &[(char, f64)]) -> Option<f64> {
    let mut total = 0.0;
    for &(unit, scale) in units {
        let Some((number, rest)) = text.split_once(unit) else { continue };
        if !number.chars().all(|c| c.is_ascii_digit() || (c == '.' && unit == 'S')) {
            return None;
        }
        total += number.parse::<f64>().ok()? * scale;
        text = rest;
    }
    text.is_empty().then_some(total)
}
