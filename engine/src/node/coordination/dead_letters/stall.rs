//! Why a share partition's dead letters are waiting.

use metadata::Position;

/// Why dead letters were not written.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum DeadLetterError {
    /// Another attempt may succeed.
    #[error("{0}")]
    Retriable(String),
    /// Every attempt fails until an operator changes the configuration. The text names the remedy.
    #[error("{0}")]
    Misconfigured(String),
}

/// A failed attempt to write dead letters.
#[derive(Clone, Debug, thiserror::Error)]
#[error("cannot write to dead-letter topic {topic:.249}: {error}")]
pub(in crate::node) struct DeadLetterStall {
    pub(super) topic: String,
    pub(super) error: DeadLetterError,
    /// The position of the metadata when the attempt began.
    pub(super) metadata: Position,
}

impl DeadLetterStall {
    /// Returns whether another attempt would fail in the same way. An attempt may read and decompress a large batch, so
    /// it is worth avoiding.
    pub(in crate::node) fn persists_at(&self, metadata: Position) -> bool {
        matches!(self.error, DeadLetterError::Misconfigured(_)) && metadata == self.metadata
    }
}
