//! The stored state of transaction markers, used to validate later batches and to roll the producer state back.

use base::Offset;

use crate::log::index::AbortedTxn;

/// A transaction marker in the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct MarkerMetadata {
    pub(super) offset: Offset,
    /// The producer's epoch from this marker on.
    pub(super) epoch: i16,
    pub(super) timestamp: i64,
}

/// The previous values of the producer fields that a marker changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct StateBeforeMarker {
    /// The producer epoch before the marker, or −1 if the producer was unknown then.
    pub(super) epoch: i16,
    pub(super) coordinator_epoch: i32,
    pub(super) last_timestamp: i64,
    pub(super) marker: Option<MarkerMetadata>,
}

/// A completed transaction, or a marker that was written while no transaction was open.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct CompletedTxn {
    pub(super) producer: i64,
    /// The transaction's first offset, or `None` if no transaction was open.
    pub(super) first: Option<Offset>,
    /// The marker's offset.
    pub(super) marker: Offset,
    pub(super) committed: bool,
    /// The last stable offset just after this transaction ended.
    pub(super) last_stable: Offset,
    pub(super) before: StateBeforeMarker,
}

impl CompletedTxn {
    /// Returns the transaction's `.txnindex` entry, if it was aborted.
    pub(super) fn aborted(&self) -> Option<AbortedTxn> {
        let first = self.first.filter(|_| !self.committed)?;
        let CompletedTxn { producer, marker, last_stable, .. } = *self;
        Some(AbortedTxn { producer, first, last: marker, last_stable })
    }
}
