//! Detects and logs wall clock jumps, and persists the trusted time across restarts.
//!
//! Each core compares the same wall and monotonic clocks independently. Core 0 atomically replaces the text file
//! `clock` on behalf of all cores. An unreadable file is treated as missing.
//!
//! ```text
//! version: 0
//! believed: 1763870400000     the trusted time used for retention, in Unix milliseconds
//! held: 0                     1 if the wall clock had jumped and was not trusted
//! ```

use std::time::Duration;

use base::io::{Disk, DiskResult, FileName};
use base::{
    Bug, ClockEvent, ClockGuard, ClockReport, CoreId, KnownTime, Now, PersistedTime, TimeEstimate, WallMs,
    is_unset, planted,
};

use super::state::ShardClock;

/// The name of the clock file in the data directory.
const FILE: &str = "clock";

/// A larger clock file is invalid.
const FILE_BYTES_MAX: usize = 4096;

/// How often the trusted time is saved. After a crash the saved time can be stale by this much. That shortens the
/// downtime that the next startup accepts as normal if the clock is not synchronised.
const SAVE_EVERY: Duration = Duration::from_secs(300);

/// The interval between save attempts while the start or end of a clock jump has not been saved yet.
const SAVE_CHANGE_EVERY: Duration = Duration::from_secs(5);

impl<D: Disk> ShardClock<D> {
    /// Returns the time used for age-based deletion. This is the wall clock unless that has jumped.
    #[must_use]
    pub fn trusted_time(&self, now: Now) -> WallMs {
        if planted(Bug::BelieveClockJump) { now.wall } else { self.guard.get().trusted_wall_time(now) }
    }

    /// Returns the current time for assigning and validating the timestamps of records and offset commits.
    #[must_use]
    pub fn present(&self, now: Now) -> TimeEstimate {
        self.known.get().present(now)
    }

    /// Whether [`ShardClock::clock_synchronised`] would have any effect, so that the caller can avoid querying the OS.
    #[must_use]
    pub fn waits_for_clock(&self) -> bool {
        self.guard.get().waits_for_synchronisation()
    }

    /// Notifies the shard that an external service such as NTP has synchronised the wall clock.
    pub fn clock_synchronised(&self, now: Now) {
        let mut guard = self.guard.get();
        let ended = !is_unset(now.wall) && guard.synchronised(now);
        if !ended {
            return;
        }
        self.guard.set(guard);
        if self.env.core == CoreId(0) {
            tracing::warn!(
                wall_ms = now.wall.0,
                "the wall clock is now synchronised; time-based retention uses it again"
            );
        }
    }

    /// Reports whether the wall clock is trusted.
    #[must_use]
    pub fn clock_report(&self, now: Now) -> ClockReport {
        self.guard.get().report(now)
    }

    /// Sets the total time that the machine has been suspended since startup, which the monotonic clock omits. Call it
    /// before `Shard::tick`. It is not needed on machines that never suspend.
    pub fn set_suspended_time(&self, total: Duration) {
        self.suspended.set(total);
    }

    /// Trusts the wall clock at an operator's request, so that age-based deletion uses it again.
    pub fn accept_clock(&self, now: Now) {
        let mut guard = self.guard.get();
        let was_held = guard.accept(now);
        self.guard.set(guard);
        let mut known = self.known.get();
        known.accept(now);
        self.known.set(known);
        if was_held {
            tracing::warn!(
                core = self.env.core.0,
                wall_ms = now.wall.0,
                "an operator accepted the wall clock jump; time-based retention uses the new time"
            );
        }
    }

    /// Checks the wall clock for jumps. Called on every tick.
    pub(in crate::shard) fn watch_clock(&self, now: Now) {
        let mut guard = self.guard.get();
        let event = guard.observe(now, self.suspended.get());
        self.guard.set(guard);
        let mut known = self.known.get();
        known.learn(now, guard.trusted_wall_time(now));
        self.known.set(known);
        let core = self.env.core.0;
        match event {
            None => {}
            // Log once per broker.
            Some(_) if core != 0 => {}
            Some(ClockEvent::Held { ahead_ms }) => tracing::error!(
                ahead_ms,
                wall_ms = now.wall.0,
                believed_ms = guard.trusted_wall_time(now).0,
                "the wall clock jumped ahead; time-based retention ignores the jump until you run \
                 `ringlog clock accept` or the clock has been stable for a day"
            ),
            Some(ClockEvent::Back) => {
                tracing::warn!("the wall clock returned to the expected time after a jump")
            }
            Some(ClockEvent::Steady) => {
                tracing::warn!(
                    wall_ms = now.wall.0,
                    "the wall clock has been stable for a day since it jumped; time-based retention uses it again"
                );
            }
        }
    }

