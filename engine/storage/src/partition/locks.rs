//! The two locks of a partition, and the guards that release them.
//!
//! | Lock | Gives exclusive use of | Taken by |
//! |---|---|---|
//! | write lock | the active segment's files | segment workers, backfill, retention's roll, quiescing, shutdown |
//! | maintenance lock | the closed segments | retention, compaction, repair, quiescing |
//!
//! A task that needs both takes the maintenance lock first.
//!
//! A guard shares the lock's state with the partition instead of finding it through the partition table. Dropping a
//! guard therefore borrows nothing, and always releases the lock that was taken, even if the partition has since been
//! removed, moved to another core or created again.

use std::cell::Cell;
use std::rc::Rc;

use base::Signal;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum WriteLockState {
    #[default]
    Free,
    Held,
    /// The lock's holder is copying deferred data from the journal to segments (backfill), and may therefore be
    /// writing to a closed segment.
    Backfilling,
}

#[derive(Debug, Default)]
struct LockStates {
    write: Cell<WriteLockState>,
    is_maintenance_locked: Cell<bool>,
}

impl LockStates {
    fn change_write(&self, from: WriteLockState, to: WriteLockState) {
        let found = self.write.replace(to);
        assert!(found == from, "the write lock cannot become {to:?} while it is {found:?}");
    }
}

/// The locks of one partition. A clone refers to the same locks.
#[derive(Clone, Debug, Default)]
pub(crate) struct PartitionLocks(Rc<LockStates>);

impl PartitionLocks {
    pub(crate) fn is_write_locked(&self) -> bool {
        self.0.write.get() != WriteLockState::Free
    }

    /// Whether the holder of the write lock may be writing to a closed segment.
    pub(crate) fn is_backfilling(&self) -> bool {
        self.0.write.get() == WriteLockState::Backfilling
    }

    pub(crate) fn is_maintenance_locked(&self) -> bool {
        self.0.is_maintenance_locked.get()
    }

    pub(crate) fn is_any_held(&self) -> bool {
        self.is_write_locked() || self.is_maintenance_locked()
    }

    pub(crate) fn try_lock_writes(&self) -> Option<WriteLock> {
        if self.is_write_locked() {
            return None;
        }
        self.0.write.set(WriteLockState::Held);
        Some(WriteLock(Rc::clone(&self.0)))
    }

    pub(super) fn try_lock_maintenance(&self) -> Option<MaintenanceLock> {
        let was_locked = self.0.is_maintenance_locked.replace(true);
        (!was_locked).then(|| MaintenanceLock(Rc::clone(&self.0)))
    }
}

/// Holds a partition's write lock until it is dropped.
#[must_use]
pub(crate) struct WriteLock(Rc<LockStates>);

impl WriteLock {
    /// Marks the lock's holder as possibly writing to closed segments, until the returned guard is dropped.
    pub(crate) fn begin_backfill(&self) -> BackfillGuard<'_> {
        self.0.change_write(WriteLockState::Held, WriteLockState::Backfilling);
        BackfillGuard(&self.0)
    }
}

impl Drop for WriteLock {
    fn drop(&mut self) {
        self.0.change_write(WriteLockState::Held, WriteLockState::Free);
    }
}

/// Marks the holder of a write lock as copying deferred data from the journal to segments (backfill), until this
/// guard is dropped.
#[must_use]
pub(crate) struct BackfillGuard<'a>(&'a LockStates);

impl Drop for BackfillGuard<'_> {
    fn drop(&mut self) {
        self.0.change_write(WriteLockState::Backfilling, WriteLockState::Held);
    }
}

/// Holds a partition's maintenance lock until it is dropped.
#[must_use]
pub(crate) struct MaintenanceLock(Rc<LockStates>);

impl Drop for MaintenanceLock {
    fn drop(&mut self) {
        self.0.is_maintenance_locked.set(false);
    }
}

/// When dropped, releases a lock and then wakes the tasks that wait for it.
#[must_use]
pub(crate) struct WakingGuard<'a, L> {
    // Keep this field order. Fields are dropped in declaration order, so the lock is released before the waiters are
    // woken.
    lock: L,
    wake: WakeOnDrop<'a>,
}

impl<'a, L> WakingGuard<'a, L> {
    pub(crate) fn new(lock: L, waiters: &'a Signal) -> Self {
        WakingGuard { lock, wake: WakeOnDrop(waiters) }
    }

    /// Returns the lock, still held, and wakes no task.
    pub(crate) fn into_lock(self) -> L {
        std::mem::forget(self.wake);
        self.lock
    }
}

struct WakeOnDrop<'a>(&'a Signal);

impl Drop for WakeOnDrop<'_> {
    fn drop(&mut self) {
        self.0.notify();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn each_lock_is_exclusive_until_its_guard_is_dropped() {
        let locks = PartitionLocks::default();
        let (write, maintenance) = (locks.try_lock_writes(), locks.try_lock_maintenance());
        assert!(write.is_some() && maintenance.is_some());
        assert!(locks.try_lock_writes().is_none() && locks.try_lock_maintenance().is_none());
        assert!(
            locks.is_write_locked() && locks.is_maintenance_locked(),
            "a failed attempt releases nothing"
        );
        drop(write);
        assert!(!locks.is_write_locked() && locks.is_any_held());
        drop(maintenance);
        assert!(!locks.is_any_held());
    }

    #[test]
    fn cancelled_backfill_releases_the_write_lock() {
        let locks = PartitionLocks::default();
        let mut backfill = Box::pin(async {
            let lock = locks.try_lock_writes().expect("the lock is free");
            let _backfilling = lock.begin_backfill();
            std::future::pending::<()>().await;
        });
        assert!(backfill.as_mut().now_or_never().is_none());
        assert!(locks.is_backfilling() && locks.try_lock_writes().is_none());
        drop(backfill);
        assert!(!locks.is_backfilling() && !locks.is_any_held());
    }

    #[test]
    fn dropping_the_guard_of_a_removed_partition_does_not_unlock_its_replacement() {
        let mut hosted = PartitionLocks::default();
        let stale = hosted.try_lock_writes();
        let removed = std::mem::take(&mut hosted);
        let _current = hosted.try_lock_writes().expect("the successor has its own locks");
        assert!(removed.is_any_held());
        drop(stale);
        assert!(!removed.is_any_held() && hosted.is_write_locked());
    }

    #[test]
    fn waiters_are_woken_only_when_the_lock_is_released() {
        let (locks, signal) = (PartitionLocks::default(), Signal::new());
        let mut wait = signal.wait();
        let lock = WakingGuard::new(locks.try_lock_maintenance(), &signal).into_lock();
        assert!(locks.is_maintenance_locked() && (&mut wait).now_or_never().is_none());
        drop(WakingGuard::new(lock, &signal));
        assert!(!locks.is_maintenance_locked() && wait.now_or_never().is_some());
    }

    #[test]
    #[should_panic(expected = "cannot become Backfilling while it is Backfilling")]
    fn backfills_cannot_overlap() {
        let lock = PartitionLocks::default().try_lock_writes().expect("the lock is free");
        let _both = (lock.begin_backfill(), lock.begin_backfill());
    }
}
