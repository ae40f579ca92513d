//! Caps on the bandwidth and the operations of a simulated disk.

use std::time::Duration;

use base::Instant;
use storage::shard::{DiskLimits, RateLimit};

/// The slice in which a cgroup grants its budget.
const CGROUP_SLICE_NANOS: u64 = 100_000_000;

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
        WriteCap { bytes_per_second, slice_nanos: CGROUP_SLICE_NANOS }
    }
}

/// Limits the operations and bytes of reads and writes. A flush counts as two writes, as on ext4 in a cgroup: one for
/// the file's metadata and one for the device's cache.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IoCap {
    rate: RateLimit,
    /// Whether reads and writes draw on one budget. Otherwise each direction has the whole rate.
    is_shared: bool,
    slice_nanos: u64,
    /// How far the load may run ahead of the rate.
    burst: Duration,
    /// A larger transfer counts as several operations.
    op_bytes_max: u64,
}

impl IoCap {
    /// A cgroup's limit, which grants each direction its own budget in slices of 100 ms.
    #[must_use]
    pub const fn cgroup(ops: u64, bytes: u64) -> IoCap {
        IoCap {
            rate: RateLimit { ops, bytes },
            is_shared: false,
            slice_nanos: CGROUP_SLICE_NANOS,
            burst: Duration::ZERO,
            op_bytes_max: u64::MAX,
        }
    }

    /// A token bucket for both directions, which refills continuously and holds the budget of 100 ms.
    #[must_use]
    pub const fn token_bucket(ops: u64, bytes: u64) -> IoCap {
        IoCap { burst: Duration::from_millis(100), ..IoCap::cgroup(ops, bytes).shared().steady() }
    }

    /// Makes reads and writes share the budget, as on a cloud volume.
    #[must_use]
    pub const fn shared(self) -> IoCap {
        IoCap { is_shared: true, ..self }
    }

    /// Grants the budget continuously, so that requests queue instead of stalling until the next slice.
    #[must_use]
    pub const fn steady(self) -> IoCap {
        IoCap { slice_nanos: 1, ..self }
    }

    /// Counts a transfer as one operation per `op_bytes_max`, as cloud volumes do.
    #[must_use]
    pub const fn splitting_at(self, op_bytes_max: u64) -> IoCap {
        IoCap { op_bytes_max, ..self }
    }

    /// The cap, as an operator would state it to the broker.
    #[must_use]
    pub fn limits(self) -> DiskLimits {
        match self.is_shared {
            true => DiskLimits { total: self.rate, ..DiskLimits::default() },
            false => DiskLimits { read: self.rate, write: self.rate, ..DiskLimits::default() },
        }
    }
}

/// Whether an operation reads or writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Direction {
    Read,
    Write,
}

/// A budget, stored as the time in nanoseconds up to which it has been used.
#[derive(Debug, Default)]
struct Budget(u64);

impl Budget {
    /// Charges `amount` and returns how long it must wait. A rate of 0 is unlimited.
    fn charge(&mut self, per_second: u64, slice_nanos: u64, now: Instant, amount: u64) -> Duration {
        let Some(cost) = (amount * 1_000_000_000).checked_div(per_second) else { return Duration::ZERO };
        let slice_start = |nanos: u64| nanos - nanos % slice_nanos;
        self.0 = self.0.max(slice_start(now.0)) + cost;
        Duration::from_nanos(slice_start(self.0).saturating_sub(now.0))
    }
}

/// Delays operations in arrival order, so that they stay within a [`WriteCap`] and an [`IoCap`].
#[derive(Debug, Default)]
pub(crate) struct Throttle {
    written: Budget,
    /// The budgets for operations and for bytes, in each direction.
    directions: [(Budget, Budget); 2],
}

impl Throttle {
    /// Charges a write and returns how long it must wait.
    pub(crate) fn charge_write(&mut self, cap: WriteCap, now: Instant, bytes: u64) -> Duration {
        self.written.charge(cap.bytes_per_second, cap.slice_nanos, now, bytes)
    }

    /// Charges `ops` operations of `bytes` in total, and returns how long it must wait.
    pub(crate) fn charge(
        &mut self,
        cap: IoCap,
        direction: Direction,
        now: Instant,
        ops: u64,
        bytes: u64,
    ) -> Duration {
        let (op_budget, byte_budget) =
            &mut self.directions[if cap.is_shared { 0 } else { direction as usize }];
        let ops = ops + bytes.saturating_sub(1) / cap.op_bytes_max;
        let for_op = op_budget.charge(cap.rate.ops, cap.slice_nanos, now, ops);
        for_op.max(byte_budget.charge(cap.rate.bytes, cap.slice_nanos, now, bytes)).saturating_sub(cap.burst)
    }
}
