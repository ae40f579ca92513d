//! Compares the figures of paired runs.

use std::collections::BTreeSet;

use super::facts::Reason;
use super::figure::Figure;
use crate::compare::stats::{self, BetterDirection, Comparison, Finding};

/// The comparison of one metric over all pairs.
#[derive(Debug, Clone, PartialEq)]
pub struct FigureComparison {
    /// The measured ratio of the second side to the first.
    pub ratio: Comparison,
    /// What the measured values show.
    pub measured: Finding,
    /// Why the measured finding is no verdict on the broker.
    pub no_verdict: Option<Reason>,
    /// Why the ratio must not be quoted. The direction of the difference may still be certain.
    pub no_factor: Option<Reason>,
    /// The factor by which the better side is at least better, if bounds qualify the ratio and still leave it ahead.
    pub at_least: Option<f64>,
}

impl FigureComparison {
    /// Returns the verdict on the second side. A gain that noise can explain is no change, but such a loss never passes.
    pub fn finding(&self) -> Finding {
        match (self.no_verdict, self.measured) {
            (None, measured) => measured,
            (Some(Reason::Noise), Finding::Faster) => Finding::NoChange,
            (Some(_), _) => Finding::TooFewPairs,
        }
    }
}

/// Compares the `(first, second)` figures of paired runs. `noise_floor` is the change, as a fraction, that identical runs
/// also show.
pub fn compare_figures(
    pairs: &[(Figure, Figure)],
    better: BetterDirection,
    noise_floor: f64,
) -> FigureComparison {
    let value = |figure: &Figure| figure.value.unwrap_or(f64::NAN);
    let ratio =
        stats::pairs(&pairs.iter().map(|(first, second)| (value(first), value(second))).collect::<Vec<_>>());
    let measured = ratio.finding(better, noise_floor);

    let worst_case = worst_case(pairs, ratio.median_ratio > 1.0);
    let at_least = worst_case.filter(|worst| (worst.median_ratio > 1.0) == (ratio.median_ratio > 1.0));
    let at_least = at_least
        .map(|worst| worst.median_ratio.max(worst.median_ratio.recip()))
        .filter(|factor| *factor > 1.0);

    let reasons = usual_reasons(pairs);
    let is_explained = matches!(measured, Finding::Faster | Finding::Slower)
        && worst_case.is_some_and(|worst| worst.finding(better, noise_floor) != measured);
    let no_verdict = if reasons.contains(&Reason::GeneratorLimited) {
        Some(Reason::GeneratorLimited)
    } else {
        is_explained.then_some(Reason::Noise)
    };

    let no_factor = reasons.into_iter().find(|reason| *reason != Reason::Noise || at_least.is_none());
    // Conditions before these make the two values incomparable, whatever their bounds.
    let at_least = at_least.filter(|_| no_factor.is_none_or(|reason| reason >= Reason::GeneratorLimited));
    FigureComparison { ratio, measured, no_verdict, no_factor, at_least }
}

/// Compares the bounds that bring the two sides closest, or returns `None` if all values are exact.
fn worst_case(pairs: &[(Figure, Figure)], is_second_larger: bool) -> Option<Comparison> {
    let is_bounded = |figure: &Figure| figure.low < figure.high;
    let closest = |(first, second): &(Figure, Figure)| {
        let finite = |high: f64| high.clamp(0.0, f64::MAX);
        if is_second_larger { (finite(first.high), second.low) } else { (first.low, finite(second.high)) }
    };

    let has_bounds = pairs.iter().any(|(first, second)| is_bounded(first) || is_bounded(second));
    has_bounds.then(|| stats::pairs(&pairs.iter().map(closest).collect::<Vec<_>>()))
}

/// Returns the reasons that qualify the comparison. Those of the broker's own behaviour count in a single run. The
/// others count in at least half of the pairs, because fewer cannot move the median beyond the unaffected ones.
fn usual_reasons(pairs: &[(Figure, Figure)]) -> BTreeSet<Reason> {
    let count =
        |reason| pairs.iter().filter(|(first, second)| first.has(reason) || second.has(reason)).count();
    let all = pairs.iter().flat_map(|(first, second)| first.reasons.iter().chain(&second.reasons));

    let mut reasons: BTreeSet<Reason> = all.copied().collect();
    reasons.retain(|reason| *reason < Reason::Invalid || 2 * count(*reason) >= pairs.len());
    reasons
}
