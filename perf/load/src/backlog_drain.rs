//! Times a single pass of the catch-up consumers over the preload, and splits the produce latency at its start and end.

use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};

use super::interval::latency_histogram;

/// The measurements of a backlog drain, for one thread or for the whole run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DrainStats {
    /// The number of records that were written before the load.
    pub backlog_records: u64,
    /// How long the drain took, or `None` if it has not finished.
    pub time: Option<Duration>,
    /// How long the busiest generator thread worked during the drain.
    pub busy: Duration,
    /// The response times of the records that were scheduled before the drain, in nanoseconds.
    #[serde(with = "super::histogram_serde")]
    pub produce_before: Histogram<u64>,
    /// The response times of the records that were scheduled during the drain, even if they were acknowledged later.
    #[serde(with = "super::histogram_serde")]
    pub produce_during: Histogram<u64>,
}

impl DrainStats {
    /// Combines the measurements of two threads. The drain ends with its slowest consumer.
    pub(super) fn merged(self, other: DrainStats) -> DrainStats {
        DrainStats {
            backlog_records: self.backlog_records + other.backlog_records,
            time: self.time.zip(other.time).map(|(own, other)| own.max(other)),
            busy: self.busy.max(other.busy),
            produce_before: self.produce_before + other.produce_before,
            produce_during: self.produce_during + other.produce_during,
        }
    }
}

/// Collects one thread's [`DrainStats`].
#[derive(Debug)]
pub(super) struct DrainRecorder {
    pub(super) stats: DrainStats,
    /// The end stays open until the consumers of all threads have finished.
    period_ns: Range<u64>,
}

impl DrainRecorder {
    pub(super) fn new(start_ns: u64, backlog_records: u64) -> DrainRecorder {
        let (produce_before, produce_during) = (latency_histogram(), latency_histogram());
        let stats =
            DrainStats { backlog_records, time: None, busy: Duration::ZERO, produce_before, produce_during };
        DrainRecorder { stats, period_ns: start_ns..u64::MAX }
    }

    /// Records the response time of a measured record that was scheduled at `planned_ns`.
    pub(super) fn record(&mut self, planned_ns: u64, response_ns: u64) {
        if planned_ns < self.period_ns.start {
            self.stats.produce_before += response_ns;
        } else if planned_ns < self.period_ns.end {
            self.stats.produce_during += response_ns;
        }
    }

    pub(super) fn is_running(&self, now_ns: u64) -> bool {
        self.period_ns.contains(&now_ns)
    }

    /// Notes that this thread has no backlog left, and ends the drain if that holds for all `threads`.
    pub(super) fn on_drained(&mut self, now_ns: u64, drained_threads: &AtomicUsize, threads: usize) {
        if self.stats.time.is_none() {
            self.stats.time = Some(Duration::from_nanos(now_ns - self.period_ns.start));
            drained_threads.fetch_add(1, Ordering::Relaxed);
        }

        if drained_threads.load(Ordering::Relaxed) == threads {
            self.period_ns.end = now_ns;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_drain_lasts_until_the_slowest_thread_has_finished() {
        let drained = AtomicUsize::new(0);
        let (mut fast, mut slow) = (DrainRecorder::new(100, 3), DrainRecorder::new(100, 4));

        fast.on_drained(110, &drained, 2);
        fast.on_drained(120, &drained, 2);
        assert_eq!(fast.stats.clone().merged(slow.stats.clone()).time, None);

        slow.on_drained(200, &drained, 2);
        fast.on_drained(200, &drained, 2);
        for (planned_ns, response_ns) in [(99, 1), (100, 2), (199, 900), (200, 1_000)] {
            fast.record(planned_ns, response_ns);
        }

        let all = slow.stats.merged(fast.stats);
        assert_eq!((all.time, all.backlog_records), (Some(Duration::from_nanos(100)), 7));
        assert_eq!((all.produce_before.len(), all.produce_during.len()), (1, 2));
        assert_eq!(all.produce_during.max(), 900);
    }
}
