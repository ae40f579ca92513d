//! Follower state for a closed segment that is being copied from the leader.

use base::io::{BLOCK, Disk, FileName};
use base::{LeaderEpoch, PartitionKey};

use crate::log::{CorruptRange, IndexTail, LeaderEpochs, ProducerTable, Segments};

/// A partly received segment. It is not yet part of the partition's log.
pub(crate) struct IncomingSegment<D: Disk> {
    pub(crate) key: PartitionKey,
    /// The partition's index in the shard's partition table, its ownership generation and its leader epoch, all as of
    /// the start of the transfer.
    pub(crate) started_under: (u32, u32, LeaderEpoch),
    /// The `.log`, `.index`, `.timeindex` and `.txnindex` files, under temporary names.
    pub(crate) files: Vec<(FileName, D::File)>,
    /// A segment list that contains only this segment.
    pub(crate) log: Segments,
    /// Bytes received but not yet written. The file is written in whole blocks.
    pub(crate) pending: Vec<u8>,
    pub(crate) index: IndexTail,
    /// The producer state after the last received batch.
    pub(crate) producers: ProducerTable,
    pub(crate) epochs: LeaderEpochs,
    /// Set if the segment only holds the place of batches that the leader has lost.
    pub(crate) lost: Option<CorruptRange>,
    pub(crate) batches: u64,
    pub(crate) records: u64,
}

impl<D: Disk> IncomingSegment<D> {
    /// Returns the number of bytes written to the `.log` file.
    pub(crate) fn written(&self) -> u64 {
        let written = u64::from(self.log.active().bytes) - self.pending.len() as u64;
        assert!(written.is_multiple_of(BLOCK as u64), "{}: unaligned size {written}", self.key);
        written
    }
}
