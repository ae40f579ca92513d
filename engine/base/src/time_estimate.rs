//! Estimates the current time when the wall clock is behind.
//!
//! A machine without a clock battery starts in 1970 until it is synchronized, and any clock can be set back. If the
//! data directory has a later persisted time, the clock is wrong, and producers' timestamps are probably right.
//!
//! | Wall clock | Records and commits are stamped with | Producer timestamps are validated against |
//! |---|---|---|
//! | At or after the persisted time | The clock | The clock |
//! | Before the persisted time | The clock | The persisted time |
//! | Before [`FIRST_DAY`], so never set | The persisted time, which keeps advancing | The persisted time plus [`OFF_MAX`], since the downtime is unknown |

use std::time::Duration;

use super::clock::PersistedTime;
use super::time::{Now, WallMs};

/// 1 January 2020, UTC. No data directory is that old, so a clock that shows an earlier time was never set.
pub const FIRST_DAY: WallMs = WallMs(1_577_836_800_000);

/// The longest assumed downtime of a machine whose clock was never set: ten years.
pub const OFF_MAX: Duration = Duration::from_secs(10 * 365 * 86_400);

/// The best estimate of the current time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TimeEstimate {
    /// The time to use for timestamps.
    pub now: Now,
    /// The most by which the real time may be later than `now`, in milliseconds.
    pub later_max_ms: u64,
}

/// A lower bound on the current time, based on the latest time that was ever trusted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KnownTime {
    /// The offset of this lower bound from the monotonic clock, in milliseconds.
    distance: i64,
}

impl KnownTime {
    /// Initializes the bound at startup, from the persisted time and the wall clock.
    #[must_use]
    pub fn start(now: Now, remembered: Option<PersistedTime>) -> KnownTime {
        let latest = remembered.map_or(FIRST_DAY, |before| before.believed).max(now.wall).max(FIRST_DAY);
        KnownTime { distance: distance(now, latest) }
    }

    /// Raises the lower bound on the current time to `believed`, a time that is trusted.
    pub fn learn(&mut self, now: Now, believed: WallMs) {
        self.distance = self.distance.max(distance(now, believed));
    }

    /// Resets the bound to the wall clock, after an operator has confirmed that it is correct.
    pub fn accept(&mut self, now: Now) {
        self.distance = distance(now, now.wall.max(FIRST_DAY));
    }

    /// Returns the current estimate. Time in system suspend is ignored, which still gives a valid lower bound.
    #[must_use]
    pub fn present(&self, now: Now) -> TimeEstimate {
        let known = WallMs(self.distance.saturating_add(monotonic_ms(now)));
        if is_unset(now.wall) {
            return TimeEstimate {
                now: Now { wall: known, ..now },
                later_max_ms: OFF_MAX.as_millis() as u64,
            };
        }
        TimeEstimate { now, later_max_ms: u64::try_from(known.0.saturating_sub(now.wall.0)).unwrap_or(0) }
    }
}

/// Returns whether the wall clock was never set.
#[must_use]
pub fn is_unset(wall: WallMs) -> bool {
    wall < FIRST_DAY
}

fn distance(now: Now, wall: WallMs) -> i64 {
    wall.0.saturating_sub(monotonic_ms(now))
}

fn monotonic_ms(now: Now) -> i64 {
    (now.mono.0 / 1_000_000) as i64
}

#[cfg(test)]
mod tests {
    use super::super::time::Instant;
    use super::*;

    const T0: i64 = 1_790_000_000_000;
    const HOUR: i64 = 3_600_000;

    fn at(passed: i64, wall: i64) -> Now {
        Now { mono: Instant(passed as u64 * 1_000_000), wall: WallMs(wall) }
    }

    fn remembered(believed: i64) -> Option<PersistedTime> {
        Some(PersistedTime { believed: WallMs(believed), held: false })
    }

    #[test]
    fn unset_clock_falls_back_to_the_persisted_time() {
        let known = KnownTime::start(at(0, 86_400_000), remembered(T0));
        let present = known.present(at(HOUR, 86_400_000 + HOUR));
        assert_eq!(present.now, at(HOUR, T0 + HOUR));
        assert_eq!(present.later_max_ms, OFF_MAX.as_millis() as u64);
        // Once the clock is set, it is used again.
        let set = at(2 * HOUR, T0 + 9 * HOUR);
        assert_eq!(known.present(set), TimeEstimate { now: set, later_max_ms: 0 });
        // Without a persisted time, the estimate starts at `FIRST_DAY`.
        assert_eq!(KnownTime::start(at(0, 0), None).present(at(0, 0)).now.wall, FIRST_DAY);
    }

    #[test]
    fn a_clock_set_back_still_stamps_records_but_allows_later_producer_timestamps() {
        let mut known = KnownTime::start(at(0, T0), None);
        known.learn(at(HOUR, T0 + 3 * HOUR), WallMs(T0 + 3 * HOUR));
        let back = at(2 * HOUR, T0);
        assert_eq!(known.present(back), TimeEstimate { now: back, later_max_ms: 4 * HOUR as u64 });
        known.accept(back);
        assert_eq!(known.present(back), TimeEstimate { now: back, later_max_ms: 0 });
    }
}
