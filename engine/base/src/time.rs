//! Time types. The engine's state machines receive the time as an argument instead of reading a clock.

use std::time::Duration;

/// Monotonic nanoseconds since the start of the process or simulation.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default)]
pub struct Instant(pub u64);

impl Instant {
    /// Returns the time elapsed since `earlier`, or zero if `earlier` is later.
    #[must_use]
    pub fn since(self, earlier: Instant) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    /// Returns the instant `d` later.
    #[must_use]
    pub fn after(self, d: Duration) -> Instant {
        Instant(self.0.saturating_add(u64::try_from(d.as_nanos()).unwrap_or(u64::MAX)))
    }

    /// Returns the time until the next multiple of `every`, which is never zero. Periodic tasks that wait for this
    /// long share one wake-up of an idle core.
    #[must_use]
    pub fn until_tick(self, every: Duration) -> Duration {
        let every = every.as_nanos().max(1) as u64;
        Duration::from_nanos(every - self.0 % every)
    }
}

/// Wall-clock milliseconds since the Unix epoch, as used in record timestamps.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default)]
pub struct WallMs(pub i64);

/// A reading of both clocks. Timeouts use `mono`. `wall` is used only for record timestamps and, subject to
/// `ClockGuard`, for retention and expiry.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Now {
    /// The monotonic clock.
    pub mono: Instant,
    /// The wall clock.
    pub wall: WallMs,
}
