//! A shard's view of the wall clock.

use std::cell::Cell;
use std::time::Duration;

use crate::base::{Bug, ClockGuard, Instant, KnownTime, Now, WallMs, planted};

/// The state used to detect wall clock jumps and persist the trusted time.
#[derive(Debug)]
pub(crate) struct ShardClock {
    pub(super) guard: Cell<ClockGuard>,
    /// A lower bound on the current time.
    pub(super) known: Cell<KnownTime>,
    /// How long the machine has been suspended since startup.
    pub(super) suspended: Cell<Duration>,
    /// When a write of the clock file was last attempted.
    pub(super) last_save_attempt: Cell<Option<Instant>>,
    pub(super) saved_jump_flag: Cell<Option<bool>>,
}

impl ShardClock {
    /// Creates a clock that trusts the wall clock until the clock file is loaded.
    pub(crate) fn new(now: Now) -> ShardClock {
        ShardClock {
            guard: Cell::new(ClockGuard::start(now, None, true)),
            known: Cell::new(KnownTime::start(now, None)),
            suspended: Cell::new(Duration::ZERO),
            last_save_attempt: Cell::new(None),
            saved_jump_flag: Cell::new(None),
        }
    }

    /// Returns the time used for age-based deletion.
    pub(crate) fn trusted_time(&self, now: Now) -> WallMs {
        if planted(Bug::BelieveClockJump) { now.wall } else { self.guard.get().believed(now) }
    }
}
