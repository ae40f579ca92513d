//! Detects that no shard of a disk commits, so that journal files can be zero-filled.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use base::Instant;

/// The disk counts as busy for this long after a commit of producers' records. It exceeds the default tick, at which a
/// commit that is still in flight renews it.
pub(super) const BUSY_AFTER_RECORDS: Duration = Duration::from_millis(250);

/// The same for any other commit, such as high watermarks or consumer offsets. A broker without producers writes those
/// too, so they must leave gaps.
pub(super) const BUSY_AFTER_UPKEEP: Duration = Duration::from_millis(10);

/// Tracks when a disk is idle, and lets one shard at a time use that time.
#[derive(Debug, Default)]
pub(super) struct IdleTracker {
    busy_until: AtomicU64,
    is_claimed: AtomicBool,
}

/// A shard's exclusive right to zero-fill, until it is dropped.
pub(in crate::shard) struct FillPermit<'a>(&'a IdleTracker);

impl IdleTracker {
    pub(super) fn mark_busy_until(&self, until: Instant) {
        // All shards share this value, so most commits must only read it.
        const GRANULE_NANOS: u64 = 2_000_000;
        if self.busy_until.load(Relaxed) < until.0 {
            self.busy_until.fetch_max(until.0 + GRANULE_NANOS, Relaxed);
        }
    }

    pub(super) fn is_idle(&self, now: Instant) -> bool {
        now.0 >= self.busy_until.load(Relaxed)
    }

    /// Returns `None` while another permit exists.
    pub(super) fn try_claim(&self) -> Option<FillPermit<'_>> {
        if self.is_claimed.swap(true, Relaxed) { None } else { Some(FillPermit(self)) }
    }
}

impl Drop for FillPermit<'_> {
    fn drop(&mut self) {
        self.0.is_claimed.store(false, Relaxed);
    }
}
