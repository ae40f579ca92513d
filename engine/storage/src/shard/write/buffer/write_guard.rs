//! A guard that holds a partition's write lock, and requeues the partition for the segment workers when the lock is
//! released.

use base::io::Disk;

use super::state::WriteBuffer;
use crate::partition::locks::{BackfillGuard, WriteLock};
use crate::shard::context::table::state::Partitions;

/// Exclusive use of a partition's active segment.
///
/// The segment workers discard their requests for a locked partition, so releasing the lock must queue it again.
/// [`WriteGuard::unlock`] inspects the partition and queues it only if it has work. Dropping the guard, as a cancelled
/// task does, also releases the lock, but cannot borrow the partition table and leaves that inspection to a worker.
#[must_use]
pub(in crate::shard) struct WriteGuard<'a, D: Disk> {
    // Fields are dropped in this order.
    lock: WriteLock,
    requeue: RequeueOnDrop<'a, D>,
}

impl<'a, D: Disk> WriteGuard<'a, D> {
    /// Wraps the write `lock` of the partition in `slot`, which the caller has already acquired.
    pub(in crate::shard) fn new(buffer: &'a WriteBuffer<D>, slot: u32, lock: WriteLock) -> Self {
        WriteGuard { lock, requeue: RequeueOnDrop { buffer, slot } }
    }

    pub(in crate::shard) fn slot(&self) -> u32 {
        self.requeue.slot
    }

    /// See [`WriteLock::begin_backfill`].
    pub(in crate::shard) fn begin_backfill(&self) -> BackfillGuard<'_> {
        self.lock.begin_backfill()
    }

    /// Releases the lock, requeues the partition if it has work, and wakes the tasks waiting for it.
    pub(in crate::shard) fn unlock(self) {
        let buffer = self.requeue.buffer;
        self.unlock_without_waking(&mut buffer.table.borrow_mut());
        buffer.wake_lock_waiters();
    }

    /// Like [`Self::unlock`], but wakes no tasks. A segment worker uses this, because it picks the next partition and
    /// wakes the other tasks itself.
    pub(in crate::shard) fn unlock_without_waking(self, table: &mut Partitions<D>) {
        let (buffer, slot) = (self.requeue.buffer, self.slot());
        drop(self.into_lock());
        buffer.requeue_unlocked(table, slot);
    }

    /// Returns the write lock without releasing it or requeueing the partition.
    pub(in crate::shard) fn into_lock(self) -> WriteLock {
        std::mem::forget(self.requeue);
        self.lock
    }
}

struct RequeueOnDrop<'a, D: Disk> {
    buffer: &'a WriteBuffer<D>,
    slot: u32,
}

impl<D: Disk> Drop for RequeueOnDrop<'_, D> {
    fn drop(&mut self) {
        // This borrow succeeds, because no method of `WriteBuffer` drops a guard. A worker skips the queue entry if
        // the partition was removed or has nothing to write.
        if let Ok(mut state) = self.buffer.state.try_borrow_mut() {
            state.forced.push_back(self.slot);
        }
        self.buffer.wake_lock_waiters();
    }
}

impl<D: Disk> WriteBuffer<D> {
    /// Takes a partition's write lock, unless it is held or the partition was removed.
    pub(in crate::shard) fn try_lock_writes(
        &self,
        table: &mut Partitions<D>,
        slot: u32,
    ) -> Option<WriteGuard<'_, D>> {
        let lock = table.partition(slot)?.locks().try_lock_writes()?;
        Some(WriteGuard::new(self, slot, lock))
    }

    /// Waits for a partition's write lock, which excludes the segment workers. Returns `None` if the partition was
    /// removed.
    pub(in crate::shard) async fn lock_partition_writes(&self, slot: u32) -> Option<WriteGuard<'_, D>> {
        loop {
            let wait = self.env.signals.files.wait();
            if let Some(lock) = self.table.borrow_mut().partition(slot)?.locks().try_lock_writes() {
                return Some(WriteGuard::new(self, slot, lock));
            }
            wait.await;
        }
    }

    fn wake_lock_waiters(&self) {
        self.env.signals.files.notify();
        self.env.signals.writer_wakeup.notify();
    }
}
