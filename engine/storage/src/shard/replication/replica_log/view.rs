//! Reads a replica's state and its in-flight batches after one look-up.

use std::cell::Ref;
use std::ops::Range;

use base::io::{Disk, WorkLoop};
use base::{LeaderEpoch, Offset, PartitionKey, Tombstones};

use super::state::ReplicaLog;
use crate::partition::assignment::Role;
use crate::partition::hosted::Partition;
use crate::shard::write::journal::published::{BatchPiece, PublishedFrames};

/// The offsets that describe a replica's log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplicaOffsets {
    /// The log start offset.
    pub log_start: Offset,
    /// The high watermark as known to this replica.
    pub high_watermark: Offset,
    /// Records below this offset meet the topic's durability guarantee on this broker.
    pub durable: Offset,
    /// Records below this offset may be sent to followers. They are durable or in a journal frame.
    pub replicable: Offset,
    /// The log end offset.
    pub log_end: Offset,
    /// The leader epoch of the last record; −1 if there is none.
    pub last_epoch: LeaderEpoch,
}

/// A borrowed replica. It must be dropped before the next await, and before any call that changes the shard.
pub struct ReplicaView<'a, D: Disk> {
    partition: Ref<'a, Partition<D>>,
    frames: &'a PublishedFrames<D>,
}

impl<D: Disk> ReplicaLog<D> {
    /// Borrows a replica, or returns `None` if the shard does not host the partition.
    #[must_use]
    #[inline]
    pub fn view(&self, key: PartitionKey) -> Option<ReplicaView<'_, D>> {
        Some(ReplicaView { partition: self.table.hosted(key).ok()?, frames: &self.journal.published })
    }

    /// The loop that sends a leader's new batches to its followers. If it is idle, it runs before their frame is written.
    #[must_use]
    pub fn replicator(&self) -> &WorkLoop {
        &self.journal.published.replicator
    }

    /// Adds the partitions with new batches for followers to `keys`, possibly with duplicates.
    pub fn take_replicable(&self, keys: &mut Vec<PartitionKey>) {
        self.journal.published.take_offered(keys);
    }
}

impl<D: Disk> ReplicaView<'_, D> {
    /// The offsets of the log.
    #[must_use]
    #[inline]
    pub fn offsets(&self) -> ReplicaOffsets {
        let ends = self.partition.offsets();
        ReplicaOffsets {
            log_start: ends.log_start(),
            high_watermark: ends.high_watermark(),
            durable: ends.durable(),
            replicable: self.partition.in_flight().readable_end(ends.durable()),
            log_end: ends.log_end(),
            last_epoch: self.epoch_before(ends.log_end()),
        }
    }

    /// The latest known leader epoch.
    #[must_use]
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.partition.leader_epoch()
    }

    /// Whether the replica follows the leader of `epoch`, and none of its files is missing, corrupt or unwritable.
    #[must_use]
    #[inline]
    pub fn is_healthy_follower(&self, epoch: LeaderEpoch) -> bool {
        let health = self.partition.health();
        (self.partition.role(), self.leader_epoch()) == (Role::Follower, epoch)
            && !(health.is_incomplete() || health.is_quarantined() || health.is_offline())
    }

    /// Returns the leader epoch of the record before `offset`, or −1 if there is none.
    #[must_use]
    #[inline]
    pub fn epoch_before(&self, offset: Offset) -> LeaderEpoch {
        let epoch = self.partition.epochs().epoch_of(offset.plus(-1));
        epoch.filter(|_| offset > self.partition.offsets().log_start()).unwrap_or(LeaderEpoch(-1))
    }

    /// Whether batches read from offset `from` may be missing tombstones. Call it after the read, since compaction runs
    /// concurrently.
    #[must_use]
    pub fn tombstones_from(&self, from: Offset) -> Tombstones {
        if self.partition.tombstones().is_complete_from(from) {
            Tombstones::Complete
        } else {
            Tombstones::MayBeMissing
        }
    }

    /// Returns the end offset and the size of the in-flight batches from `from` that fit `max_bytes`. The first batch
    /// always fits.
    #[must_use]
    pub fn measure_in_flight(&self, from: Offset, max_bytes: usize) -> (Offset, usize) {
        let (mut end, mut bytes) = (from, 0);
        for batch in self.partition.in_flight().iter_from(from) {
            if bytes > 0 && bytes + batch.bytes as usize > max_bytes {
                break;
            }
            (end, bytes) = (batch.end, bytes + batch.bytes as usize);
        }
        (end, bytes)
    }

    /// Passes the bytes of the batches that [`Self::measure_in_flight`] has counted to `visit`.
    pub fn read_in_flight(&self, offsets: Range<Offset>, mut visit: impl FnMut(BatchPiece<'_, D::Chunk>)) {
        let batches = self.partition.in_flight().iter_from(offsets.start);
        for batch in batches.take_while(|batch| batch.end <= offsets.end) {
            self.frames.read(batch, &mut visit);
        }
    }
}
