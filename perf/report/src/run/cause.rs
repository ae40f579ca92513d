//! Why a run is invalid or partial.

use serde::{Deserialize, Serialize};

/// Why a run's verdict is `invalid`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum InvalidCause {
    /// The load generator sent late enough to change the result.
    LateSends,
    /// The hypervisor took CPU time.
    Steal,
    /// The acknowledged rate differed from the planned rate.
    MissedRate,
    /// Brokers rejected batches as too large.
    BatchTooLarge,
    /// Records were rejected for another reason, or received no response.
    FailedRequests,
    /// The measurement ended before the cluster could recover from its last fault.
    TooShortAfterFault,
    /// Anything else, such as a lost worker or a failed fault command.
    #[serde(other)]
    Other,
}

impl InvalidCause {
    /// Whether the cause can only worsen the run's figures, which then remain usable as bounds.
    pub fn is_noise(self) -> bool {
        matches!(self, InvalidCause::LateSends | InvalidCause::Steal)
    }
}

/// Why a run is partial.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EarlyEnd {
    /// A signal stopped the run.
    Interrupted,
    /// An error stopped the run.
    Error,
    /// The report lacks some workers, or the run is still going on.
    #[serde(other)]
    Incomplete,
}
