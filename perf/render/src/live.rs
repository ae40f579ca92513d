//! The progress bar that a terminal shows during a run.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use text::units;

/// The values on the progress line, updated about once a second.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct LiveSample {
    /// Time since the phase began.
    pub elapsed: Duration,
    /// Bytes acknowledged per second, over the last interval.
    pub bytes_in_per_s: f64,
    /// Records acknowledged per second, over the last interval.
    pub records_in_per_s: f64,
    /// Records read per second, over the last interval.
    pub records_out_per_s: f64,
    /// Acknowledged records that no consumer has read yet.
    pub lag_records: u64,
    /// p99 produce response time of the last interval in nanoseconds. Below 100 samples, it is their maximum.
    pub p99_ns: Option<u64>,
    /// Fraction of sends so far that were late, from 0 to 1.
    pub late_share: f64,
}

impl LiveSample {
    /// Formats the text next to the progress bar.
    pub fn line(&self) -> String {
        let p99 = self.p99_ns.map_or_else(|| "-".to_string(), units::latency);
        // The most important figures come first, because a narrow terminal truncates the line.
        let more = match self.late_share {
            0.0 => format!("in {}/s", units::count(self.records_in_per_s)),
            share => format!("late {}", units::percent(share)),
        };
        format!(
            "{} MB/s  p99 {p99}  {more}  out {}/s  lag {}",
            units::significant(self.bytes_in_per_s / 1e6),
            units::count(self.records_out_per_s),
            match self.lag_records {
                lag @ ..1_000 => lag.to_string(),
                lag => units::count(lag as f64),
            },
        )
    }
}

/// The progress line of one phase (warm-up or measurement).
#[derive(Debug)]
pub struct ProgressLine {
    bar: ProgressBar,
}

impl ProgressLine {
    /// Starts the progress line for a phase of the given length. It is hidden if standard error is not a terminal.
    pub fn start(phase: &'static str, length: Duration) -> Self {
        let target = ProgressDrawTarget::stderr_with_hz(10);
        let bar = ProgressBar::with_draw_target(Some(millis(length)), target);
        let style = ProgressStyle::with_template("{prefix:>7} {elapsed:>3} {bar:8.cyan/dim} {wide_msg}")
            .expect("the template is a constant")
            .progress_chars("█▉▊▋▌▍▎▏░");
        bar.set_style(style);
        bar.set_prefix(phase);
        Self { bar }
    }

    /// Updates the progress line.
    pub fn update(&self, sample: &LiveSample) {
        self.bar.set_position(millis(sample.elapsed).min(self.bar.length().unwrap_or(0)));
        self.bar.set_message(sample.line());
    }
}

impl Drop for ProgressLine {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_line_shows_all_units() {
        let sample = LiveSample {
            elapsed: Duration::from_secs(12),
            bytes_in_per_s: 20_480_000.0,
            records_in_per_s: 20_000.0,
            records_out_per_s: 19_990.0,
            lag_records: 41,
            p99_ns: Some(1_920_000),
            late_share: 0.0,
        };
        assert_eq!(sample.line(), "20.5 MB/s  p99 1.92 ms  in 20.0k/s  out 20.0k/s  lag 41");
        let late = LiveSample { late_share: 0.012, ..sample };
        assert!(late.line().contains("p99 1.92 ms  late 1.2 %"), "{}", late.line());
    }

    #[test]
    fn progress_line_fits_eighty_columns() {
        let sample = LiveSample {
            elapsed: Duration::from_secs(3_600),
            bytes_in_per_s: 1_234e6,
            records_in_per_s: 1_234e3,
            records_out_per_s: 1_234e3,
            lag_records: 12_345_678,
            p99_ns: Some(123_456_789),
            late_share: 0.0,
        };
        // The phase, time and bar take 21 columns, including spacing.
        for late_share in [0.0, 0.263] {
            let line = LiveSample { late_share, ..sample }.line();
            assert!(line.chars().count() <= 80 - 21, "{line}");
        }
    }
}
