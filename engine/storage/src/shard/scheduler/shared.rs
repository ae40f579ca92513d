//! [`DiskScheduler`], the state that the shards of one disk share.

use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base::{Bug, Instant, planted};

use super::budget::{BackgroundShares, Budget, lower_limit};
use super::congestion::WINDOW;
use super::idle::IdleTracker;
use super::load::{DiskLimits, Load, Resource};
use super::read_depth::ReadDepth;
use super::saturation::{DiskWindow, Saturation};

/// Other I/O yields to metadata writes of this age. Younger ones have met no long queue, and older ones may be hung.
const METADATA_QUEUED: Range<Duration> = Duration::from_millis(50)..Duration::from_secs(1);

/// Schedules the I/O of all shards on one disk. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub struct DiskScheduler(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    budget: Budget,
    background: BackgroundShares,
    idle: IdleTracker,
    read_depth: ReadDepth,
    is_write_through: AtomicBool,
    is_saturated: AtomicBool,
    /// When the metadata writes in progress began, or 0.
    metadata_since: AtomicU64,
    /// A shard takes this lock only at the end of a window.
    observations: Mutex<Observations>,
}

#[derive(Debug, Default)]
struct Observations {
    saturation: Saturation,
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
        self.0.budget.set_limits(limits.rates());
    }

    /// The stated limits.
    #[must_use]
    pub fn limits(&self) -> DiskLimits {
        DiskLimits::from_fn(|resource| self.0.budget.limit(resource))
    }

    /// States whether the device lacks a volatile write cache. This selects the cheaper of two ways to commit. Both are
    /// durable on any device, so the value may be wrong or change at any time.
    pub fn set_write_through(&self, is_write_through: bool) {
        self.0.is_write_through.store(is_write_through, Relaxed);
    }

    /// See [`Self::set_write_through`].
    #[must_use]
    pub fn is_write_through(&self) -> bool {
        self.0.is_write_through.load(Relaxed)
    }

    /// Whether `other` is a clone of this scheduler.
    #[must_use]
    pub fn is_same_disk(&self, other: &DiskScheduler) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Records when a series of writes to the metadata log began, or `None` once it has ended. A saturated disk drains
    /// its queue meanwhile, so that only the first of them waits behind records.
    pub fn set_metadata_writes(&self, since: Option<Instant>) {
        self.0.metadata_since.store(since.map_or(0, |since| since.0), Relaxed);
    }

    #[inline]
    pub(super) fn must_yield_to_metadata(&self, now: impl FnOnce() -> Instant) -> bool {
        let since = self.0.metadata_since.load(Relaxed);
        since != 0
            && self.is_saturated()
            && METADATA_QUEUED.contains(&now().since(Instant(since)))
            && !planted(Bug::QueueMetadataBehindRecords)
    }

    pub(super) fn background(&self) -> &BackgroundShares {
        &self.0.background
    }

    pub(super) fn idle(&self) -> &IdleTracker {
        &self.0.idle
    }

    pub(super) fn read_depth(&self) -> &ReadDepth {
        &self.0.read_depth
    }

    pub(super) fn budget(&self) -> &Budget {
        &self.0.budget
    }

    pub(super) fn is_saturated(&self) -> bool {
        self.0.is_saturated.load(Relaxed)
    }

    /// Records one shard's window, in which it committed `journaled` bytes. Checks for saturation once per window,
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
        let window = DiskWindow {
            is_congested: seen.is_congested,
            journaled: Load::writing(seen.journaled).per_second(length)[Resource::WriteBytes],
            written: rates[Resource::WriteBytes],
            transferred: rates[Resource::TotalBytes],
            limit: lower_limit(budget.limit(Resource::WriteBytes), budget.limit(Resource::TotalBytes)),
        };
        let relief = seen.saturation.update(now, window);
        self.0.is_saturated.store(relief.defers_copies, Relaxed);
        self.0.background.set_rate(now, relief.background);
        self.0.read_depth.adjust(used.since(seen.used_before), length, seen.journaled > 0, seen.is_congested);

        (seen.window_start, seen.used_before, seen.journaled, seen.is_congested) = (now, used, 0, false);
    }

    fn observations(&self) -> MutexGuard<'_, Observations> {
        self.0.observations.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
