//! Tracks page read times to decide whether the OS page cache would be faster than direct I/O.

use std::time::Duration;

use base::Instant;

/// The read latency above which a disk may count as slow. A disk with lower latency is not the bottleneck, however
/// few reads are in flight.
const SLOW_LATENCY: Duration = Duration::from_millis(2);

/// The interval between page reads above which a disk may count as slow. One page per interval is 520 MB/s. Filling
/// the OS page cache is slower than that, and reading from that cache is about twice as fast.
const SLOW_INTERVAL: Duration = Duration::from_micros(500);

/// Samples are capped at this value, so that a few reads delayed by a busy machine do not skew the averages.
const SAMPLE_MAX: Duration = Duration::from_millis(50);

/// The number of reads in the moving averages (256 MiB). The window is long because a wrong switch to the OS page
/// cache would persist: reads through that cache provide no new samples of the disk's speed.
const WINDOW_READS: u32 = 1024;

/// The minimum number of samples before the disk can be considered slow.
const READS_MIN: u32 = 32;

/// Reads through the OS page cache run only while a CPU is idle. If they take this many times as long as direct
/// reads, they are assumed to be starved of CPU.
const STARVED_FACTOR: u32 = 2;

/// The averaging window for reads through the OS page cache, in pages.
const CACHED_WINDOW_READS: u32 = 128;

/// How long all reads use direct I/O after CPU starvation is detected.
const STARVED_BACKOFF: Duration = Duration::from_secs(10);

/// Moving averages of page read times, for direct reads and for reads through the OS page cache.
#[derive(Default, Debug)]
pub(crate) struct ReadLatencyTracker {
    reads: u32,
    /// The mean time from submission to completion. Queueing and other work on the core raise it even on a fast disk.
    latency: Duration,
    /// The mean time between completions while reads are in flight.
    interval: Duration,
    last: Instant,
    /// Like `interval`, for reads through the OS page cache.
    cached_interval: Duration,
    cached_last: Instant,
    starved_until: Instant,
}

/// Adds the sample `time` to a moving average over `count` samples.
fn moving_average(mean: Duration, count: u32, time: Duration) -> Duration {
    (mean * (count - 1) + time) / count
}

impl ReadLatencyTracker {
    pub(super) fn record_direct(&mut self, began: Instant, now: Instant) {
        self.reads = (self.reads + 1).min(WINDOW_READS);
        self.latency = moving_average(self.latency, self.reads, now.since(began).min(SAMPLE_MAX));
        self.interval =
            moving_average(self.interval, self.reads, now.since(began.max(self.last)).min(SAMPLE_MAX));
        self.last = now;
    }

    pub(super) fn record_cached(&mut self, began: Instant, now: Instant) {
        // Cap the sample, so that one delayed page raises the average by at most half the interval of direct reads. A
        // fixed cap would hide groups of pages that complete late together.
        let took = now.since(began.max(self.cached_last)).min(self.interval * CACHED_WINDOW_READS / 2);
        self.cached_interval = moving_average(self.cached_interval, CACHED_WINDOW_READS, took);
        self.cached_last = now;
        if self.cached_interval > self.interval * STARVED_FACTOR {
            (self.cached_interval, self.starved_until) = (Duration::ZERO, now.after(STARVED_BACKOFF));
        }
    }

    pub(super) fn favours_cache(&self, now: Instant) -> bool {
        self.is_slow() && now >= self.starved_until
    }

    fn is_slow(&self) -> bool {
        self.reads >= READS_MIN && self.latency > SLOW_LATENCY && self.interval > SLOW_INTERVAL
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates reads that complete `interval_us` apart, each with a latency of `latency_us`.
    fn read(tracker: &mut ReadLatencyTracker, pages: u32, interval_us: u64, latency_us: u64) {
        for _ in 0..pages {
            let now = tracker.last.after(Duration::from_micros(interval_us));
            tracker.record_direct(Instant(now.0.saturating_sub(latency_us * 1000)), now);
        }
    }

    fn is_slow(interval_us: u64, latency_us: u64) -> bool {
        let mut tracker = ReadLatencyTracker::default();
        read(&mut tracker, 2000, interval_us, latency_us);
        tracker.is_slow()
    }

    #[test]
    fn disk_counts_as_slow_only_with_high_latency_and_low_throughput() {
        assert!(is_slow(1000, 8000));
        assert!(!is_slow(130, 3000), "a long queue at 2 GB/s");
        assert!(!is_slow(20_000, 400), "a consumer with a long round trip");
    }

    #[test]
    fn one_delayed_page_does_not_disable_the_os_cache() {
        let mut tracker = ReadLatencyTracker::default();
        read(&mut tracker, 2000, 1000, 8000);
        let mut now = tracker.last;
        for took_ms in [1; 500].into_iter().chain([900]).chain([1; 10]) {
            let began = now;
            now = began.after(Duration::from_millis(took_ms));
            tracker.record_cached(began, now);
            assert!(tracker.favours_cache(now));
        }
    }

    /// A few slow reads must not make a 2 GB/s disk switch permanently to reads through the OS page cache, which
    /// reach only a quarter of that rate.
    #[test]
    fn brief_slowdown_does_not_mark_a_fast_disk_slow() {
        let mut tracker = ReadLatencyTracker::default();
        read(&mut tracker, 2000, 130, 1000);
        read(&mut tracker, 32, 2000, 20_000);
        assert!(!tracker.is_slow());
        read(&mut tracker, 1000, 2000, 20_000);
        assert!(tracker.is_slow(), "a sustained slowdown is detected");
    }
}
