//! Protects time-based deletion against forward jumps of the wall clock.
//!
//! A broker that trusted a clock wrongly set a day ahead would delete a day of records. The wall clock is therefore
//! compared with the monotonic clock. If the wall clock gains more than [`JUMP_MS`], it has *jumped*. The jump is
//! then ignored (`held`): retention and expiry use the time as it would be without the jump. This lasts until an
//! operator accepts the new time, the clock is corrected, or the clock stays stable for [`STEADY`].
//!
//! | Situation | Trusted time |
//! |---|---|
//! | The clock runs normally, or is set ahead by at most an hour | The clock |
//! | It is set further ahead | The previous time, which keeps advancing |
//! | It is set back | The clock, since that deletes nothing early |
//! | It has been stable for a day after any change | The clock |
//! | The machine was suspended | The clock, since that time really passed |
//! | Startup with a synchronized clock | The clock, since the difference is downtime |
//! | Startup with an unsynchronized clock | The clock if it advanced by at most an hour, otherwise the persisted time |
//! | Startup with a clock that was never set | The clock; once it is set, the rows above apply |
//! | The clock becomes synchronized after a startup that used the persisted time | The clock |
//! | Startup while a jump was being ignored | The persisted time, since a restart does not accept a jump |

use std::time::Duration;

use super::time::{Instant, Now, WallMs};

/// The wall clock has jumped if it is more than this many milliseconds ahead of the trusted time.
pub const JUMP_MS: i64 = 3_600_000;

/// How long a changed wall clock must stay stable before it is trusted.
pub const STEADY: Duration = Duration::from_secs(86_400);

/// The most that a stable wall clock may drift against the monotonic clock, in milliseconds. Real clocks drift less
/// than this in a day.
const WANDER_MS: i64 = 600_000;

/// The clock state that is persisted, so that jumps are also detected across restarts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PersistedTime {
    /// The trusted time when the state was saved.
    pub believed: WallMs,
    /// Whether a jump was being ignored, so that the trusted time differed from the wall clock.
    pub held: bool,
}

/// A change in whether the wall clock is trusted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClockEvent {
    /// The wall clock has jumped ahead and is no longer trusted.
    Held {
        /// The size of the jump in milliseconds.
        ahead_ms: i64,
    },
    /// The wall clock returned to the trusted time.
    Back,
    /// The wall clock has been stable for [`STEADY`], and is trusted again.
    Steady,
}

/// The current status of the wall clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ClockReport {
    /// Whether a forward jump is being ignored.
    pub held: bool,
    /// How far the wall clock is ahead of the expected time, in milliseconds. Negative if it was set back.
    pub ahead_ms: i64,
    /// The wall clock time.
    pub wall: WallMs,
    /// The trusted time.
    pub believed: WallMs,
    /// Milliseconds until the jump is accepted if the clock stays stable, or 0 if there is no jump.
    pub steady_in_ms: u64,
}

/// A state machine that derives the trusted time, which retention and expiry use, from the wall clock and the
/// monotonic clock.
///
/// The guard remembers the last offset between the two clocks that was accepted or stayed stable for [`STEADY`]. The
/// trusted time is never more than [`JUMP_MS`] ahead of the monotonic clock plus that offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClockGuard {
    /// The trusted offset of the wall clock from the monotonic clock, in milliseconds.
    anchor: i64,
    /// The offset of the wall clock from the monotonic clock, in milliseconds, which has been stable from `since`
    /// until now.
    distance: i64,
    /// When the wall clock settled at `distance`.
    since: Instant,
    /// The total time in system suspend, which the monotonic clock excludes.
    asleep: Duration,
    held: bool,
    /// Whether the broker's downtime is unverified, because the wall clock was not synchronized at startup.
    doubts_downtime: bool,
}

impl ClockGuard {
    /// Creates the guard at startup. `synchronised` is whether an external source keeps the wall clock correct.
    #[must_use]
    pub fn start(now: Now, remembered: Option<PersistedTime>, synchronised: bool) -> ClockGuard {
        let mut guard = ClockGuard {
            anchor: 0,
            distance: 0,
            since: now.mono,
            asleep: Duration::ZERO,
            held: false,
            doubts_downtime: false,
        };
        guard.distance = guard.distance_at(now);
        guard.anchor = guard.distance;
        if let Some(before) = remembered.filter(|before| before.held || !synchronised) {
            let passed = now.wall.0.saturating_sub(before.believed.0);
            guard.doubts_downtime = !before.held;
            if !(0..=JUMP_MS).contains(&passed) {
                guard.anchor = before.believed.0.saturating_sub(guard.steady_ms(now));
            }
        }
        guard
    }

