//! [`DiskScheduler`], the state that the shards of one disk share.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use base::Instant;

use super::budget::{Budget, lower_limit};
use super::congestion::WINDOW;
use super::estimate::{LimitEstimate, Overload};
use super::load::{DiskLimits, Load, Resource};
use super::throttling::StallHistory;

/// The disk is saturated if writing every record twice would take more than this percentage of its bandwidth. The rest
/// is for indexes and checkpoints, and keeps segment writes from falling behind.
const SATURATED_PERCENT: u64 = 85;

/// Schedules the I/O of all shards on one disk. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub struct DiskScheduler(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    budget: Budget,
    is_saturated: AtomicBool,
    /// A shard takes this lock only at the end of a window and after a stall.
    observations: Mutex<Observations>,
}

#[derive(Debug, Default)]
struct Observations {
    estimate: LimitEstimate,
    stalls: StallHistory,
    window_start: Instant,
    /// The disk's running total of I/O at `window_start`.
    used_before: Load,
    /// The bytes of durable frames that the shards have reported since `window_start`.
    journaled: u64,
    is_congested: bool,
}

impl DiskScheduler {
    /// Sets the limits that the operator or the operating system has stated. They may change at any time.
    pub fn set_limits(&self, limits: DiskLimits) {
        self.0.budget.set_stated(limits.rates());
    }

    /// The limits in force, each the lower of the stated and the learned one.
    #[must_use]
    pub fn limits(&self) -> DiskLimits {
        DiskLimits::from_fn(|resource| self.0.budget.limit(resource))
    }

    pub(super) fn budget(&self) -> &Budget {
        &self.0.budget
    }

    pub(super) fn is_saturated(&self) -> bool {
        self.0.is_saturated.load(Relaxed)
    }

    /// Records that the disk held up a commit for much longer than usual.
    pub(super) fn report_stall(&self, began: Instant, ended: Instant) {
        let mut seen = self.observations();
        if let Some(rates) = seen.stalls.record(began, ended, self.0.budget.used()) {
            seen.estimate.on_overload(ended, Overload::Throttled, rates);
            self.0.budget.set_learned(seen.estimate.limits());
        }
    }

    /// Records one shard's window, in which it committed `journaled` bytes. Updates the estimate once per window,
    /// however many shards report.
    pub(super) fn report_window(&self, now: Instant, journaled: u64, is_congested: bool) {
        let (seen, budget) = (&mut *self.observations(), &self.0.budget);
        seen.journaled += journaled;
        seen.is_congested |= is_congested;
        let length = now.since(seen.window_start);
        if length < WINDOW {
            return;
        }
        let used = budget.used();
        let rates = used.since(seen.used_before).per_second(length);
        if !seen.is_congested {
            if seen.journaled == 0 {
                seen.estimate.on_idle();
            }
            seen.estimate.on_calm(now, rates);
        } else if seen.estimate.on_overload(now, Overload::Congested, rates) {
            seen.stalls.clear();
        }
        budget.set_learned(seen.estimate.limits());
        let bandwidth = lower_limit(budget.limit(Resource::WriteBytes), budget.limit(Resource::TotalBytes));
        let needed = Load::writing(2 * seen.journaled).per_second(length)[Resource::WriteBytes];
        let is_short = bandwidth > 0 && needed > bandwidth / 100 * SATURATED_PERCENT;
        self.0.is_saturated.store(seen.is_congested || is_short, Relaxed);
        (seen.window_start, seen.used_before, seen.journaled, seen.is_congested) = (now, used, 0, false);
    }

    fn observations(&self) -> MutexGuard<'_, Observations> {
        self.0.observations.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
