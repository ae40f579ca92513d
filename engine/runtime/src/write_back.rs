//! Detects when the kernel throttles writes to the page cache because too many pages are dirty.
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

/// Tracks the latency of recent page cache writes.
#[derive(Debug, Default)]
pub(crate) struct WriteBack {
    /// The start of the current period, and the total duration of its slow writes.
    waited: Cell<(Instant, Duration)>,
    behind_until: Cell<Instant>,
}

impl WriteBack {
    pub(crate) fn is_behind(&self, now: Instant) -> bool {
        now < self.behind_until.get()
    }

    /// Records a write that ran from `began` to `now`.
    pub(crate) fn note(&self, began: Instant, now: Instant) {
        let took = now.since(began);
        if took <= SLOW {
            return;
        }
        let (since, before) = self.waited.get();
        let waited = if began.since(since) < PERIOD { (since, before + took) } else { (began, took) };
        self.waited.set(waited);
        if waited.1 >= WAITED_MAX {
            self.behind_until.set(now.after(PERIOD));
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
}
