//! Whether a partition is quiesced, which precedes a truncation, a segment copy or a move to another core.
//!
//! ```text
//!   Active ◀─▶ Requested ──▶ Quiesced ──▶ Active
//!      └────────────────────────▲
//! ```

use std::cell::{Cell, OnceCell};
use std::rc::Rc;

use base::Instant;

use super::locks::{MaintenanceLock, WriteLock};

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum QuiesceState {
    /// The partition operates normally.
    #[default]
    Active,
    /// A task wants to quiesce the partition and is waiting for the maintenance lock on its closed segments.
    /// Compaction stops early to release that lock.
    Requested,
    /// Appends and changes of the log start offset wait until the partition resumes.
    Quiesced {
        since: Instant,
        /// The partition is being handed over or removed, so it may never resume on this core.
        is_moving: bool,
    },
}

/// The progress of quiescing one partition.
///
/// The state is shared with the [`AppendPause`] that ends it. It is allocated on first use, because every append reads
/// it and most partitions are never quiesced.
#[derive(Clone, Debug, Default)]
pub(crate) struct Quiescence(OnceCell<Rc<Cell<QuiesceState>>>);

impl Quiescence {
    #[inline]
    fn state(&self) -> QuiesceState {
        self.0.get().map_or(QuiesceState::Active, |state| state.get())
    }

    fn shared(&self) -> &Rc<Cell<QuiesceState>> {
        self.0.get_or_init(Rc::default)
    }

    /// When the partition was quiesced, or `None` if it accepts appends.
    #[inline]
    pub(crate) fn since(&self) -> Option<Instant> {
        match self.state() {
            QuiesceState::Quiesced { since, .. } => Some(since),
            QuiesceState::Active | QuiesceState::Requested => None,
        }
    }

    /// Whether the partition is neither quiesced nor about to be.
    pub(super) fn is_active(&self) -> bool {
        self.state() == QuiesceState::Active
    }

    /// Whether the partition is quiesced for a move or removal that has not been cancelled.
    pub(crate) fn is_moving(&self) -> bool {
        matches!(self.state(), QuiesceState::Quiesced { is_moving: true, .. })
    }

    /// Asks the holder of the maintenance lock to give way. Does nothing if the partition is already quiesced.
    pub(crate) fn request(&self) {
        if self.is_active() {
            self.shared().set(QuiesceState::Requested);
        }
    }

    /// Lets compaction continue after a [`Self::request`] that is no longer needed. Another task that is still waiting
    /// repeats its request at the next tick.
    pub(crate) fn withdraw_request(&self) {
        if self.state() == QuiesceState::Requested {
            self.shared().set(QuiesceState::Active);
        }
    }

    /// Blocks appends until the result is dropped. The caller must have just taken the maintenance lock.
    pub(crate) fn pause(&self, now: Instant) -> AppendPause {
        assert!(self.since().is_none(), "the partition is already quiesced");
        self.shared().set(QuiesceState::Quiesced { since: now, is_moving: false });
        AppendPause(Rc::clone(self.shared()))
    }

    /// Keeps a quiesced partition on this core even if the metadata assigns it to another.
    pub(crate) fn cancel_move(&self) {
        if let Some(since) = self.since() {
            self.shared().set(QuiesceState::Quiesced { since, is_moving: false });
        }
    }

    /// Resumes appends before the [`AppendPause`] is dropped.
    pub(crate) fn resume(&self) {
        assert!(self.since().is_some(), "only a quiesced partition can resume, not {:?}", self.state());
        self.shared().set(QuiesceState::Active);
    }
}

/// Keeps a partition quiesced until it is dropped. It must be dropped before the maintenance lock.
#[must_use]
pub(crate) struct AppendPause(Rc<Cell<QuiesceState>>);

impl AppendPause {
    /// Records that the end of the pause no longer depends on this core's disk alone.
    pub(crate) fn begin_move(&self) {
        if let QuiesceState::Quiesced { since, .. } = self.0.get() {
            self.0.set(QuiesceState::Quiesced { since, is_moving: true });
        }
    }
}

impl Drop for AppendPause {
    fn drop(&mut self) {
        self.0.set(QuiesceState::Active);
    }
}

/// The append pause and the locks that a quiesced partition holds. The fields are in the order in which they must be
/// released.
#[must_use]
pub(crate) struct QuiesceLocks {
    pub(crate) pause: AppendPause,
    pub(crate) write: WriteLock,
    pub(crate) maintenance: MaintenanceLock,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn appends_wait_only_while_the_pause_is_held() {
        let quiescence = Quiescence::default();
        quiescence.request();
        assert!(!quiescence.is_active() && quiescence.since().is_none());
        let pause = quiescence.pause(Instant(7));
        quiescence.request();
        assert_eq!(quiescence.since(), Some(Instant(7)), "a second request waits its turn");
        let rebuilt = quiescence.clone();
        drop(pause);
        assert!(quiescence.is_active() && rebuilt.is_active());
    }

    #[test]
    fn withdrawal_ends_a_request_but_not_a_pause() {
        let quiescence = Quiescence::default();
        quiescence.request();
        quiescence.withdraw_request();
        assert!(quiescence.is_active());
        let _pause = quiescence.pause(Instant(7));
        quiescence.withdraw_request();
        assert_eq!(quiescence.since(), Some(Instant(7)));
    }

    #[test]
    fn cancelled_move_stays_quiesced_but_cannot_complete() {
        let quiescence = Quiescence::default();
        let pause = quiescence.pause(Instant(7));
        assert!(!quiescence.is_moving());
        pause.begin_move();
        assert!(quiescence.is_moving());
        quiescence.cancel_move();
        assert!(!quiescence.is_moving() && quiescence.since().is_some());
        quiescence.resume();
        assert!(quiescence.is_active());
    }

    #[test]
    #[should_panic(expected = "already quiesced")]
    fn partition_cannot_be_quiesced_twice() {
        let quiescence = Quiescence::default();
        let _both = (quiescence.pause(Instant(1)), quiescence.pause(Instant(2)));
    }
}
