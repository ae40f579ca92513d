//! One figure of two sides over their pairs, and the words for what was found.

use serde::{Deserialize, Serialize};

use super::metric::MetricSpec;
use super::stats::{self, BetterDirection, Comparison, Finding, PAIRS_MIN};
use crate::report::units;

/// One figure of two sides, compared: a line of `metrics` in `comparison.json`, and of every table and page that holds two
/// things against each other.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct MetricComparison {
    /// Name of the figure.
    pub metric: String,
    /// As printed.
    pub label: String,
    /// Unit of `a`, `b` and `runs`.
    pub unit: String,
    /// Which way it improves.
    pub better: BetterDirection,
    /// Declared up front; the others are exploratory.
    pub primary: bool,
    /// Median over the runs of the first side.
    pub a: Option<f64>,
    /// Median over the runs of the second side.
    pub b: Option<f64>,
    /// Ratio, interval, pairs.
    #[serde(flatten)]
    pub comparison: Comparison,
    /// The machine's own noise, as a share; `null` when unknown.
    pub noise_floor: Option<f64>,
    /// The smallest change that could have been seen, as a share; `null` with too few pairs.
    pub smallest_seen: Option<f64>,
    /// What is found.
    pub finding: Finding,
    /// The figures of each pair.
    pub runs: Vec<(f64, f64)>,
}

/// What the ratio of a comparison says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RatioKind {
    /// How the second side differs from the first: `+8.1 %`.
    Change,
    /// How many times better the first side is: `×1.08`.
    TimesBetter,
}

impl RatioKind {
    /// The head of its column.
    pub fn head(self) -> &'static str {
        match self {
            Self::Change => "B / A",
            Self::TimesBetter => "times better",
        }
    }

    /// A ratio as printed.
    pub fn words(self, ratio: f64) -> String {
        match self {
            Self::Change => units::change(ratio),
            Self::TimesBetter => format!("×{}", units::significant(ratio)),
        }
    }
}

impl MetricComparison {
    /// How the second side differs from the first in a figure; `None` when no pair has it.
    pub fn change(
        name: &str,
        figure: &MetricSpec,
        runs: Vec<(f64, f64)>,
        noise_floor: Option<f64>,
    ) -> Option<MetricComparison> {
        let a = stats::median(runs.iter().map(|(a, _)| *a))?;
        let b = stats::median(runs.iter().map(|(_, b)| *b))?;
        let found = MetricComparison {
            metric: name.to_string(),
            label: figure.label.clone(),
            unit: figure.unit.clone(),
            better: figure.better,
            primary: false,
            a: Some(a),
            b: Some(b),
            comparison: stats::pairs(&runs),
            noise_floor,
            smallest_seen: None,
            finding: Finding::TooFewPairs,
            runs,
        };
        Some(found.judged(figure.better))
    }

    /// With what its ratio amounts to; `better`: which way the ratio improves.
    pub fn judged(self, better: BetterDirection) -> MetricComparison {
        let floor = self.noise_floor.unwrap_or(0.0);
        let smallest_seen = self.comparison.is_enough().then(|| self.comparison.smallest_seen(floor));
        MetricComparison { finding: self.comparison.finding(better, floor), smallest_seen, ..self }
    }

    /// The ratio of each pair.
    pub fn ratios(&self, says: RatioKind) -> Vec<f64> {
        let first_above = says == RatioKind::TimesBetter && self.better == BetterDirection::Higher;
        let ratio = |(a, b): &(f64, f64)| if first_above { a / b } else { b / a };
        self.runs.iter().map(ratio).filter(|ratio| ratio.is_finite() && *ratio > 0.0).collect()
    }

    /// A value of this figure as people read it.
    pub fn shown(&self, value: Option<f64>) -> String {
        value.map_or_else(|| "–".to_string(), |value| units::with_unit(value, &self.unit))
    }

    /// The finding, and what belongs to it. Memory is not faster, it is smaller.
    pub fn words(&self) -> String {
        let (good, bad) = match self.unit.as_str() {
            "bytes" | "MB" => ("smaller", "larger"),
            "s/GB" => ("cheaper", "costlier"),
            "×" | "of 1" => ("better", "worse"),
            _ => ("faster", "slower"),
        };
        match self.finding {
            Finding::Faster => good.to_string(),
            Finding::Slower => bad.to_string(),
            Finding::NoChange => match self.smallest_seen {
                Some(seen) => format!("no change found (detection limit {})", units::percent(seen)),
                None => "no change found".to_string(),
            },
            Finding::TooFewPairs => format!("no verdict: {} of {PAIRS_MIN} pairs", self.comparison.pairs),
        }
    }
}
