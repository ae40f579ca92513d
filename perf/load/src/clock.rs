//! The clocks of a run.

use std::hash::{BuildHasher, RandomState};

use rustix::time::{ClockId, clock_gettime};

fn read_ns(clock: ClockId) -> u64 {
    let t = clock_gettime(clock);
    u64::try_from(t.tv_sec).unwrap_or(0) * 1_000_000_000 + u64::try_from(t.tv_nsec).unwrap_or(0)
}

/// CLOCK_MONOTONIC in nanoseconds.
#[must_use]
pub fn now_ns() -> u64 {
    read_ns(ClockId::Monotonic)
}

/// Wall-clock milliseconds since the Unix epoch, as in record timestamps.
#[must_use]
pub fn wall_ms() -> i64 {
    (read_ns(ClockId::Realtime) / 1_000_000) as i64
}

/// The CPU time of the calling thread.
pub(super) fn thread_cpu_ns() -> u64 {
    read_ns(ClockId::ThreadCPUTime)
}

/// Returns a number that differs between runs, even if they use the same seed.
pub(super) fn unique_id() -> u64 {
    RandomState::new().hash_one(now_ns())
}

/// The clock that workers share: Unix nanoseconds, derived from CLOCK_MONOTONIC so that a step of the wall clock during
/// the run has no effect.
#[derive(Clone, Copy, Debug, Default)]
pub struct CommonClock {
    shift_ns: i64,
}

impl CommonClock {
    /// Creates a clock that is anchored to this host's wall clock plus `offset_ns`.
    pub fn new(offset_ns: i64) -> CommonClock {
        // Preemption between the two readings only lowers the difference, so the largest sample is the most accurate.
        let sample = || read_ns(ClockId::Realtime) as i64 - now_ns() as i64;
        CommonClock { shift_ns: sample().max(sample()).max(sample()).saturating_add(offset_ns) }
    }

    /// Converts a reading of [`now_ns`] to the common clock.
    pub fn common_ns(self, local_ns: u64) -> u64 {
        local_ns.saturating_add_signed(self.shift_ns)
    }

    pub(super) fn local_ns(self, common_ns: u64) -> u64 {
        common_ns.saturating_add_signed(self.shift_ns.saturating_neg())
    }
}
