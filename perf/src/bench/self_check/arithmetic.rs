//! Computes the latencies that a broker pause must cause in theory, and compares several measurement methods with
//! them.
//!
//! ```text
//! records are scheduled evenly over a window T, during which the broker pauses for S
//! a record scheduled t after the pause began waits S - t     latency
//! so the fraction that waits longer than x is (S - x) / T      S |\
//! and the q-th quantile is S - (1 - q) T                         |  \
//!                                                              0 +----\--------> t
//! ```

use std::time::Duration;

use hdrhistogram::Histogram;
use load::interval::LatencyKind;
use load::recorder::Measurements;
use report::latency::quantile::value_ns;

/// Maximum relative error between the measured and the theoretical percentile.
pub(super) const TOLERANCE: f64 = 0.02;

/// Returns the theoretical latency at quantile `q` for a pause of length `stop` within `window`. Returns `None` if
/// the pause is too short to affect that quantile.
pub(super) fn theoretical_latency(q: f64, window: Duration, stop: Duration) -> Option<Duration> {
    let beyond = window.mul_f64(1.0 - q);
    stop.checked_sub(beyond).filter(|left| !left.is_zero())
}

/// One percentile, measured in three ways. Times are in microseconds.
#[derive(Clone, Debug, PartialEq, serde::Serialize)]
pub(super) struct Row {
    /// The percentile's name, such as `p99`.
    pub(super) percentile: &'static str,
    /// The theoretical value.
    pub(super) demanded_us: f64,
    /// Measured from the scheduled send time, with all samples in one histogram. This is Ringlog's method.
    pub(super) planned_send_us: f64,
    /// Relative error of `planned_send_us` compared with `demanded_us`.
    pub(super) error: f64,
    /// The mean of the per-interval percentiles, as reported by tools that average percentiles.
    pub(super) averaged_us: f64,
    /// Measured from the actual send time, as reported by closed loops and tools without a schedule.
    pub(super) actual_send_us: f64,
}

impl Row {
    pub(super) fn of(
        (percentile, q): (&'static str, f64),
        measured: &Measurements,
        demanded: Duration,
    ) -> Row {
        let us = |ns: u64| ns as f64 / 1e3;
        let whole = |clock| measured.latency.of(clock).map_or(0.0, |samples| us(value_ns(samples, q)));
        let intervals: Vec<f64> = measured
            .intervals
            .iter()
            .filter_map(|interval| interval.latency.of(LatencyKind::Response))
            .map(|histogram| us(value_ns(histogram, q)))
            .collect();
        let planned_send_us = whole(LatencyKind::Response);
        let demanded_us = demanded.as_secs_f64() * 1e6;
        Row {
            percentile,
            demanded_us,
            planned_send_us,
            error: planned_send_us / demanded_us - 1.0,
            averaged_us: intervals.iter().sum::<f64>() / intervals.len().max(1) as f64,
            actual_send_us: whole(LatencyKind::Service),
        }
    }

    /// Returns whether the measured value is within the tolerance of the theoretical one.
    pub(super) fn holds(&self) -> bool {
        self.error.abs() <= TOLERANCE
    }
}

/// Returns the highest response time outside the pause in microseconds, which indicates the machine's noise. Excludes
/// the interval in which the pause ended and the next one, which may still be catching up.
pub(super) fn elsewhere_max_us(measured: &Measurements) -> f64 {
    let largest = |samples: &Histogram<u64>| samples.max();
    let intervals = measured.intervals.iter();
    let largest: Vec<u64> =
        intervals.map(|i| i.latency.of(LatencyKind::Response).map_or(0, largest)).collect();
    let at = (0..largest.len()).max_by_key(|i| largest[*i]).unwrap_or(0);
    let rest = largest.iter().enumerate().filter(|(i, _)| *i != at && *i != at + 1);
    rest.map(|(_, ns)| *ns).max().unwrap_or(0) as f64 / 1e3
}

#[cfg(test)]
mod tests {
    use load::recorder::Recorder;

    use super::*;

    /// Simulates a minute with one record per millisecond in which the broker pauses for `stop_ms`. Returns the p99
    /// result, checked against an expected pause of one second.
    fn p99_after_a_stop_of(stop_ms: u64) -> Row {
        const MS: u64 = 1_000_000;
        let (second, stopped) = (Duration::from_secs(1), 20_000..20_000 + stop_ms);
        let mut recorder = Recorder::new(0, 60_000 * MS, second);
        for due in 0..60_000 {
            let sent = if stopped.contains(&due) { stopped.end } else { due };
            let acknowledged = sent * MS + MS / 10;
            recorder.cut(acknowledged);
            recorder.latency(LatencyKind::Response, due * MS, due * MS, acknowledged);
            recorder.latency(LatencyKind::Service, due * MS, sent * MS, acknowledged);
        }
        Row::of(
            ("p99", 0.99),
            &recorder.finish(60_000 * MS),
            theoretical_latency(0.99, 60 * second, second).unwrap(),
        )
    }

    #[test]
    fn check_passes_for_the_expected_pause_and_fails_for_a_shorter_or_longer_one() {
        let row = p99_after_a_stop_of(1000);
        assert!(row.holds(), "{row:?}");
        assert!(row.averaged_us < 20_000.0 && row.actual_send_us < 101.0, "{row:?}");
        assert!(!p99_after_a_stop_of(1012).holds());
        assert!(!p99_after_a_stop_of(988).holds());
    }

    #[test]
    fn one_second_pause_in_a_minute_gives_a_p99_of_400_ms() {
        let second = Duration::from_secs(1);
        let at = |q| theoretical_latency(q, Duration::from_secs(60), second).map(|d| d.as_millis());
        assert_eq!((at(0.99), at(0.999), at(0.9)), (Some(400), Some(940), None));
        // Cross-check by simulation: one record per millisecond for 60 s, with a pause from 20 s to 21 s.
        let mut waits: Vec<u64> =
            (0..60_000).map(|due| if (20_000..21_000).contains(&due) { 21_000 - due } else { 0 }).collect();
        waits.sort_unstable();
        assert!(waits[59_400].abs_diff(400) <= 1, "{}", waits[59_400]);
    }
}
