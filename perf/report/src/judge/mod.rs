//! The rules by which every command judges runs. They are pure functions of typed facts, and produce no sentences.
//!
//! | File | Purpose |
//! |---|---|
//! | `facts` | What is known about a run, and which figures decide for its load |
//! | `figure` | Turns a measurement into a figure, with its bounds and reasons |
//! | `unit` | The unit of a metric |
//! | `limit` | Compares a figure with an SLO |
//! | `rule` | Decides between pass, regression and undecided, and when a live comparison stops |
//! | `comparison` | Applies the rule to the figures of paired runs |
//!
//! Noise and a saturated load generator can only make a broker look worse, so they widen a figure's bounds towards
//! the better side. A verdict on an SLO holds only if it holds at both bounds.

mod comparison;
mod facts;
mod figure;
mod limit;
mod rule;
#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;
mod unit;

pub use comparison::{FigureComparison, compare_figures};
pub use facts::{LoadShape, Noise, Reason, RunFacts, deciding_metrics, is_usual};
pub(crate) use figure::LATE_REACH;
pub use figure::{Distribution, Figure, FigureKind, Measurement};
pub use limit::{Limit, LimitVerdict};
pub use rule::{
    Finding, PAIRS_FIRST, PAIRS_LIMIT_DEFAULT, PAIRS_MAX, PAIRS_PER_ROUND, adds_pair, decide, more_pairs,
};
pub use unit::MetricUnit;
