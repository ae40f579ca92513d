//! The result of one pass of one hardware test.

use std::time::Duration;

use hdrhistogram::Histogram;

use crate::interval::{LATENCY_NS_MAX, latency_histogram};

/// Operation count, bytes and elapsed time, with per-operation latencies if the test records them.
#[derive(Clone, Debug)]
pub struct Sample {
    /// Completed operations.
    pub operations: u64,
    /// Bytes transferred or processed.
    pub bytes: u64,
    /// Elapsed time.
    pub wall: Duration,
    /// The latency of each operation, in nanoseconds.
    pub latency: Histogram<u64>,
}

impl Default for Sample {
    fn default() -> Sample {
        Sample::new()
    }
}

impl Sample {
    pub(super) fn new() -> Sample {
        Sample { operations: 0, bytes: 0, wall: Duration::ZERO, latency: latency_histogram() }
    }

    /// Records one operation of `bytes` bytes and its latency.
    pub(super) fn take(&mut self, bytes: u64, took: Duration) {
        self.count(1, bytes);
        self.record(u64::try_from(took.as_nanos()).unwrap_or(u64::MAX));
    }

    /// Counts operations without recording their latency.
    pub(super) fn count(&mut self, operations: u64, bytes: u64) {
        self.operations += operations;
        self.bytes += bytes;
    }

    /// Records one operation's latency in nanoseconds.
    pub(super) fn record(&mut self, ns: u64) {
        self.latency.record(ns.min(LATENCY_NS_MAX)).expect("one hour is within the histogram's range");
    }

    /// Merges the results of a concurrent worker. The elapsed time is unchanged.
    pub(super) fn join(&mut self, other: &Sample) {
        self.count(other.operations, other.bytes);
        self.latency.add(&other.latency).expect("histograms with equal bounds can be merged");
    }

    /// Merges the results of another pass, and adds its elapsed time.
    pub fn append(&mut self, other: &Sample) {
        self.join(other);
        self.wall += other.wall;
    }

    /// Returns the throughput in MB/s (10^6 bytes).
    pub fn mb_per_s(&self) -> f64 {
        let seconds = self.wall.as_secs_f64();
        if seconds > 0.0 { self.bytes as f64 / seconds / 1e6 } else { 0.0 }
    }

    /// Returns the median latency in microseconds, or zero if there are no samples.
    pub fn p50_us(&self) -> f64 {
        self.latency.value_at_quantile(0.5).min(self.latency.max()) as f64 / 1e3
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elapsed_time_adds_up_across_passes_but_not_across_workers() {
        let mut worker = Sample::new();
        worker.take(1_000_000, Duration::from_micros(500));
        worker.wall = Duration::from_secs(1);
        let mut pass = worker.clone();
        pass.join(&worker);
        assert_eq!((pass.mb_per_s(), pass.operations), (2.0, 2));
        pass.append(&worker);
        assert_eq!((pass.mb_per_s(), pass.operations), (1.5, 3));
        assert!((pass.p50_us() - 500.0).abs() < 1.0, "{}", pass.p50_us());
    }
}
