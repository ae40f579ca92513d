//! Compares one metric across paired runs, and formats the result.

use serde::{Deserialize, Serialize};
use text::units;

use super::metric::MetricSpec;
use super::stats::{self, BetterDirection, Comparison, PAIRS_MIN};
use crate::judge::{Figure, Finding, Reason, compare_figures};

/// The paired change counts as the change of the medians if the two ratios are within this share of each other, which
/// is about the rounding of a figure with three digits.
const AGREEMENT: f64 = 0.005;

/// The comparison of one metric between two sides. It is an element of `metrics` in `comparison.json`, and a row in
/// comparison tables and pages.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct MetricComparison {
    /// Name of the metric.
    pub metric: String,
    /// The metric's display name.
    pub label: String,
    /// Unit of `a`, `b` and `runs`.
    pub unit: String,
    /// Whether higher or lower values are better.
    pub better: BetterDirection,
    /// Whether the metric was chosen in advance to decide the verdict. Other metrics are exploratory.
    pub primary: bool,
    /// Median over the runs of the first side.
    pub a: Option<f64>,
    /// Median over the runs of the second side.
    pub b: Option<f64>,
    /// The median ratio, its confidence interval and the number of pairs.
    #[serde(flatten)]
    pub comparison: Comparison,
    /// The largest acceptable loss, as a fraction of the baseline.
    pub threshold: f64,
    /// The verdict for this metric.
    pub finding: Finding,
    /// Why the measured difference is no verdict on the broker.
    pub no_verdict: Option<Reason>,
    /// If the finding is undecided, about how many more pairs would decide it.
    pub more_pairs: Option<usize>,
    /// The metric's values for each pair of runs.
    pub runs: Vec<(f64, f64)>,
}

/// How the ratio of a comparison is expressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RatioKind {
    /// The change from the first side to the second, such as `+8.1 %`.
    Change,
    /// The factor by which the first side is better, such as `×1.08`.
    TimesBetter,
}

impl RatioKind {
    /// Returns the heading of the ratio column.
    pub fn head(self) -> &'static str {
        match self {
            Self::Change => "paired change",
            Self::TimesBetter => "times better",
        }
    }

    /// Returns whether the range of the pairs replaces a confidence interval for which they are too few. Two brokers
    /// usually differ by far more than that range, whereas the range of a small change would be mistaken for a verdict.
    pub fn shows_range(self, comparison: &Comparison) -> bool {
        self == Self::TimesBetter && comparison.pairs > 1 && !comparison.has_interval
    }

    /// Formats a ratio for display.
    pub fn words(self, ratio: f64) -> String {
        match self {
            Self::Change => units::change(ratio),
            Self::TimesBetter => format!("×{}", units::significant(ratio)),
        }
    }
}

impl MetricComparison {
    /// Computes the change in a metric from the first side to the second. Returns `None` if no pair has the metric.
    pub fn change(
        name: &str,
        spec: &MetricSpec,
        figures: &[(Figure, Figure)],
        threshold: f64,
    ) -> Option<MetricComparison> {
        let runs: Vec<(f64, f64)> = figures.iter().filter_map(|(a, b)| a.value.zip(b.value)).collect();
        let a = stats::median(runs.iter().map(|(a, _)| *a))?;
        let b = stats::median(runs.iter().map(|(_, b)| *b))?;

        let found = compare_figures(figures, spec.better, threshold);
        Some(MetricComparison {
            metric: name.to_string(),
            label: spec.label.clone(),
            unit: spec.unit.clone(),
            better: spec.better,
            primary: false,
            a: Some(a),
            b: Some(b),
            comparison: found.ratio,
            threshold,
            finding: found.finding,
            no_verdict: found.no_verdict,
            more_pairs: found.more_pairs,
            runs,
        })
    }

    /// Returns the ratio of each pair.
    pub fn ratios(&self, says: RatioKind) -> Vec<f64> {
        let first_above = says == RatioKind::TimesBetter && self.better == BetterDirection::Higher;
        let ratio = |(a, b): &(f64, f64)| if first_above { a / b } else { b / a };
        self.runs.iter().map(ratio).filter(|ratio| ratio.is_finite() && *ratio > 0.0).collect()
    }

    /// Formats a value of this metric with its unit.
    pub fn shown(&self, value: Option<f64>) -> String {
        value.map_or_else(|| "–".to_string(), |value| units::with_unit(value, &self.unit))
    }

    /// Formats the change from the first side to the second. A ratio with zero has no meaningful size.
    pub fn change_words(&self) -> String {
        match (self.a == Some(0.0), self.b == Some(0.0)) {
            (true, false) => "up from zero".to_owned(),
            (false, true) => "down to zero".to_owned(),
            _ => units::change(self.comparison.median_ratio),
        }
    }

    /// The ratio of the sides' medians, unless a value is missing or zero.
    fn ratio_of_medians(&self) -> Option<f64> {
        Some(self.b? / self.a?).filter(|ratio| ratio.is_normal())
    }

    /// Whether a reader who divides the medians gets the paired change, which is the median of the pairs' ratios.
    pub(super) fn medians_show_change(&self) -> bool {
        let is_close = |ratio: f64| (ratio / self.comparison.median_ratio - 1.0).abs() <= AGREEMENT;
        self.ratio_of_medians().is_none_or(is_close) && self.disagreement().is_none()
    }

    /// Explains a paired change in the opposite direction to the change of the medians.
    pub(super) fn disagreement(&self) -> Option<String> {
        let of_medians = self.ratio_of_medians()?;
        let is_opposite = (of_medians - 1.0) * (self.comparison.median_ratio - 1.0) < 0.0;

        (is_opposite && self.shown(self.a) != self.shown(self.b)).then(|| {
            format!(
                "{}: the medians differ by {}, but the pairs by {}. The pairs decide, because drift affects both \
                 runs of a pair",
                self.label,
                units::change(of_medians),
                self.change_words()
            )
        })
    }

    /// Formats the ends of the change's interval, unless there is none or a zero makes them meaningless.
    pub fn interval_words(&self) -> Option<String> {
        let Comparison { low, high, has_interval, .. } = self.comparison;
        let has_zero = self.a == Some(0.0) || self.b == Some(0.0);

        (has_interval && !has_zero).then(|| format!("{} … {}", units::change(low), units::change(high)))
    }

    /// Formats the threshold, such as `10 %`.
    pub fn threshold_words(&self) -> String {
        if self.threshold == 0.0 {
            return "0 %".to_owned();
        }
        format!("{} %", units::significant_trimmed(self.threshold * 100.0))
    }

    /// Whether the finding is undecided for lack of pairs.
    pub fn awaits_pairs(&self) -> bool {
        self.finding == Finding::Undecided && self.no_verdict.is_none()
    }

    /// If the finding is undecided, states why, or what would decide it.
    pub fn why_undecided(&self) -> Option<String> {
        if self.finding != Finding::Undecided {
            return None;
        }

        Some(match (self.no_verdict, self.more_pairs) {
            (Some(reason), _) => reason.words().to_owned(),
            _ if !self.comparison.has_interval => format!("{} of {PAIRS_MIN} pairs", self.comparison.pairs),
            (None, Some(more)) => format!("needs about {}", units::counted(more as u64, "more pair")),
            (None, None) => "too close to the threshold for the spread of the runs".to_owned(),
        })
    }

    /// States the finding, and what keeps it undecided.
    pub fn words(&self) -> String {
        match self.why_undecided() {
            Some(why) => format!("{} ({why})", self.finding.word()),
            None => self.finding.word().to_owned(),
        }
    }
}