    /// Loads the trusted time that the broker's previous run saved.
    pub(in crate::shard) async fn load_saved_time(&self, now: Now) {
        let read = self.env.disk.read_small(&FileName::new(FILE), FILE_BYTES_MAX).await;
        let saved = match read {
            Ok(None) => None,
            Ok(Some(bytes)) => {
                let saved = std::str::from_utf8(&bytes).ok().and_then(decode);
                if saved.is_none() {
                    tracing::warn!(
                        file = FILE,
                        "the clock file is corrupt; cannot detect a clock jump since the last run"
                    );
                }
                saved
            }
            Err(error) => {
                tracing::warn!(%error, "failed to read the clock file; cannot detect a clock jump since the last run");
                None
            }
        };
        // Treat a wall clock that reads 1970 as unsynchronised, even if a time service is running, because it has not
        // been set yet.
        let synchronised = self.env.settings().clock_synchronised && !is_unset(now.wall);
        self.known.set(KnownTime::start(now, saved));
        self.guard.set(ClockGuard::start(now, saved, synchronised));
        self.watch_clock(now);
    }

    /// Saves the trusted time if this is core 0 and a save is due. Call it a few times a second, never concurrently.
    ///
    /// # Errors
    /// The file could not be written. A later call retries.
    pub async fn save_time_if_due(&self, now: Now) -> DiskResult<()> {
        let held = self.guard.get().remembered(now).held;
        let every = if self.saved_jump_flag.get() == Some(held) { SAVE_EVERY } else { SAVE_CHANGE_EVERY };
        if self.last_save_attempt.get().is_some_and(|at| now.mono.since(at) < every) {
            return Ok(());
        }
        self.save_time(now).await
    }

    /// Saves the trusted time during a clean shutdown, if a save has been attempted before.
    pub(in crate::shard) async fn save_time_at_shutdown(&self, now: Now) -> DiskResult<()> {
        if self.last_save_attempt.get().is_some() { self.save_time(now).await } else { Ok(()) }
    }

    async fn save_time(&self, now: Now) -> DiskResult<()> {
        if self.env.core != CoreId(0) || self.env.settings().read_only {
            return Ok(());
        }
        self.last_save_attempt.set(Some(now.mono));
        let mut saved = self.guard.get().remembered(now);
        if is_unset(now.wall) {
            // The wall clock is not set, so save the best estimate of the current time for the next startup.
            saved.believed = self.present(now).now.wall;
        }
        self.env.disk.replace(&FileName::new(FILE), encode(saved).into_bytes()).await?;
        self.saved_jump_flag.set(Some(saved.held));
        Ok(())
    }
}

fn encode(time: PersistedTime) -> String {
    format!("version: 0\nbelieved: {}\nheld: {}\n", time.believed.0, u8::from(time.held))
}

fn decode(text: &str) -> Option<PersistedTime> {
    let mut lines = text.lines();
    let mut value = |name: &str| lines.next()?.strip_prefix(name)?.strip_prefix(": ");
    if value("version")? != "0" {
        return None;
    }
    let believed = WallMs(value("believed")?.parse().ok()?);
    let held = match value("held")? {
        "0" => false,
        "1" => true,
        _ => return None,
    };
    // The final newline shows that the file is complete.
    text.ends_with('\n').then_some(PersistedTime { believed, held })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_file_round_trips_and_rejects_invalid_contents() {
        for time in [(1_763_870_400_000, false), (-1, true)] {
            let time = PersistedTime { believed: WallMs(time.0), held: time.1 };
            let text = encode(time);
            assert_eq!(decode(&text), Some(time));
            assert!((0..text.len()).all(|n| decode(&text[..n]).is_none()));
        }
        let invalid_flag = "version: 0\nbelieved: 5\nheld: 2\n";
        for text in
            ["", "version: 1\nbelieved: 5\nheld: 0\n", "version: 0\nbelieved: x\nheld: 0\n", invalid_flag]
        {
            assert_eq!(decode(text), None, "{text:?}");
        }
    }
}