    /// Compares the two clocks, and reports any change in trust. Call this at least every few seconds. `asleep` is
    /// the total time in system suspend since startup, which the monotonic clock excludes.
    pub fn observe(&mut self, now: Now, asleep: Duration) -> Option<ClockEvent> {
        self.asleep = asleep;
        let distance = self.distance_at(now);
        if distance.saturating_sub(self.distance).saturating_abs() > WANDER_MS {
            (self.distance, self.since) = (distance, now.mono);
        }
        let steady = now.mono.since(self.since) >= STEADY;
        if steady {
            (self.anchor, self.distance, self.since) = (distance, distance, now.mono);
        }
        let held = self.is_jump(distance);
        match (std::mem::replace(&mut self.held, held), held) {
            (false, true) => Some(ClockEvent::Held { ahead_ms: distance.saturating_sub(self.anchor) }),
            (true, false) if steady => Some(ClockEvent::Steady),
            (true, false) => Some(ClockEvent::Back),
            _ => None,
        }
    }

    /// Returns whether the wall clock is distrusted only because the downtime could not be verified. See
    /// [`ClockGuard::synchronised`].
    #[must_use]
    pub fn waits_for_synchronisation(&self) -> bool {
        self.held && self.doubts_downtime
    }

    /// Reports that the wall clock is now synchronized. If the clock was distrusted only because the broker's
    /// downtime could not be verified, it is trusted again and the result is true. Any other jump is still ignored.
    pub fn synchronised(&mut self, now: Now) -> bool {
        self.waits_for_synchronisation() && self.accept(now)
    }

    /// Trusts the current wall clock, at an operator's request. Returns whether a jump was being ignored.
    pub fn accept(&mut self, now: Now) -> bool {
        let distance = self.distance_at(now);
        (self.anchor, self.distance, self.since) = (distance, distance, now.mono);
        self.doubts_downtime = false;
        std::mem::take(&mut self.held)
    }

    /// Returns the trusted time for retention and expiry. It is never later than `now.wall`.
    #[must_use]
    pub fn trusted_wall_time(&self, now: Now) -> WallMs {
        if self.is_jump(self.distance_at(now)) {
            WallMs(self.anchor.saturating_add(self.steady_ms(now)))
        } else {
            now.wall
        }
    }

    /// Returns the state to persist.
    #[must_use]
    pub fn remembered(&self, now: Now) -> PersistedTime {
        PersistedTime { believed: self.trusted_wall_time(now), held: self.is_jump(self.distance_at(now)) }
    }

    /// Returns the current status of the clock.
    #[must_use]
    pub fn report(&self, now: Now) -> ClockReport {
        let distance = self.distance_at(now);
        let held = self.is_jump(distance);
        let left = STEADY.saturating_sub(now.mono.since(self.since)).as_millis();
        ClockReport {
            held,
            ahead_ms: distance.saturating_sub(self.anchor),
            wall: now.wall,
            believed: self.trusted_wall_time(now),
            steady_in_ms: if held { left as u64 } else { 0 },
        }
    }

    fn is_jump(&self, distance: i64) -> bool {
        distance.saturating_sub(self.anchor) > JUMP_MS
    }

    fn distance_at(&self, now: Now) -> i64 {
        now.wall.0.saturating_sub(self.steady_ms(now))
    }

