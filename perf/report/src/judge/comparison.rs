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
    /// What the better bounds of both sides show, which noise on one side cannot hide.
    pub without_noise: Finding,
    /// Why the measured finding is no verdict on the broker.
    pub no_verdict: Option<Reason>,
    /// Why the ratio must not be quoted. The direction of the difference may still be certain.
    pub no_factor: Option<Reason>,
    /// The factor by which the better side is at least better, if bounds qualify the ratio and still leave it ahead.
    pub at_least: Option<f64>,
}

impl FigureComparison {
    /// Returns the verdict on the second side. If noise leaves it open, a possible gain is no change, but a possible loss
    /// never passes.
    pub fn finding(&self) -> Finding {
        let may_be_slower = self.measured == Finding::Slower || self.without_noise == Finding::Slower;
        match self.no_verdict {
            None => self.measured,
            Some(Reason::Noise) if !may_be_slower => Finding::NoChange,
            Some(_) => Finding::TooFewPairs,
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

    let best = |figure: &Figure| figure.best().clamp(0.0, f64::MAX);
    let without_noise = worst_case.map_or(measured, |_| {
        let bounds: Vec<_> = pairs.iter().map(|(first, second)| (best(first), best(second))).collect();
        stats::pairs(&bounds).finding(better, noise_floor)
    });
    let is_change = |finding| matches!(finding, Finding::Faster | Finding::Slower);
    let is_explained =
        is_change(measured) && worst_case.is_some_and(|worst| worst.finding(better, noise_floor) != measured);
    let is_hidden = is_change(without_noise) && without_noise != measured;

    let reasons = usual_reasons(pairs);
    let unfair =
        [Reason::ColdJvm, Reason::GeneratorLimited].into_iter().find(|reason| reasons.contains(reason));
    let no_verdict = unfair.or((is_explained || is_hidden).then_some(Reason::Noise));

    let no_factor = reasons.into_iter().find(|reason| *reason != Reason::Noise || at_least.is_none());
    // Conditions before these make the two values incomparable, whatever their bounds.
    let at_least = at_least.filter(|_| no_factor.is_none_or(|reason| reason >= Reason::GeneratorLimited));
    FigureComparison { ratio, measured, without_noise, no_verdict, no_factor, at_least }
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
