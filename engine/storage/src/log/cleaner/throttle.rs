//! The rate limit for compaction I/O.

use base::Instant;

const NANOS: u128 = 1_000_000_000;

/// A token bucket that limits bytes per second. It can go into debt, which must be repaid before more work is
/// allowed. At most one second of unused allowance accumulates.
#[derive(Clone, Copy, Debug)]
pub struct Throttle {
    /// `u64::MAX` means unlimited.
    bytes_per_second: u64,
    /// The available bytes. A negative value is debt.
    left: i128,
    at: Instant,
}

impl Throttle {
    /// Creates a full bucket with the given rate. `u64::MAX` means unlimited.
    #[must_use]
    pub fn new(now: Instant, bytes_per_second: u64) -> Throttle {
        Throttle { bytes_per_second, left: i128::from(bytes_per_second), at: now }
    }

    /// Changes the rate from `now` on. Existing debt is kept.
    pub fn set_rate(&mut self, now: Instant, bytes_per_second: u64) {
        self.refill(now);
        self.bytes_per_second = bytes_per_second;
        self.left = self.left.min(i128::from(bytes_per_second));
    }

    /// Charges `bytes` of reads or writes.
    pub fn take(&mut self, now: Instant, bytes: u64) {
        self.refill(now);
        self.left -= i128::from(bytes);
    }

    /// Returns whether all debt is repaid, so that work may continue.
    pub fn is_ready(&mut self, now: Instant) -> bool {
        self.refill(now);
        self.bytes_per_second == u64::MAX || self.left >= 0
    }

    fn refill(&mut self, now: Instant) {
        let elapsed = now.0.saturating_sub(self.at.0);
        let earned = u128::from(elapsed) * u128::from(self.bytes_per_second) / NANOS;
        // Advance the refill time only by the time that the added whole bytes represent, so that fractions of a byte
        // are not lost.
        if earned > 0 {
            self.at.0 += (earned * NANOS / u128::from(self.bytes_per_second)) as u64;
            self.left = (self.left + earned as i128).min(i128::from(self.bytes_per_second));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    #[test]
    fn io_beyond_the_rate_limit_delays_further_io_until_the_excess_is_repaid() {
        let mut throttle = Throttle::new(Instant(0), 1_000);
        throttle.take(Instant(0), 3_000);
        for (at, ready) in [(0, false), (SECOND, false), (2 * SECOND - 1, false), (2 * SECOND, true)] {
            assert_eq!(throttle.is_ready(Instant(at)), ready, "at {at}");
        }
        throttle.take(Instant(100 * SECOND), 1_001);
        assert!(!throttle.is_ready(Instant(100 * SECOND)), "only a second is saved up");
    }

    #[test]
    fn unlimited_rate_never_throttles_and_new_rate_applies_to_existing_debt() {
        let mut throttle = Throttle::new(Instant(0), u64::MAX);
        throttle.take(Instant(0), u64::MAX);
        throttle.take(Instant(0), u64::MAX);
        assert!(throttle.is_ready(Instant(0)));
        let mut throttle = Throttle::new(Instant(0), 1_000);
        throttle.take(Instant(0), 11_000);
        throttle.set_rate(Instant(0), 10_000);
        assert!(!throttle.is_ready(Instant(SECOND / 2)));
        assert!(throttle.is_ready(Instant(SECOND)));
    }
}
