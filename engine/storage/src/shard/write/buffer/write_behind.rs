//! Schedules partitions with little traffic for writing, before their batches fill the buffer pool.
//!
//! Frames are evicted in order, so a single unwritten batch pins its own frame and all later ones. Their memory is the
//! batch's *age*. Appends wait once an age reaches the pool's *capacity* for frames, however few bytes are unwritten.
//!
//! A partition is therefore due at a *deadline*, one margin below the capacity. That alone is not enough: the partitions
//! of a new topic would all reach it at once, when each still has to create its files. So they are also written ahead
//! of it, oldest first, at the even pace of one write per partition and deadline. Under a steady load, that is as many
//! writes as the deadline itself would cause.

use std::cmp::Reverse;

use base::io::Disk;

use super::memory::reserved_pool_bytes;
use super::spread::WritePace;
use super::state::{BufferState, WriteBuffer};
use crate::shard::context::table::state::Partitions;

/// The margin is 1/N of the capacity. It is also the age at which paced writes start, so that one round of them ends
/// before appends would wait.
const MARGIN_SHARE: u64 = 6;

impl<D: Disk> WriteBuffer<D> {
    /// Schedules the writes that become due through a new frame, whose buffers take `memory_bytes`.
    pub(in crate::shard) fn write_behind(&self, table: &mut Partitions<D>, memory_bytes: usize) {
        let state = &mut *self.state.borrow_mut();
        let (margin, deadline) = state.margin_and_deadline(&*self.env.disk);
        state.dirty.credit += memory_bytes as u64 * state.dirty.count() as u64;
        while let Some(&Reverse((position, slot))) = state.dirty.heap.peek()
            && let age = state.tails.age(position)
            && age > margin
        {
            if age <= deadline && state.dirty.credit < deadline {
                return;
            }
            state.dirty.heap.pop();
            let Some(partition) = table.partition(slot) else { continue };
            let oldest = partition.tail().oldest_unwritten().map(|sequence| state.tails.position(sequence));
            if let Some(later) = oldest.filter(|oldest| *oldest > position) {
                state.dirty.push(later, slot);
                continue;
            }
            partition.write_queues_mut().leave_dirty();
            // Releasing the lock queues a partition again, and an offline partition is retried on the next tick.
            let is_writable = !partition.locks().is_write_locked() && !partition.health().is_offline();
            if oldest.is_some() && is_writable && partition.write_queues_mut().join_due() {
                state.write_due.push_back(slot);
                state.dirty.credit = state.dirty.credit.saturating_sub(deadline);
            }
        }
        state.dirty.credit = 0;
    }

    /// Spreads the writes until appends have advanced by one margin without the writer catching up. The writer lags
    /// once the next partition has passed its deadline, or half of the pool is unwritten.
    pub(in crate::shard) fn write_pace(&self, table: &mut Partitions<D>) -> WritePace {
        let state = self.state.borrow();
        let disk = &*self.env.disk;
        let (margin, deadline) = state.margin_and_deadline(disk);

        let next = state.forced.front().or(state.write_due.front());
        let next = next.and_then(|slot| table.partition(*slot));
        let oldest = next.as_ref().and_then(|partition| partition.tail().oldest_unwritten());
        let is_overdue =
            oldest.is_some_and(|sequence| state.tails.age(state.tails.position(sequence)) > deadline);
        if is_overdue || state.tails.unwritten() > disk.pool_size() / 2 {
            return WritePace::Lagging;
        }

        // Rolls share their flushes, and producers may be waiting for them.
        let is_rolling = next.is_some_and(|partition| partition.pending_rolls() > 0);
        match !is_rolling && state.progress.allows_spreading(disk.now(), margin) {
            true => WritePace::Spread,
            false => WritePace::Normal,
        }
    }
}

impl BufferState {
    fn margin_and_deadline<D: Disk>(&self, disk: &D) -> (u64, u64) {
        // Memory that readers or frames in flight hold is not available. The sum exceeds the pool's size while a large
        // batch is stored outside the pool.
        let available = (disk.pool_free() + self.tails.memory_bytes()).min(disk.pool_size());
        let capacity = available.saturating_sub(reserved_pool_bytes(disk)) as u64;
        let margin = capacity / MARGIN_SHARE;
        (margin, capacity - margin)
    }
}
