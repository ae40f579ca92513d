//! The rule that decides every comparison: has a loss that matters been ruled out?

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};
use text::exit;

use crate::compare::stats::{self, BetterDirection, Comparison};

/// A live comparison is judged only after whole rounds of A B B A, in which linear drift cancels out.
pub const PAIRS_PER_ROUND: usize = 2;

/// The pairs that a live comparison runs before it is first judged.
pub const PAIRS_FIRST: usize = stats::PAIRS_MIN.next_multiple_of(PAIRS_PER_ROUND);

/// The range of a live comparison's limit, unless the user sets the number of pairs. Shorter runs get more pairs.
pub const PAIRS_LIMIT_DEFAULT: RangeInclusive<usize> = 10..=40;

/// The most pairs that a user can ask for.
pub const PAIRS_MAX: usize = 500;

/// The outcome of a comparison. The worst comes last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Finding {
    /// The runs rule out a loss above the threshold.
    Pass,
    /// A pass in which the runs also show a gain.
    Improvement,
    /// The runs neither rule out a loss above the threshold nor show one.
    Undecided,
    /// The runs show a loss, and its estimate is above the threshold.
    Regression,
    /// The candidate violates an SLO. Only a whole comparison has this finding.
    SloViolated,
}

impl Finding {
    /// Combines the findings of the deciding metrics. Without any, nothing is ruled out.
    pub fn worst(findings: impl IntoIterator<Item = Finding>) -> Finding {
        findings.into_iter().max().unwrap_or(Finding::Undecided)
    }

    /// Whether a gate lets the candidate through.
    pub fn passes(self) -> bool {
        self <= Finding::Improvement
    }

    /// The exit code of a command that ends with this finding.
    pub fn exit_code(self) -> u8 {
        match self {
            Finding::Pass | Finding::Improvement => 0,
            Finding::Undecided => exit::INVALID,
            Finding::Regression => exit::REGRESSION,
            Finding::SloViolated => exit::SLO,
        }
    }

    /// The finding's name in tables and sentences.
    pub fn word(self) -> &'static str {
        match self {
            Finding::Pass => "pass",
            Finding::Improvement => "improvement",
            Finding::Undecided => "undecided",
            Finding::Regression => "regression",
            Finding::SloViolated => "SLO violated",
        }
    }

    /// The CSS class and the text of the label on pages.
    pub fn badge(self) -> (&'static str, &'static str) {
        match self {
            Finding::Pass => ("good", "PASS"),
            Finding::Improvement => ("good", "IMPROVEMENT"),
            Finding::Undecided => ("warn", "UNDECIDED"),
            Finding::Regression => ("bad", "REGRESSION"),
            Finding::SloViolated => ("bad", "SLO VIOLATED"),
        }
    }
}

/// Judges the ratio of a candidate to its baseline. `threshold` is the largest acceptable loss, as a fraction of the
/// baseline.
pub fn decide(ratio: &Comparison, better: BetterDirection, threshold: f64) -> Finding {
    let [least, estimate, most] = match better {
        BetterDirection::Lower => [ratio.low, ratio.median_ratio, ratio.high].map(|ratio| ratio - 1.0),
        BetterDirection::Higher => [ratio.high, ratio.median_ratio, ratio.low].map(|ratio| 1.0 - ratio),
    };

    if !ratio.has_interval {
        Finding::Undecided
    } else if most < 0.0 {
        Finding::Improvement
    } else if most <= threshold {
        Finding::Pass
    } else if least > 0.0 && estimate > threshold {
        Finding::Regression
    } else {
        Finding::Undecided
    }
}

/// Estimates how many more pairs like these `(baseline, candidate)` values would decide. Returns `None` if even
/// [`PAIRS_MAX`] would not, because the estimate is too close to the threshold.
pub fn more_pairs(values: &[(f64, f64)], better: BetterDirection, threshold: f64) -> Option<usize> {
    let done = stats::pairs(values).pairs;
    let Some(after) = stats::extrapolation(values) else {
        return Some(stats::PAIRS_MIN - done);
    };

    let decides = |total: &usize| decide(&after(*total), better, threshold) != Finding::Undecided;
    (done + 1..=PAIRS_MAX).find(decides).map(|total| total - done)
}

/// Whether a live comparison runs another pair after `done` of at most `limit`. `awaits_pairs` judges the runs so far.
pub fn adds_pair<E>(
    done: usize,
    limit: usize,
    awaits_pairs: impl FnOnce() -> Result<bool, E>,
) -> Result<bool, E> {
    if done >= limit {
        return Ok(false);
    }
    if done < PAIRS_FIRST || !done.is_multiple_of(PAIRS_PER_ROUND) {
        return Ok(true);
    }
    awaits_pairs()
}

#[cfg(test)]
mod tests {
    use BetterDirection::{Higher, Lower};
    use Finding::{Improvement, Pass, Regression, Undecided};

    use super::*;

    #[test]
    fn the_interval_and_the_threshold_give_the_finding() {
        for ([low, median_ratio, high], lower_is_better, higher_is_better) in [
            ([0.95, 1.0, 1.05], Pass, Pass),
            ([1.03, 1.05, 1.07], Pass, Improvement),
            ([1.03, 1.08, 1.13], Undecided, Improvement),
            ([1.03, 1.12, 1.2], Regression, Improvement),
            ([1.0, 6.0, 30.0], Undecided, Pass),
            ([0.8, 0.89, 0.97], Improvement, Regression),
            ([0.5, 1.0, 2.0], Undecided, Undecided),
        ] {
            let ratio = Comparison { pairs: 6, left_out: 0, median_ratio, low, high, has_interval: true };
            let findings = [Lower, Higher].map(|better| decide(&ratio, better, 0.1));

            assert_eq!(findings, [lower_is_better, higher_is_better], "{ratio:?}");
            assert_eq!(decide(&Comparison { has_interval: false, ..ratio }, Lower, 0.1), Undecided);
        }
    }

    #[test]
    fn a_figure_that_can_be_zero_is_judged_like_any_other() {
        let judged = |pair| decide(&stats::pairs(&[pair; 6]), Lower, 0.1);

        assert_eq!([(0.0, 0.0), (0.0, 3.0), (3.0, 0.0)].map(judged), [Pass, Regression, Improvement]);
    }

    #[test]
    fn the_estimated_number_of_further_pairs_decides() {
        let like_these = |count| -> Vec<(f64, f64)> {
            [0.85, 1.15, 0.9, 1.1, 0.97, 1.03].into_iter().cycle().take(count).map(|b| (1.0, b)).collect()
        };
        let more = more_pairs(&like_these(6), Lower, 0.1).unwrap();

        assert_eq!(decide(&stats::pairs(&like_these(6 + more / 2)), Lower, 0.1), Undecided);
        assert_eq!(decide(&stats::pairs(&like_these(6 + more)), Lower, 0.1), Pass);
        assert_eq!(more_pairs(&like_these(2), Lower, 0.1), Some(3));
        assert_eq!(more_pairs(&like_these(6), Lower, 0.001), None);
    }
}
