//! Detects changes in one metric over successive runs.
//!
//! The baseline consists of the preceding values that showed no change. A value is *marked* as a regression or
//! improvement if it lies outside the baseline's prediction interval, and differs from the baseline's geometric mean
//! by more than a threshold. Logarithms are used because benchmark noise is proportional.

use serde::Serialize;

use crate::compare::stats::BetterDirection;

/// The minimum number of runs in a baseline. This many consecutive regressions, or consecutive improvements, become
/// the new baseline.
pub const BASELINE_RUNS_MIN: usize = 3;
/// The maximum number of runs in a baseline. Older runs are dropped, because a machine's performance drifts.
pub const BASELINE_RUNS_MAX: usize = 10;
/// The 99th percentile of Student's t distribution for each baseline size.
const STUDENT_T: [f64; BASELINE_RUNS_MAX - BASELINE_RUNS_MIN + 1] =
    [6.965, 4.541, 3.747, 3.365, 3.143, 2.998, 2.896, 2.821];
/// The value that replaces zero, because zero has no logarithm.
const VALUE_MIN: f64 = 1e-6;

/// How a value relates to its baseline.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum TrendChange {
    /// Worse than the expected range.
    Regression,
    /// Better than the expected range.
    Improvement,
    /// Within the expected range.
    NoChange,
}

/// The result for one value.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Assessment {
    /// Geometric mean of the baseline runs.
    pub baseline: f64,
    /// Lower end of the expected range.
    pub low: f64,
    /// Upper end of the expected range.
    pub high: f64,
    /// Where the value lies.
    pub change: TrendChange,
}

pub(crate) struct ChangeDetector {
    better: BetterDirection,
    threshold: f64,
    /// Logarithms of the recent values that were neither regressions nor improvements.
    baseline: Vec<f64>,
    /// Logarithms of the latest consecutive values that changed in the same direction.
    streak: Vec<(TrendChange, f64)>,
}

impl ChangeDetector {
    pub(crate) fn new(better: BetterDirection, threshold: f64) -> Self {
        Self { better, threshold, baseline: Vec::new(), streak: Vec::new() }
    }

    /// Assesses the next value. Returns `None` until there is a baseline.
    pub(crate) fn observe(&mut self, value: f64) -> Option<Assessment> {
        let value = value.max(VALUE_MIN);
        let assessment = self.assess(value);
        let change = assessment.map_or(TrendChange::NoChange, |assessment| assessment.change);
        self.streak.retain(|(earlier, _)| *earlier == change);
        if change == TrendChange::NoChange {
            self.baseline.push(value.ln());
        } else {
            self.streak.push((change, value.ln()));
        }
        if self.streak.len() == BASELINE_RUNS_MIN {
            self.baseline = self.streak.drain(..).map(|(_, log)| log).collect();
        } else if self.baseline.len() > BASELINE_RUNS_MAX {
            self.baseline.remove(0);
        }
        assessment
    }

    fn assess(&self, value: f64) -> Option<Assessment> {
        let t = STUDENT_T[self.baseline.len().checked_sub(BASELINE_RUNS_MIN)?];
        let runs = self.baseline.len() as f64;
        let mean = self.baseline.iter().sum::<f64>() / runs;
        let variance = self.baseline.iter().map(|log| (log - mean).powi(2)).sum::<f64>() / (runs - 1.0);
        // Add 1e-9, so that rounding errors cannot make identical values count as a change when the threshold is
        // zero.
        let spread = (t * (variance * (1.0 + 1.0 / runs)).sqrt() + 1e-9).exp();
        let baseline = mean.exp();
        let low = baseline * spread.recip().min(1.0 - self.threshold).max(0.0);
        let high = baseline * spread.max(1.0 + self.threshold);
        let change = if (low..=high).contains(&value) {
            TrendChange::NoChange
        } else if (value > high) == (self.better == BetterDirection::Higher) {
            TrendChange::Improvement
        } else {
            TrendChange::Regression
        };
        Some(Assessment { baseline, low, high, change })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use BetterDirection::{Higher, Lower};

    fn marks(better: BetterDirection, values: &[u32]) -> String {
        let mut detector = ChangeDetector::new(better, 0.05);
        let mark = |value: &u32| match detector.observe(f64::from(*value)).map(|found| found.change) {
            None => '?',
            Some(TrendChange::NoChange) => '.',
            Some(TrendChange::Regression) => 'R',
            Some(TrendChange::Improvement) => 'I',
        };
        values.iter().map(mark).collect()
    }

    #[test]
    fn a_lasting_change_becomes_the_baseline() {
        let values = [100, 101, 99, 100, 150, 151, 149, 150, 100];
        assert_eq!(marks(Lower, &values), "???.RRR.I");
        assert_eq!(marks(Higher, &values), "???.III.R");
    }

    #[test]
    fn an_outlier_does_not_hide_a_later_regression() {
        assert_eq!(marks(Lower, &[100, 101, 99, 900, 100, 120]), "???R.R");
        assert_eq!(marks(Higher, &[100, 101, 99, 0, 100, 80]), "???R.R");
    }

    #[test]
    fn noise_and_small_changes_are_not_reported_as_changes() {
        assert_eq!(marks(Lower, &[100, 130, 80, 140, 75, 120, 90, 135, 85, 110, 140, 80]), "???.........");
        assert_eq!(marks(Lower, &[100, 100, 100, 104]), "???.");
    }
}
