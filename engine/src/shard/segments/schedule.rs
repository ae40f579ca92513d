//! Chooses the partition that a segment worker writes next.
//!
//! *Forced* partitions, which a checkpoint is waiting for, come first. Next are *due* partitions, which have a full I/O
//! transfer to write or were scheduled explicitly. Other *dirty* partitions are written, oldest first, only when too
//! much acknowledged data is not yet in segments.

use crate::base::{PartitionKey, Site, buggify};
use crate::io::{Disk, IO_BYTES_MAX};
use crate::shard::state::State;

/// A partition with this many unwritten bytes is written immediately, since waiting cannot make the transfer larger.
const WRITE_DUE_BYTES: usize = IO_BYTES_MAX;

/// With more dirty partitions than this, sealing a frame early is not worth the memory that the frame pins until all
/// its partitions are written.
const MANY_DIRTY_PARTITIONS: usize = 32;

/// The factor by which the early-seal threshold grows above [`MANY_DIRTY_PARTITIONS`].
const EARLY_SEAL_FACTOR: usize = 2;

impl<D: Disk> State<D> {
    /// The size at which the open frame is sealed while another is in flight. With few dirty partitions it is
    /// `minimum`.
    pub(crate) fn early_seal_bytes(&self, minimum: usize) -> usize {
        if self.segments.dirty.len() > MANY_DIRTY_PARTITIONS { minimum * EARLY_SEAL_FACTOR } else { minimum }
    }

    /// Queues a partition that has a new durable batch for the segment writer.
    pub(crate) fn mark_dirty(&mut self, slot: u32) {
        let Some(partition) = self.partition(slot) else { return };
        let enough = partition.tail.unwritten_bytes() >= WRITE_DUE_BYTES || buggify(Site::WriteAtOnce);
        let becomes_due = enough && !partition.write_due;
        let dirty = !partition.dirty;
        partition.dirty = true;
        partition.write_due |= becomes_due;
        if dirty {
            self.segments.dirty.push_back(slot);
            assert!(self.segments.dirty.len() <= self.partitions.len(), "duplicate entry in the dirty queue");
        }
        if becomes_due {
            self.segments.write_due.push_back(slot);
        }
    }

    /// Schedules a partition to be written, however little unwritten data it has.
    pub(crate) fn mark_write_due(&mut self, slot: u32) {
        let Some(partition) = self.partition(slot) else { return };
        if !partition.write_due {
            partition.write_due = true;
            self.segments.write_due.push_back(slot);
        }
    }

    /// Whether there is work for a segment worker.
    pub(crate) fn has_writes(&self, disk: &D) -> bool {
        !self.segments.forced.is_empty()
            || !self.segments.write_due.is_empty()
            || self.above_write_behind(disk)
    }

    /// Whether the acknowledged data not yet written to segments exceeds half of the buffer pool.
    pub(crate) fn above_write_behind(&self, disk: &D) -> bool {
        self.tails.unwritten() > disk.pool_size() / 2
    }

    pub(crate) fn next_write(&mut self, disk: &D) -> Option<u32> {
        loop {
            let (slot, stays_queued) =
                match self.segments.forced.pop_front().or_else(|| self.segments.write_due.pop_front()) {
                    Some(slot) => (slot, true),
                    None if self.above_write_behind(disk) => (self.segments.dirty.pop_front()?, false),
                    None => return None,
                };
            let Some(partition) = self.partition(slot) else { continue };
            partition.write_due = false;
            // A partition taken from the due or forced queue keeps its place in the dirty queue.
            partition.dirty &= stays_queued;
            if partition.writing || (partition.tail.unwritten_bytes() == 0 && !partition.flush_failed) {
                continue;
            }
            partition.writing = true;
            return Some(slot);
        }
    }

    /// Whether the worker that holds this partition should continue writing it.
    pub(crate) fn should_keep_writing(&self, slot: u32) -> bool {
        let Some(Some(partition)) = self.partitions.get(slot as usize) else { return false };
        partition.tail.unwritten_bytes() >= WRITE_DUE_BYTES
            || partition.tail.oldest_unwritten().is_some_and(|oldest| oldest <= self.segments.force_below)
    }

    /// Releases a partition's write lock, and requeues the partition if it has unwritten data.
    pub(crate) fn release_write_lock(&mut self, slot: u32) {
        let force_below = self.segments.force_below;
        let Some(partition) = self.partition(slot) else {
            self.release_removed_partition(slot);
            return;
        };
        partition.writing = false;
        if partition.offline {
            // The next tick tries again.
            return;
        }
        let forced = partition.tail.oldest_unwritten().is_some_and(|oldest| oldest <= force_below);
        if forced {
            self.segments.forced.push_back(slot);
        }
        if self.partition(slot).is_some_and(|p| p.tail.unwritten_bytes() > 0) {
            self.mark_dirty(slot);
        }
    }

    /// Releases one lock on a partition that was removed while locked.
    pub(crate) fn release_removed_partition(&mut self, slot: u32) {
        if let Some(at) = self.segments.locked_removed_slots.iter().position(|abandoned| *abandoned == slot) {
            self.segments.locked_removed_slots.swap_remove(at);
        }
    }

    /// The key of the partition in `slot`, if it is still hosted.
    pub(crate) fn key_of(&self, slot: u32) -> Option<PartitionKey> {
        self.partitions.get(slot as usize)?.as_deref().map(|p| p.key)
    }
}
