//! Compares one metric across paired runs, and formats the result.

use serde::{Deserialize, Serialize};
use text::units;

use super::metric::MetricSpec;
use super::stats::{self, BetterDirection, Comparison, Finding, PAIRS_MIN};
use crate::judge::{Figure, Reason, compare_figures};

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
    /// The machine's noise floor as a fraction, or `null` if unknown.
    pub noise_floor: Option<f64>,
    /// The smallest detectable change as a fraction, or `null` if there are too few pairs.
    pub smallest_seen: Option<f64>,
    /// The verdict for this metric.
    pub finding: Finding,
    /// Why the measured difference is no verdict on the broker.
    pub no_verdict: Option<Reason>,
    /// The factor by which the better side is at least better, if noise or the load generator qualifies the ratio.
    pub at_least: Option<f64>,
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
        self == Self::TimesBetter && comparison.pairs > 1 && !comparison.is_enough()
    }

    /// Formats the factor `at_least`, in the direction of the measured `ratio`.
    pub fn bound(self, at_least: f64, ratio: f64) -> String {
        let directions = if self == Self::Change { ["lower", "higher"] } else { ["worse", "better"] };
        format!("at least {} times {}", units::significant(at_least), directions[usize::from(ratio > 1.0)])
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
        noise_floor: Option<f64>,
    ) -> Option<MetricComparison> {
        let runs: Vec<(f64, f64)> = figures.iter().filter_map(|(a, b)| a.value.zip(b.value)).collect();
        let a = stats::median(runs.iter().map(|(a, _)| *a))?;
        let b = stats::median(runs.iter().map(|(_, b)| *b))?;

        let floor = noise_floor.unwrap_or(0.0);
        let found = compare_figures(figures, spec.better, floor);
        Some(MetricComparison {
            metric: name.to_string(),
            label: spec.label.clone(),
            unit: spec.unit.clone(),
            better: spec.better,
            primary: false,
            a: Some(a),
            b: Some(b),
            comparison: found.ratio,
            noise_floor,
            smallest_seen: found.ratio.is_enough().then(|| found.ratio.smallest_seen(floor)),
            finding: found.finding(),
            no_verdict: found.no_verdict,
            at_least: found.at_least,
            runs,
        })
    }

    /// Returns the ratio of each pair.
    pub fn ratios(&self, says: RatioKind) -> Vec<f64> {
        let first_above = says == RatioKind::TimesBetter && self.better == BetterDirection::Higher;
        let ratio = |(a, b): &(f64, f64)| if first_above { a / b } else { b / a };
        self.runs.iter().map(ratio).filter(|ratio| ratio.is_finite() && *ratio > 0.0).collect()
    }

    /// States the factor that holds at the bounds of the figures, if noise or the load generator qualifies the ratio.
    pub fn bound(&self, says: RatioKind) -> Option<String> {
        Some(says.bound(self.at_least?, self.comparison.median_ratio))
    }

    /// Formats a value of this metric with its unit.
    pub fn shown(&self, value: Option<f64>) -> String {
        value.map_or_else(|| "–".to_string(), |value| units::with_unit(value, &self.unit))
    }

    /// Returns whether the medians differ clearly in one direction, and most pairs in the other.
    fn medians_contradict_pairs(&self) -> bool {
        let paired = stats::median(self.runs.iter().map(|(a, b)| b - a)).unwrap_or(0.0);
        self.a.zip(self.b).is_some_and(|(a, b)| (b - a) * paired < 0.0 && (b - a).abs() > 0.05 * a)
    }

    /// Describes the finding in words that suit the unit. For example, memory is "smaller" rather than "faster".
    pub fn words(&self) -> String {
        let (good, bad) = match self.unit.as_str() {
            "bytes" | "MB" => ("smaller", "larger"),
            "s/GB" => ("cheaper", "costlier"),
            "×" | "of 1" => ("better", "worse"),
            _ => ("faster", "slower"),
        };
        let bounded = |word: &str| match self.at_least {
            Some(factor) => format!("{word} (at least {} times)", units::significant(factor)),
            None => word.to_string(),
        };

        match self.finding {
            _ if self.no_verdict == Some(Reason::GeneratorLimited) => {
                "no verdict: the load generator was the bottleneck".to_string()
            }
            _ if self.no_verdict == Some(Reason::ColdJvm) => {
                "no verdict: a JVM was still warming up".to_string()
            }
            Finding::NoChange if self.no_verdict.is_some() => {
                "no change found (noise leaves a gain open)".to_string()
            }
            _ if self.no_verdict.is_some() => "no verdict: noise leaves a loss open".to_string(),
            Finding::Faster => bounded(good),
            Finding::Slower | Finding::Failed => bounded(bad),
            Finding::NoChange if self.medians_contradict_pairs() => {
                "no change found (the runs vary: medians and pairs disagree)".to_string()
            }
            Finding::NoChange => match self.smallest_seen {
                Some(seen) => format!("no change found (detection limit {})", units::percent(seen)),
                None => "no change found".to_string(),
            },
            Finding::TooFewPairs => format!("no verdict: {} of {PAIRS_MIN} pairs", self.comparison.pairs),
        }
    }
}
