//! The maintenance lock, which gives one task exclusive use of a partition's closed segments.

use base::io::Disk;
use base::{PartitionKey, Site, buggify};

use super::state::{PartitionTable, Partitions};
use crate::partition::hosted::SwapState;

impl<D: Disk> PartitionTable<D> {
    /// Waits until no task holds a lock on a removed partition, since such a task could recreate its files.
    pub(in crate::shard) async fn until_unlocked(&self, slot: u32) {
        loop {
            let wait = self.env.signals.files.wait();
            if !self.state.borrow().is_still_locked(slot) {
                return;
            }
            wait.await;
        }
    }

    /// Tries to lock a partition's closed segments, and returns its slot. Returns `None` if the partition is not
    /// hosted, is already locked, or has an interrupted segment swap, which only recovery can resolve.
    pub(in crate::shard) fn try_lock_closed_segments(&self, key: PartitionKey) -> Option<u32> {
        let mut table = self.state.borrow_mut();
        let slot = table.slot(key)?;
        let partition = table.partition(slot)?;
        if buggify(Site::Tended) {
            return None;
        }
        let free =
            partition.swap == SwapState::Idle && !std::mem::replace(&mut partition.maintenance_locked, true);
        free.then_some(slot)
    }

    /// Releases the lock on a partition's closed segments.
    pub(in crate::shard) fn unlock_closed_segments(&self, slot: u32) {
        let mut table = self.state.borrow_mut();
        match table.partition(slot) {
            Some(partition) => partition.maintenance_locked = false,
            None => table.release_removed_partition(slot),
        }
        drop(table);
        self.env.signals.files.notify();
    }
}

impl<D: Disk> Partitions<D> {
    /// Releases one lock on a partition that was removed while locked.
    pub(in crate::shard) fn release_removed_partition(&mut self, slot: u32) {
        if let Some(at) = self.locked_removed_slots.iter().position(|abandoned| *abandoned == slot) {
            self.locked_removed_slots.swap_remove(at);
        }
    }

    /// Whether a task still holds a lock on the removed partition in `slot`.
    fn is_still_locked(&self, slot: u32) -> bool {
        self.locked_removed_slots.contains(&slot)
    }
}