    /// Returns the monotonic time including system suspend, in milliseconds.
    fn steady_ms(&self, now: Now) -> i64 {
        let passed = Duration::from_nanos(now.mono.0).saturating_add(self.asleep);
        i64::try_from(passed.as_millis()).unwrap_or(i64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const T0: i64 = 1_700_000_000_000;
    const MINUTE: i64 = 60_000;
    const HOUR: i64 = 60 * MINUTE;
    const DAY: i64 = 24 * HOUR;

    /// Returns the time `passed` ms after startup, with the wall clock `ahead` ms fast.
    fn at(passed: i64, ahead: i64) -> Now {
        Now { mono: Instant(passed as u64 * 1_000_000), wall: WallMs(T0 + passed + ahead) }
    }

    fn guard() -> ClockGuard {
        ClockGuard::start(at(0, 0), None, true)
    }

    fn observe(guard: &mut ClockGuard, now: Now) -> Option<ClockEvent> {
        guard.observe(now, Duration::ZERO)
    }

    #[test]
    fn jump_of_an_hour_is_trusted_and_a_larger_jump_is_ignored() {
        let mut clock = guard();
        assert_eq!(observe(&mut clock, at(MINUTE, HOUR)), None);
        assert_eq!(clock.trusted_wall_time(at(MINUTE, HOUR)), at(MINUTE, HOUR).wall);
        let jumped = at(2 * MINUTE, HOUR + 1);
        assert_eq!(clock.trusted_wall_time(jumped), at(2 * MINUTE, 0).wall, "before anybody looked");
        assert_eq!(observe(&mut clock, jumped), Some(ClockEvent::Held { ahead_ms: HOUR + 1 }));
        assert_eq!(observe(&mut clock, jumped), None, "it is told once");
        // The trusted time keeps advancing.
        assert_eq!(clock.trusted_wall_time(at(HOUR, DAY)), at(HOUR, 0).wall);
        let report = clock.report(at(HOUR, DAY));
        assert!(report.held && report.ahead_ms == DAY && report.wall == at(HOUR, DAY).wall);
    }

    #[test]
    fn ignored_jump_ends_on_operator_accept_clock_correction_or_a_stable_day() {
        let mut held = guard();
        assert!(!held.accept(at(0, 0)), "there was none");
        observe(&mut held, at(MINUTE, 9 * DAY));

        let mut accepted = held;
        assert!(accepted.accept(at(HOUR, 9 * DAY)));
        assert_eq!(accepted.trusted_wall_time(at(HOUR, 9 * DAY)), at(HOUR, 9 * DAY).wall);
        assert_eq!(observe(&mut accepted, at(HOUR, 9 * DAY)), None);

        let mut back = held;
        assert_eq!(observe(&mut back, at(HOUR, MINUTE)), Some(ClockEvent::Back));
        assert_eq!(back.trusted_wall_time(at(HOUR, MINUTE)), at(HOUR, MINUTE).wall);

        let mut steady = held;
        assert_eq!(observe(&mut steady, at(DAY, 9 * DAY)), None);
        assert_eq!(steady.report(at(DAY, 9 * DAY)).steady_in_ms, MINUTE as u64);
        assert_eq!(observe(&mut steady, at(DAY + MINUTE, 9 * DAY)), Some(ClockEvent::Steady));
        assert_eq!(steady.trusted_wall_time(at(DAY + MINUTE, 9 * DAY)), at(DAY + MINUTE, 9 * DAY).wall);

        let mut restless = held;
        for hour in 1..100 {
            assert_eq!(observe(&mut restless, at(hour * HOUR, 9 * DAY + hour * HOUR)), None);
        }
    }

    #[test]
    fn backward_jump_is_trusted_and_undoing_it_within_a_day_is_not_a_jump() {
        let mut clock = guard();
        assert_eq!(observe(&mut clock, at(HOUR, -5 * DAY)), None);
        assert_eq!(clock.trusted_wall_time(at(HOUR, -5 * DAY)), at(HOUR, -5 * DAY).wall);
        assert_eq!(observe(&mut clock, at(2 * HOUR, 0)), None);
        assert_eq!(clock.trusted_wall_time(at(2 * HOUR, 0)), at(2 * HOUR, 0).wall);
        // Once the clock has been five days slow for a whole day, the slow time is trusted. Correcting the clock then
        // counts as a forward jump.
        for hour in 3..=28 {
            observe(&mut clock, at(hour * HOUR, -5 * DAY));
        }
        assert!(matches!(observe(&mut clock, at(29 * HOUR, 0)), Some(ClockEvent::Held { .. })));
    }

    #[test]
    fn system_suspend_is_not_a_clock_jump() {
        let mut clock = guard();
        let slept = Duration::from_millis(8 * HOUR as u64);
        assert_eq!(clock.observe(at(HOUR, 8 * HOUR), slept), None);
        assert_eq!(clock.trusted_wall_time(at(HOUR, 8 * HOUR)), at(HOUR, 8 * HOUR).wall);
        assert!(matches!(clock.observe(at(HOUR, 10 * HOUR), slept), Some(ClockEvent::Held { .. })));
    }

    #[test]
    fn startup_trusts_an_unsynchronized_clock_only_within_an_hour() {
        let before = |held| Some(PersistedTime { believed: WallMs(T0), held });
        let held_at = |remembered, synchronised, ahead| {
            let now = at(0, ahead);
            let mut clock = ClockGuard::start(now, remembered, synchronised);
            let held = observe(&mut clock, now).is_some();
            assert_eq!(held, clock.trusted_wall_time(now) != now.wall);
            assert!(!held || clock.trusted_wall_time(now) == WallMs(T0));
            held
        };
        for (remembered, synchronised, ahead, held) in [
            (None, false, 900 * DAY, false),
            (before(false), true, 9 * DAY, false),
            (before(false), true, -9 * DAY, false),
            (before(false), false, HOUR, false),
            (before(false), false, HOUR + 1, true),
            (before(false), false, -9 * DAY, false),
            (before(true), true, HOUR + 1, true),
            (before(true), true, HOUR, false),
        ] {
            let told = (remembered, synchronised, ahead);
            assert_eq!(held_at(remembered, synchronised, ahead), held, "{told:?}");
        }
    }

    #[test]
    fn clock_synchronization_accepts_a_jump_only_if_it_came_from_downtime() {
        let before = |held| Some(PersistedTime { believed: WallMs(T0), held });
        for (remembered, first, ends) in [
            (before(false), 9 * DAY, true),
            // A machine without a clock battery, whose clock is set a minute after startup.
            (before(false), -19_000 * DAY, true),
            (before(true), 9 * DAY, false),
        ] {
            let mut clock = ClockGuard::start(at(0, first), remembered, false);
            observe(&mut clock, at(0, first));
            observe(&mut clock, at(MINUTE, 9 * DAY));
            assert_eq!(clock.synchronised(at(MINUTE, 9 * DAY)), ends, "{remembered:?}, {first}");
            assert_eq!(clock.report(at(MINUTE, 9 * DAY)).held, !ends);
        }
        let mut running = guard();
        observe(&mut running, at(MINUTE, 9 * DAY));
        assert!(!running.synchronised(at(MINUTE, 9 * DAY)));
    }

    #[test]
    fn correcting_a_clock_that_started_in_the_past_is_not_a_jump() {
        let before = PersistedTime { believed: WallMs(T0), held: false };
        let mut clock = ClockGuard::start(at(0, -19_000 * DAY), Some(before), false);
        assert_eq!(observe(&mut clock, at(MINUTE, -19_000 * DAY)), None);
        assert_eq!(observe(&mut clock, at(2 * MINUTE, HOUR)), None);
    }

    #[test]
    fn normal_clock_drift_is_never_a_jump() {
        for ppm in [-500, 500, 5_000] {
            let mut clock = guard();
            for minutes in 0..60 * 24 * 90 {
                let now = at(minutes * MINUTE, minutes * MINUTE * ppm / 1_000_000);
                assert_eq!(observe(&mut clock, now), None, "{ppm} ppm, {minutes} minutes");
                assert_eq!(clock.trusted_wall_time(now), now.wall);
            }
        }
    }

    #[derive(Clone, Debug)]
    enum Event {
        Pass(i64),
        Set(i64),
        Accept,
        Restart { synchronised: bool },
    }

    fn event() -> impl Strategy<Value = Event> {
        prop_oneof![
            8 => (0..3 * HOUR).prop_map(Event::Pass),
            1 => (0..2 * DAY).prop_map(Event::Pass),
            4 => (-DAY..DAY).prop_map(Event::Set),
            2 => (-2 * HOUR..2 * HOUR).prop_map(Event::Set),
            1 => any::<i64>().prop_map(Event::Set),
            1 => Just(Event::Accept),
            1 => any::<bool>().prop_map(|synchronised| Event::Restart { synchronised }),
        ]
    }

    proptest! {
        /// However the wall clock changes, the trusted time stays within an hour of the last clock offset that was
        /// accepted, synchronized or stable for a day.
        #[test]
        fn trusted_time_runs_ahead_by_at_most_an_hour(events in prop::collection::vec(event(), 1..80)) {
            let (mut passed, mut ahead) = (0, 0);
            let mut clock = guard();
            // The reference model: `bound` is the highest clock offset that may be trusted. `kept` is the offset at
            // which the wall clock has been stable, and `since` is when that began.
            let mut bound = 0;
            let (mut kept, mut since) = (0, 0);
            for event in events {
                match event {
                    Event::Pass(ms) => passed += ms,
                    Event::Set(to) => ahead = to.clamp(-900 * DAY, 900 * DAY),
                    Event::Accept => {
                        clock.accept(at(passed, ahead));
                        (bound, kept, since) = (ahead, ahead, passed);
                    }
                    Event::Restart { synchronised } => {
                        let now = at(passed, ahead);
                        let remembered = clock.remembered(now);
                        clock = ClockGuard::start(now, Some(remembered), synchronised);
                        // After a restart, either the wall clock or the persisted time is trusted.
                        bound = bound.max(remembered.believed.0 - T0 - passed + JUMP_MS);
                        if synchronised && !remembered.held {
                            bound = bound.max(ahead);
                        }
                        (kept, since) = (ahead, passed);
                    }
                }
                let now = at(passed, ahead);
                if (ahead - kept).abs() > WANDER_MS {
                    (kept, since) = (ahead, passed);
                }
                if passed - since >= DAY {
                    (bound, kept, since) = (ahead, ahead, passed);
                }
                observe(&mut clock, now);
                let believed = clock.trusted_wall_time(now);
                prop_assert!(believed <= now.wall);
                prop_assert!(believed.0 - T0 - passed <= bound + JUMP_MS);
                prop_assert_eq!(clock.report(now).held, believed < now.wall);
            }
        }
    }
}
