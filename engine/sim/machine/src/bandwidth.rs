//! A cap on the write bandwidth of a simulated disk.

use std::time::Duration;

use base::Instant;

/// Limits the bytes that reach the device. Direct writes count immediately, and buffered writes when they are flushed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WriteCap {
    bytes_per_second: u64,
    /// The budget of each slice is available from its start.
    slice_nanos: u64,
}

impl WriteCap {
    /// A slow device, which transfers one write after another at this rate.
    #[must_use]
    pub const fn steady(bytes_per_second: u64) -> WriteCap {
        WriteCap { bytes_per_second, slice_nanos: 1 }
    }

    /// A cgroup limit: writes run at full speed until the budget of a 100 ms slice is spent, then wait for the next.
    #[must_use]
    pub const fn cgroup(bytes_per_second: u64) -> WriteCap {
        WriteCap { bytes_per_second, slice_nanos: 100_000_000 }
    }
}

/// Delays writes in arrival order, so that they stay within a [`WriteCap`].
#[derive(Debug, Default)]
pub(crate) struct Throttle {
    /// The budget up to this time is spent, in nanoseconds.
    spent_until: u64,
}

impl Throttle {
    /// Charges a write and returns how long it must wait.
    pub(crate) fn charge(&mut self, cap: WriteCap, now: Instant, bytes: u64) -> Duration {
        let slice_start = |nanos: u64| nanos - nanos % cap.slice_nanos;
        let cost = bytes * 1_000_000_000 / cap.bytes_per_second;
        self.spent_until = self.spent_until.max(slice_start(now.0)) + cost;
        Duration::from_nanos(slice_start(self.spent_until).saturating_sub(now.0))
    }
}
