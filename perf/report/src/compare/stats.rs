//! Estimates the ratio of a candidate to its baseline, with a confidence interval. [`crate::judge::decide`] turns it
//! into a finding.
//!
//! All arithmetic uses logarithms, so that doubling and halving have equal weight, and drift that affects both runs of
//! a pair cancels out. The estimate is the median. The interval is Tukey and McLaughlin's t interval of the 20 %
//! trimmed mean, which a stalled run on either side does not widen.

use serde::{Deserialize, Serialize};

/// The minimum number of pairs for an interval. Trimming leaves three of them.
pub const PAIRS_MIN: usize = 5;

/// The minimum number of runs in the baseline of a trend.
pub const BASELINE_RUNS_MIN: usize = 3;

/// The interval's name in tables and sentences.
pub const INTERVAL: &str = "99 % interval";

/// The 99.5th percentile of Student's t for 2 to 30 degrees of freedom. The last also serves for more.
const STUDENT_T: [f64; 29] = [
    9.925, 5.841, 4.604, 4.032, 3.707, 3.499, 3.355, 3.250, 3.169, 3.106, 3.055, 3.012, 2.977, 2.947, 2.921,
    2.898, 2.878, 2.861, 2.845, 2.831, 2.819, 2.807, 2.797, 2.787, 2.779, 2.771, 2.763, 2.756, 2.750,
];

/// An interval of pairs excludes "no change" only from this many half-widths on. A live comparison tests several
/// metrics again and again, and each test is a chance to call identical sides different.
const CHANGE_MARGIN: f64 = 2.0;

/// Replaces zero, which has no logarithm. It is far below the resolution of every metric.
const ZERO: f64 = 1e-12;

/// Bounds the logarithm of a ratio, so that JSON can store the ratio.
const LOG_RATIO_MAX: f64 = 40.0;

/// The estimate of `candidate / baseline`.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Comparison {
    /// The number of pairs in which both values were usable. In a trend, the number of runs in the baseline.
    pub pairs: usize,
    /// The number of pairs excluded because a value was missing, negative or NaN.
    pub left_out: usize,
    /// The median ratio, or 1 if there are no pairs.
    pub median_ratio: f64,
    /// The lower end of the confidence interval. Without an interval, the smallest ratio.
    pub low: f64,
    /// The upper end of the confidence interval. Without an interval, the largest ratio.
    pub high: f64,
    /// Whether there were enough runs for an interval.
    pub has_interval: bool,
}

/// The direction in which a metric improves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BetterDirection {
    /// Higher is better, as for throughput.
    Higher,
    /// Lower is better, as for latency, CPU time and memory.
    Lower,
}

impl Comparison {
    /// Returns the estimate of `baseline / candidate`.
    pub fn inverted(self) -> Comparison {
        Comparison {
            median_ratio: self.median_ratio.recip(),
            low: self.high.recip(),
            high: self.low.recip(),
            ..self
        }
    }

    fn around(median: f64, low: f64, high: f64, pairs: usize, left_out: usize) -> Comparison {
        let ratio = |log: f64| log.clamp(-LOG_RATIO_MAX, LOG_RATIO_MAX).exp();
        Comparison {
            pairs,
            left_out,
            median_ratio: ratio(median),
            low: ratio(low.min(median)),
            high: ratio(high.max(median)),
            has_interval: true,
        }
    }
}

/// Compares the `(baseline, candidate)` values of paired runs. Pairs with a negative or NaN value are excluded and
/// counted. Zero is much smaller than any other value.
pub fn pairs(values: &[(f64, f64)]) -> Comparison {
    let logs = log_ratios(values);
    let left_out = values.len() - logs.len();
    if logs.len() >= PAIRS_MIN {
        return Sample::of(&logs).after_pairs(logs.len(), left_out);
    }

    let center = median(logs.iter().copied()).unwrap_or(0.0);
    let smallest = logs.first().copied().unwrap_or(0.0);
    let largest = logs.last().copied().unwrap_or(0.0);
    Comparison { has_interval: false, ..Comparison::around(center, smallest, largest, logs.len(), left_out) }
}

/// Returns a function that predicts the comparison after a given total of pairs, if the further pairs are like these.
/// Returns `None` with fewer than [`PAIRS_MIN`] pairs.
pub fn extrapolation(values: &[(f64, f64)]) -> Option<impl Fn(usize) -> Comparison> {
    let logs = log_ratios(values);
    let sample = (logs.len() >= PAIRS_MIN).then(|| Sample::of(&logs))?;
    Some(move |total| sample.after_pairs(total, 0))
}

/// Compares one run with the median of earlier runs. The interval allows for the spread of a single run. Returns `None`
/// with fewer than [`BASELINE_RUNS_MIN`] usable runs, or if `latest` is unusable.
pub fn against_baseline(baseline: &[f64], latest: f64) -> Option<Comparison> {
    let values: Vec<(f64, f64)> = baseline.iter().map(|value| (*value, latest)).collect();
    let logs = log_ratios(&values);
    let runs = logs.len();
    if runs < BASELINE_RUNS_MIN {
        return None;
    }

    let Sample { median, mean, deviation } = Sample::of(&logs);
    let reach = student_t(runs) * deviation * (1.0 + 1.0 / runs as f64).sqrt();
    Some(Comparison::around(median, mean - reach, mean + reach, runs, baseline.len() - runs))
}

