//! The partition state that checkpoints persist and recovery starts from.

use base::{LeaderEpoch, Now, Offset, PartitionKey};

use super::deferred::DeferredRanges;
use crate::log::index::AbortedIndexes;
use crate::log::{CorruptRanges, IndexTail, LeaderEpochs, ProducerTable, Segments};

/// A snapshot of a partition that covers the records in its segment files and its partial last block.
#[derive(Clone, Debug)]
pub struct PartitionState {
    /// The topic id and partition index.
    pub key: PartitionKey,
    /// The ownership generation. It increases when the partition moves to another core or its log is truncated, which
    /// invalidates journal entries of earlier generations.
    pub generation: u32,
    /// The log start offset.
    pub log_start: Offset,
    /// The segments.
    pub segments: Segments,
    /// The partial last block of the active segment.
    pub open: Vec<u8>,
    /// Whether the active segment's files have their exact length and include the partial last block.
    pub sealed: bool,
    /// Whether corruption made the partition read-only. Rejecting appends ensures that no offset is assigned twice.
    pub quarantined: bool,
    /// Whether there may be offset gaps between batches, because the topic is or was compacted.
    pub gaps: bool,
    /// The known corrupt ranges of the segments. They are quarantined, and the data around them stays readable.
    pub corrupt_ranges: CorruptRanges,
    /// The tails of the active segment's indexes.
    pub index: IndexTail,
    /// Records below this offset have been through compaction at least once. Zero if none have.
    pub cleaned: Offset,
    /// The start offset of each leader epoch.
    pub epochs: LeaderEpochs,
    /// The state of idempotent producers and their transactions.
    pub producers: ProducerTable,
    /// The closed segments that contain abort markers.
    pub aborted: AbortedIndexes,
    /// The segment ranges that must be read from journal files.
    pub deferred: DeferredRanges,
}

impl PartitionState {
    /// Ranks below every other copy of a partition's state, because generations start at 1.
    pub(crate) const SUPERSEDED_GENERATION: u32 = 0;

    /// Creates the state of an empty partition.
    #[must_use]
    pub fn new(key: PartitionKey, epoch: LeaderEpoch) -> PartitionState {
        let seed = key.topic.0.as_u64_pair().0 ^ key.index as u64;
        let mut epochs = LeaderEpochs::new();
        epochs.assign(epoch, Offset::ZERO);
        PartitionState {
            key,
            generation: 1,
            log_start: Offset::ZERO,
            segments: Segments::new(Offset::ZERO, Now::default(), seed),
            open: Vec::new(),
            sealed: true,
            quarantined: false,
            gaps: false,
            corrupt_ranges: CorruptRanges::new(),
            index: IndexTail::new(Offset::ZERO),
            cleaned: Offset::ZERO,
            epochs,
            producers: ProducerTable::new(),
            aborted: AbortedIndexes::default(),
            deferred: DeferredRanges::default(),
        }
    }

    /// Whether this partition snapshot may only be loaded by a release that supports transactions.
    #[must_use]
    pub fn has_transactions(&self) -> bool {
        self.producers.is_of_version_2() || !self.aborted.is_empty() || !self.index.aborted.is_empty()
    }
}
