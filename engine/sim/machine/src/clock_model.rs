//! A model of the wall clock time that a broker may trust, which bounds the ages used for retention and expiry.
//!
//! At startup a broker trusts the wall clock, unless its `clock` file records an ignored jump or the clock is
//! unsynchronized. In those cases the broker continues from the time in the file, unless the wall clock is at most an
//! hour ahead of that time. The model derives the trusted time from the file, independently of the engine.

use base::{JUMP_MS, PersistedTime, STEADY, WallMs};

use crate::world::World;

/// The range of times that one incarnation of a broker may trust.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClockModel {
    /// The monotonic start time of the incarnation, in ns.
    born: u64,
    /// The minimum and maximum offset of the trusted time from the monotonic clock, in ms.
    least: i64,
    most: i64,
}

impl ClockModel {
    /// Creates a model that trusts the wall clock from the start of the simulation.
    pub(crate) fn of(wall: i64) -> ClockModel {
        ClockModel { born: 0, least: wall, most: wall }
    }
}

impl World {
    /// Resets the model for a new incarnation of the broker. Returns whether the broker distrusts the wall clock and
    /// uses the persisted time instead.
    pub fn begin_incarnation(&self, synchronised: bool) -> bool {
        let (believed, recalled) = self.belief_at_start(synchronised);
        self.inner.belief.set(believed);
        recalled
    }

    /// Widens the range of times that the broker may trust, to include the time derived from the `clock` file that it
    /// has just read.
    pub fn read_clock(&self, synchronised: bool) {
        let (now, _) = self.belief_at_start(synchronised);
        let before = self.inner.belief.get();
        let (least, most) = (before.least.min(now.least), before.most.max(now.most));
        self.inner.belief.set(ClockModel { least, most, ..before });
    }

    fn belief_at_start(&self, synchronised: bool) -> (ClockModel, bool) {
        let now = self.now();
        let (born, passed_ms) = (now.mono.0, (now.mono.0 / 1_000_000) as i64);
        let of_clock = now.wall.0 - passed_ms;
        let doubted = self.remembered().filter(|before| before.held || !synchronised);
        let doubted = doubted.filter(|before| !(0..=JUMP_MS).contains(&(now.wall.0 - before.believed.0)));
        let Some(before) = doubted else {
            return (ClockModel { born, least: of_clock, most: of_clock }, false);
        };
        let of_file = before.believed.0 - passed_ms;
        // With disk errors, the broker may have failed to read the file, in which case it trusts the wall clock.
        let errors = self.has_errors();
        let (least, most) =
            if errors { (of_file.min(of_clock), of_file.max(of_clock)) } else { (of_file, of_file) };
        (ClockModel { born, least, most }, true)
    }

    /// Returns the earliest and latest time that the broker may trust, in ms. The broker ignores a forward clock jump
    /// during its current incarnation, but after a day of uptime it may have accepted the new time.
    pub fn trusted_time_range(&self) -> (i64, i64) {
        let ClockModel { born, least, most } = self.inner.belief.get();
        let now = self.now();
        let passed_ms = (now.mono.0 / 1_000_000) as i64;
        let is_steady = now.mono.0 - born >= STEADY.as_nanos() as u64;
        let latest = if is_steady { now.wall.0 } else { passed_ms + most + JUMP_MS };
        (now.wall.0.min(passed_ms + least), now.wall.0.min(latest))
    }

    /// Returns the contents of the `clock` file, or `None` if it does not exist.
    pub fn remembered(&self) -> Option<PersistedTime> {
        let text = String::from_utf8(self.volume.storage.borrow().content("clock")?).ok()?;
        let value = |name: &str| {
            let line = text.lines().find_map(|line| line.strip_prefix(name))?;
            line.strip_prefix(": ")?.parse::<i64>().ok()
        };
        Some(PersistedTime { believed: WallMs(value("believed")?), held: value("held")? == 1 })
    }
}
