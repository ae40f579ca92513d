//! The maintenance lock, which gives one task exclusive use of a partition's closed segments.

use base::io::Disk;
use base::{PartitionKey, Site, buggify};

use super::state::{PartitionTable, Partitions};
use crate::partition::locks::{MaintenanceLock, WakingGuard};

/// Exclusive use of a partition's closed segments. Dropping it releases the lock and wakes the tasks waiting for it.
#[must_use]
pub(in crate::shard) struct MaintenanceGuard<'a> {
    slot: u32,
    lock: WakingGuard<'a, MaintenanceLock>,
}

impl<'a> MaintenanceGuard<'a> {
    pub(in crate::shard) fn slot(&self) -> u32 {
        self.slot
    }

    pub(in crate::shard) fn into_inner(self) -> WakingGuard<'a, MaintenanceLock> {
        self.lock
    }
}

impl<D: Disk> PartitionTable<D> {
    /// Waits until no task holds a lock on the removed partition in `slot`, because such a task could recreate the
    /// partition's files.
    pub(in crate::shard) async fn until_unlocked(&self, slot: u32) {
        loop {
            let wait = self.env.signals.files.wait();
            if !self.state.borrow().is_still_locked(slot) {
                return;
            }
            wait.await;
        }
    }

    /// Tries to lock a partition's closed segments. Returns `None` if the partition is not
    /// hosted, is already locked, or has an interrupted segment swap, which only recovery can resolve.
    pub(in crate::shard) fn try_lock_closed_segments(
        &self,
        key: PartitionKey,
    ) -> Option<MaintenanceGuard<'_>> {
        let mut table = self.borrow_mut();
        let slot = table.slot(key)?;
        let partition = table.partition(slot)?;
        if buggify(Site::Tended) {
            return None;
        }
        let lock = partition.try_lock_closed_segments()?;
        Some(MaintenanceGuard { slot, lock: WakingGuard::new(lock, &self.env.signals.files) })
    }
}

impl<D: Disk> Partitions<D> {
    /// Whether a task still holds a lock on the removed partition in `slot`.
    pub(in crate::shard) fn is_still_locked(&self, slot: u32) -> bool {
        self.removed_locks.iter().any(|(removed, locks)| *removed == slot && locks.is_any_held())
    }
}
