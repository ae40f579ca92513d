//! The [`ShardClock`] type, its state and its invariants.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use base::io::Disk;
use base::{ClockGuard, Instant, KnownTime, Now};

use crate::shard::context::env::ShardEnv;

/// Keeps the shard's current time and detects wall clock jumps.
pub struct ShardClock<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) now: Cell<Now>,
    pub(super) guard: Cell<ClockGuard>,
    /// A lower bound on the current time.
    pub(super) known: Cell<KnownTime>,
    /// How long the machine has been suspended since startup.
    pub(super) suspended: Cell<Duration>,
    /// When a write of the clock file was last attempted.
    pub(super) last_save_attempt: Cell<Option<Instant>>,
    pub(super) saved_jump_flag: Cell<Option<bool>>,
}

impl<D: Disk> ShardClock<D> {
    pub(in crate::shard) fn new(env: &Rc<ShardEnv<D>>, now: Now) -> Rc<Self> {
        Rc::new(ShardClock {
            env: Rc::clone(env),
            now: Cell::new(now),
            guard: Cell::new(ClockGuard::start(now, None, true)),
            known: Cell::new(KnownTime::start(now, None)),
            suspended: Cell::new(Duration::ZERO),
            last_save_attempt: Cell::new(None),
            saved_jump_flag: Cell::new(None),
        })
    }

    /// The time of the latest tick or append.
    pub(in crate::shard) fn now(&self) -> Now {
        self.now.get()
    }

    pub(in crate::shard) fn set_now(&self, now: Now) {
        self.now.set(now);
    }

    /// Resets the clock state, so that the wall clock is trusted from `now` until the clock file is loaded.
    pub(in crate::shard) fn restart(&self, now: Now) {
        self.guard.set(ClockGuard::start(now, None, true));
        self.known.set(KnownTime::start(now, None));
    }

    /// Asserts the invariants that hold at every await point.
    pub(in crate::shard) fn check(&self) {
        assert!(
            self.saved_jump_flag.get().is_none() || self.last_save_attempt.get().is_some(),
            "the clock file was saved without a recorded attempt"
        );
    }
}
