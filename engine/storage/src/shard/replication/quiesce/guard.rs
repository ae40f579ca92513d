//! Keeps a partition quiesced, either for the duration of a task or, during a move, across messages between cores.

use base::io::Disk;

use super::state::Quiescer;
use crate::partition::locks::{MaintenanceLock, WakingGuard};
use crate::partition::quiescence::{AppendPause, QuiesceLocks};
use crate::shard::write::buffer::write_guard::WriteGuard;

/// Blocks a partition's appends and holds both its locks, until [`QuiesceGuard::end`] or until it is dropped.
#[must_use]
pub(in crate::shard) struct QuiesceGuard<'a, D: Disk> {
    // Fields are dropped in this order.
    pub(super) pause: WakingGuard<'a, AppendPause>,
    pub(super) write: WriteGuard<'a, D>,
    pub(super) maintenance: WakingGuard<'a, MaintenanceLock>,
}

impl<'a, D: Disk> QuiesceGuard<'a, D> {
    pub(in crate::shard) fn slot(&self) -> u32 {
        self.write.slot()
    }

    pub(in crate::shard) fn write_guard(&self) -> &WriteGuard<'a, D> {
        &self.write
    }

    /// Resumes appends and releases the locks.
    pub(in crate::shard) fn end(self) {
        drop(self.pause);
        self.write.unlock();
        drop(self.maintenance);
    }

    /// Converts the guard into its locks without releasing them, so that [`Quiescer::park`] can store them.
    pub(in crate::shard) fn into_locks(self) -> QuiesceLocks {
        QuiesceLocks {
            pause: self.pause.into_lock(),
            write: self.write.into_lock(),
            maintenance: self.maintenance.into_lock(),
        }
    }
}

impl<D: Disk> Quiescer<D> {
    /// Keeps the partition in `slot` quiesced until [`Self::end_parked`], even if the calling task is dropped. A
    /// partition must not resume in the middle of a move, because another core may have taken it over.
    pub(in crate::shard) fn park(&self, slot: u32, locks: QuiesceLocks) {
        locks.pause.begin_move();
        let before = self.parked.borrow_mut().insert(slot, locks);
        assert!(before.is_none(), "the partition in slot {slot} is already quiesced for a move");
    }

    /// Resumes appends and releases the locks that [`Self::park`] stored for `slot`, if any.
    pub(in crate::shard) fn end_parked(&self, slot: u32) {
        let Some(locks) = self.parked.borrow_mut().remove(&slot) else { return };
        let guard = QuiesceGuard {
            pause: WakingGuard::new(locks.pause, &self.env.signals.capacity_freed),
            write: WriteGuard::new(&self.buffer, slot, locks.write),
            maintenance: WakingGuard::new(locks.maintenance, &self.env.signals.files),
        };
        guard.end();
    }
}
