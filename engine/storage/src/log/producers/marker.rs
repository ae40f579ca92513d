//! What is remembered of a marker: enough to judge what comes later, and to know how all was before it.

use base::Offset;

use crate::log::index::AbortedTxn;

/// A marker of a transaction coordinator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct MarkerMetadata {
    pub(super) offset: Offset,
    /// The producer's epoch from then on.
    pub(super) epoch: i16,
    pub(super) timestamp: i64,
}

/// What a marker changed of its producer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct StateBeforeMarker {
    /// −1 if nothing was known of it.
    pub(super) epoch: i16,
    pub(super) coordinator_epoch: i32,
    pub(super) last_timestamp: i64,
    pub(super) marker: Option<MarkerMetadata>,
}

/// The end of a producer's transaction, or a marker where nothing was open.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct CompletedTxn {
    pub(super) producer: i64,
    /// Where the transaction began.
    pub(super) first: Option<Offset>,
    /// The marker's offset.
    pub(super) marker: Offset,
    pub(super) committed: bool,
    /// Below it no transaction was open when this one ended.
    pub(super) last_stable: Offset,
    pub(super) before: StateBeforeMarker,
}

impl CompletedTxn {
    /// What a reader of committed records must know of it.
    pub(super) fn aborted(&self) -> Option<AbortedTxn> {
        let first = self.first.filter(|_| !self.committed)?;
        let CompletedTxn { producer, marker, last_stable, .. } = *self;
        Some(AbortedTxn { producer, first, last: marker, last_stable })
    }
}
