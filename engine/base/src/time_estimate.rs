//! What time it is at least, where the wall clock says that it is earlier.
//!
//! A board without a battery starts in 1970 until the network tells the time, and a clock may be set back. The store
//! remembers a later time, so the clock is wrong, and whoever sends records has the right one.
//!
//! | the wall clock says | records and commits are stamped with | a record's own time may be |
//! |---|---|---|
//! | what the store knows, or later | the clock | as far ahead of the clock as the topic allows |
//! | an earlier time | the clock | as far ahead of what the store knows |
//! | a time before [`FIRST_DAY`]: it was never set | what the store knows, which goes on | up to [`OFF_MAX`] later still: nobody knows how long the machine was off |

use std::time::Duration;

use super::clock::PersistedTime;
use super::time::{Now, WallMs};

/// No data directory of this broker is as old, so no clock that was ever set says less: the first day of 2020, UTC.
pub const FIRST_DAY: WallMs = WallMs(1_577_836_800_000);

/// How long a machine whose clock was never set may have been off: ten years.
pub const OFF_MAX: Duration = Duration::from_secs(10 * 365 * 86_400);

/// The present as far as it is known.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TimeEstimate {
    /// What things are stamped with.
    pub now: Now,
    /// How much later it may be, ms.
    pub later_max_ms: u64,
}

/// The latest time that is known to have been: a lower bound of what it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KnownTime {
    /// Its distance from the monotonic clock, ms.
    distance: i64,
}

impl KnownTime {
    /// What a start knows from the store.
    #[must_use]
    pub fn start(now: Now, remembered: Option<PersistedTime>) -> KnownTime {
        let latest = remembered.map_or(FIRST_DAY, |before| before.believed).max(now.wall).max(FIRST_DAY);
        KnownTime { distance: distance(now, latest) }
    }

    /// This time was believed.
    pub fn learn(&mut self, now: Now, believed: WallMs) {
        self.distance = self.distance.max(distance(now, believed));
    }

    /// An operator says that the wall clock is right.
    pub fn accept(&mut self, now: Now) {
        self.distance = distance(now, now.wall.max(FIRST_DAY));
    }

    /// The present. Sleep of the machine is left out: the bound is a lower one all the same.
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

/// Whether a wall clock was never set.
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
    fn a_clock_that_was_never_set_goes_by_what_the_store_knows() {
        let known = KnownTime::start(at(0, 86_400_000), remembered(T0));
        let present = known.present(at(HOUR, 86_400_000 + HOUR));
        assert_eq!(present.now, at(HOUR, T0 + HOUR));
        assert_eq!(present.later_max_ms, OFF_MAX.as_millis() as u64);
        // Once it is set it is the clock's word that counts.
        let set = at(2 * HOUR, T0 + 9 * HOUR);
        assert_eq!(known.present(set), TimeEstimate { now: set, later_max_ms: 0 });
        // A new store knows when the first one can have been.
        assert_eq!(KnownTime::start(at(0, 0), None).present(at(0, 0)).now.wall, FIRST_DAY);
    }

    #[test]
    fn a_clock_that_is_set_back_stamps_and_takes_records_of_the_time_before() {
        let mut known = KnownTime::start(at(0, T0), None);
        known.learn(at(HOUR, T0 + 3 * HOUR), WallMs(T0 + 3 * HOUR));
        let back = at(2 * HOUR, T0);
        assert_eq!(known.present(back), TimeEstimate { now: back, later_max_ms: 4 * HOUR as u64 });
        known.accept(back);
        assert_eq!(known.present(back), TimeEstimate { now: back, later_max_ms: 0 });
    }
}
