//! A cap on the write bandwidth of a simulated disk.

use std::time::Duration;

use base::Instant;

/// Limits the bytes that reach the device. Direct writes count immediately, and buffered writes when they are flushed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WriteCap {
    bytes_per_second: u64,
    /// The length of a time slice in nanoseconds. The whole write budget of a slice is available from the slice's
    /// start.
    slice_nanos: u64,
}

impl WriteCap {
    /// A slow device, which transfers one write after another at this rate.
    #[must_use]
    pub const fn steady(bytes_per_second: u64) -> WriteCap {
        WriteCap { bytes_per_second, slice_nanos: 1 }
    }

    /// Creates a cap that behaves like a cgroup limit: writes run at full speed until the budget of a 100 ms slice is
    /// spent, and then wait for the next slice.
    #[must_use]
    pub const fn cgroup(bytes_per_second: u64) -> WriteCap {
        WriteCap { bytes_per_second, slice_nanos: 100_000_000 }
    }
}

/// Delays writes in arrival order, so that they stay within a [`WriteCap`].
#[derive(Debug, Default)]
pub(crate) struct Throttle {
    /// The time up to which the bandwidth budget has been used, in nanoseconds.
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
