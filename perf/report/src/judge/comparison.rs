//! Compares the figures of paired runs.

use super::facts::{Reason, is_usual};
use super::figure::Figure;
use super::rule::{self, Finding};
use crate::compare::stats::{self, BetterDirection, Comparison};

/// The comparison of one metric over all pairs.
#[derive(Debug, Clone, PartialEq)]
pub struct FigureComparison {
    /// The measured ratio of the candidate to the baseline.
    pub ratio: Comparison,
    /// The verdict on the candidate.
    pub finding: Finding,
    /// Why the ratio says nothing about the brokers, so that no number of pairs would decide.
    pub no_verdict: Option<Reason>,
    /// Why the size of the ratio must not be quoted. Its direction may still be certain.
    pub not_comparable: Option<Reason>,
    /// If the finding is undecided, about how many more pairs would decide it.
    pub more_pairs: Option<usize>,
}

/// Compares the `(baseline, candidate)` figures of paired runs.
///
/// Noise needs no special treatment: it spreads the pairs, which widens the interval.
pub fn compare_figures(
    pairs: &[(Figure, Figure)],
    better: BetterDirection,
    threshold: f64,
) -> FigureComparison {
    let value = |figure: &Figure| figure.value.unwrap_or(f64::NAN);
    let values: Vec<_> =
        pairs.iter().map(|(baseline, candidate)| (value(baseline), value(candidate))).collect();
    let ratio = stats::pairs(&values);
    let measured = rule::decide(&ratio, better, threshold);

    // The missing value may be the worst, so the other pairs can show a loss but cannot rule one out.
    let may_hide_loss = measured != Finding::Regression
        && pairs.iter().any(|(baseline, candidate)| baseline.value.is_some() && candidate.value.is_none());
    let no_verdict = [Reason::ColdJvm, Reason::GeneratorLimited]
        .into_iter()
        .find(|reason| qualifies(pairs, *reason))
        .or(may_hide_loss.then_some(Reason::MissingValue));
    let reasons = pairs.iter().flat_map(|(baseline, candidate)| baseline.reasons.union(&candidate.reasons));
    let not_comparable = reasons.copied().filter(|reason| qualifies(pairs, *reason)).min();

    let finding = if no_verdict.is_some() { Finding::Undecided } else { measured };
    let awaits_pairs = finding == Finding::Undecided && no_verdict.is_none();
    let more_pairs = if awaits_pairs { rule::more_pairs(&values, better, threshold) } else { None };

    FigureComparison { ratio, finding, no_verdict, not_comparable, more_pairs }
}

/// A failed data check counts in a single run. Any other reason must affect most pairs, because fewer cannot move the
/// median beyond the unaffected ones.
fn qualifies(pairs: &[(Figure, Figure)], reason: Reason) -> bool {
    let is_affected =
        |(baseline, candidate): &(Figure, Figure)| baseline.has(reason) || candidate.has(reason);

    if reason == Reason::DataCheckFailed {
        pairs.iter().any(is_affected)
    } else {
        is_usual(pairs, is_affected)
    }
}