/// Returns the median, or `None` if there are no values.
pub fn median(values: impl IntoIterator<Item = f64>) -> Option<f64> {
    let mut values: Vec<f64> = values.into_iter().collect();
    values.sort_by(f64::total_cmp);
    (!values.is_empty()).then(|| middle(&values))
}

/// The center and spread of log-ratios, without the influence of the most extreme ones.
#[derive(Clone, Copy)]
struct Sample {
    median: f64,
    /// The trimmed mean.
    mean: f64,
    /// The standard error of `mean`, times the square root of the number of values.
    deviation: f64,
}

impl Sample {
    fn of(sorted: &[f64]) -> Sample {
        let count = sorted.len();
        let kept = &sorted[trimmed(count)..count - trimmed(count)];
        let mean = kept.iter().sum::<f64>() / kept.len() as f64;

        let winsorized = || sorted.iter().map(|log| log.clamp(kept[0], kept[kept.len() - 1]));
        let winsorized_mean = winsorized().sum::<f64>() / count as f64;
        let squares: f64 = winsorized().map(|log| (log - winsorized_mean).powi(2)).sum();
        let deviation = (squares * count as f64 / (kept.len() * (kept.len() - 1)) as f64).sqrt();

        Sample { median: middle(sorted), mean, deviation }
    }

    fn after_pairs(self, pairs: usize, left_out: usize) -> Comparison {
        let reach = student_t(pairs) * self.deviation / (pairs as f64).sqrt();
        let mut low = self.mean - reach;
        let mut high = self.mean + reach;

        if self.mean.abs() <= CHANGE_MARGIN * reach {
            low = low.min(0.0);
            high = high.max(0.0);
        }
        Comparison::around(self.median, low, high, pairs, left_out)
    }
}

/// The number of values that are trimmed at each end.
fn trimmed(count: usize) -> usize {
    count / 5
}

fn student_t(count: usize) -> f64 {
    let degrees_of_freedom = count - 2 * trimmed(count) - 1;
    STUDENT_T[(degrees_of_freedom - 2).min(STUDENT_T.len() - 1)]
}

/// Returns the sorted logarithms of the usable ratios.
fn log_ratios(values: &[(f64, f64)]) -> Vec<f64> {
    let log = |value: f64| (value.is_finite() && value >= 0.0).then(|| value.max(ZERO).ln());

    let mut logs: Vec<f64> =
        values.iter().filter_map(|(baseline, candidate)| Some(log(*candidate)? - log(*baseline)?)).collect();
    logs.sort_by(f64::total_cmp);
    logs
}

/// Returns the median of a sorted, non-empty slice.
fn middle(sorted: &[f64]) -> f64 {
    let middle = sorted.len() / 2;
    if sorted.len() % 2 == 1 { sorted[middle] } else { (sorted[middle - 1] + sorted[middle]) / 2.0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_logs(logs: &[f64]) -> Comparison {
        pairs(&logs.iter().map(|log| (7.0, 7.0 * log.exp())).collect::<Vec<_>>())
    }

    fn assert_logs(found: Comparison, expected: [f64; 3]) {
        let logs = [found.low, found.median_ratio, found.high].map(f64::ln);
        assert!(logs.iter().zip(expected).all(|(log, expected)| (log - expected).abs() < 1e-3), "{logs:?}");
    }

    #[test]
    fn the_extreme_pairs_do_not_affect_the_interval() {
        // The winsorized squares sum to 0.0004, so the standard error is √(0.0004 / 6), and t is 9.925.
        for extreme in [0.02, 5.0] {
            assert_logs(of_logs(&[1.0 - extreme, 0.99, 1.0, 1.01, 1.0 + extreme]), [0.919, 1.0, 1.081]);
        }
    }

    #[test]
    fn an_interval_that_barely_excludes_no_change_is_extended_to_it() {
        assert_logs(of_logs(&[0.0, 0.09, 0.1, 0.11, 0.2]), [0.0, 0.1, 0.181]);
        assert_logs(of_logs(&[0.0, -0.09, -0.1, -0.11, -0.2]), [-0.181, -0.1, 0.0]);
    }

    #[test]
    fn too_few_pairs_give_their_range_instead_of_an_interval() {
        let found = of_logs(&[0.1, 0.4, 0.2, 0.2]);

        assert_logs(found, [0.1, 0.2, 0.4]);
        assert!(!found.has_interval && !pairs(&[]).has_interval);
    }

    #[test]
    fn invalid_values_are_excluded_and_counted_but_zero_is_kept() {
        let found = pairs(&[(1.0, f64::NAN), (-1.0, 1.0), (0.0, 0.0), (2.0, 0.0)]);

        assert_eq!((found.pairs, found.left_out), (2, 2));
        assert!(found.low > 0.0 && found.low < 1e-8);
        assert_eq!(found.high, 1.0);
    }

    #[test]
    fn a_single_run_gets_the_prediction_interval_of_its_baseline() {
        let baseline = [-0.01, 0.0, 0.01].map(f64::exp);

        // The standard deviation is 0.01, so the interval reaches 9.925 × 0.01 × √(4/3).
        assert_logs(against_baseline(&baseline, 0.5_f64.exp()).unwrap(), [0.385, 0.5, 0.615]);
        assert_eq!(against_baseline(&baseline[..2], 1.0), None);
    }
}
