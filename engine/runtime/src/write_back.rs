//! Detects when writes to the page cache may block: while too many pages are dirty, or while the disk is so slow that
//! they wait for the file system's journal.
//!
//! A throttled write blocks its core. A single slow write does not prove throttling, because a hypervisor can take
//! the CPU away for just as long.

use std::cell::Cell;
use std::time::Duration;

use base::Instant;

/// A write that takes longer than this is considered to have blocked.
const SLOW: Duration = Duration::from_millis(5);

/// Once the durations of slow writes add up to this total within a [`PERIOD`], writes run on another thread for the
/// next period.
const WAITED_MAX: Duration = Duration::from_millis(100);

const PERIOD: Duration = Duration::from_secs(1);

/// A write or flush that takes this long shows that the disk is slow, and not merely busy.
const STALL: Duration = Duration::from_millis(500);

/// How long writes run on another thread after a stall. A slow disk blocks only those few that meet a commit of the
/// file system's journal, so fast writes do not show that it has recovered.
const AFTER_STALL: Duration = Duration::from_secs(30);

/// Tracks the latency of recent page cache writes.
#[derive(Debug, Default)]
pub(crate) struct WriteBack {
    /// The start of the current period, and the total duration of its slow writes.
    waited: Cell<(Instant, Duration)>,
    behind_until: Cell<Instant>,
    /// The start and end of the last slow write on the core's own thread.
    last_blocked: Cell<(Instant, Instant)>,
}

impl WriteBack {
    pub(crate) fn is_behind(&self, now: Instant) -> bool {
        now < self.behind_until.get()
    }

    /// How much of the time since `since` the core has spent in its last slow write.
    pub(crate) fn blocked_since(&self, since: Instant) -> Duration {
        let (began, ended) = self.last_blocked.get();
        ended.since(began.max(since).min(ended))
    }

    /// Like [`Self::note`], for a write on the core's own thread.
    pub(crate) fn note_on_core(&self, began: Instant, now: Instant) {
        if now.since(began) > SLOW {
            self.last_blocked.set((began, now));
        }
        self.note(began, now);
    }

    /// Records an operation that waited for the disk from `began` to `now`.
    pub(crate) fn note_disk_time(&self, began: Instant, now: Instant) {
        if now.since(began) >= STALL {
            self.behind_until.set(now.after(AFTER_STALL));
        }
    }

    /// Records a write that ran from `began` to `now`.
    pub(crate) fn note(&self, began: Instant, now: Instant) {
        let took = now.since(began);
        if took <= SLOW {
            return;
        }

        self.note_disk_time(began, now);
        let (since, before) = self.waited.get();
        let waited = if began.since(since) < PERIOD { (since, before + took) } else { (began, took) };
        self.waited.set(waited);
        if waited.1 >= WAITED_MAX {
            self.behind_until.update(|until| until.max(now.after(PERIOD)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant(0).after(Duration::from_millis(10_000 + ms))
    }

    /// Whether throttling is detected after writes with these start times and durations, in ms.
    fn rests(writes: impl IntoIterator<Item = (u64, u64)>) -> bool {
        let (write_back, mut end) = (WriteBack::default(), 0);
        for (began, took) in writes {
            end = began + took;
            write_back.note(at(began), at(end));
        }
        assert!(!write_back.is_behind(at(end + 1000)), "it is tried again");
        write_back.is_behind(at(end + 1))
    }

    #[test]
    fn detects_sustained_throttling_but_not_occasional_slow_writes() {
        assert!(rests([(0, 200)]));
        assert!(rests((0..10).map(|n| (n * 20, 10))));
        assert!(!rests((0..50).map(|n| (n * 300, 20))));
        assert!(!rests((0..500).map(|n| (n * 2, 2))));
    }

    #[test]
    fn a_stall_keeps_writes_off_the_core_and_is_reported_as_blocked_time() {
        let (write_back, at) =
            (WriteBack::default(), |ms| Instant::default().after(Duration::from_millis(ms)));
        write_back.note_on_core(at(1_000), at(3_000));
        write_back.note(at(3_000), at(3_200));

        assert!(write_back.is_behind(at(32_000)) && !write_back.is_behind(at(33_000)));
        let blocked = [0, 2_500, 4_000].map(|since| write_back.blocked_since(at(since)).as_millis());
        assert_eq!(blocked, [2_000, 500, 0]);
    }
}
