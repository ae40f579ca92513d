//! Disk activity during the measurement, from kernel counters.
//!
//! There are two sources. `/sys/block/*/stat` covers the whole disk, including other programs, and gives requests,
//! their latency and the queue depth. `/proc/PID/io` gives the bytes attributed to the broker process. For writes to
//! the page cache, the process is charged when it dirties a page, while the disk counts it at writeback.

use serde::{Deserialize, Serialize};

/// The activity of the disk that holds the data directory.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct DiskUse {
    /// The device's name in `/sys/block`.
    pub device: String,
    /// Seconds between the first and the last sample.
    pub window_s: f64,
    /// Totals for the whole disk.
    #[serde(flatten)]
    pub total: DiskWork,
    /// Bytes that the broker process read from disk, or `None` if the kernel does not report them.
    pub broker_read_bytes: Option<u64>,
    /// Bytes that the broker process wrote, including dirty pages that await writeback.
    pub broker_written_bytes: Option<u64>,
    /// `broker_written_bytes` divided by the acknowledged key and value bytes. `None` if nothing was acknowledged.
    pub write_amplification: Option<f64>,
    /// The whole disk's activity per interval.
    pub intervals: Vec<DiskInterval>,
}

/// Disk activity between two consecutive samples.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct DiskInterval {
    /// Start time, in seconds from the start of the measurement.
    pub start_s: f64,
    /// The length of the interval in seconds.
    pub length_s: f64,
    /// The disk's activity in this interval.
    #[serde(flatten)]
    pub work: DiskWork,
}

/// A disk's activity over a period of time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct DiskWork {
    /// Bytes read.
    pub read_bytes: u64,
    /// Bytes written.
    pub written_bytes: u64,
    /// Read requests completed.
    pub reads: u64,
    /// Write requests completed.
    pub writes: u64,
    /// Cache flush requests completed.
    pub flushes: u64,
    /// Mean read latency, including queueing in the kernel.
    pub read_us: Option<f64>,
    /// Mean write latency.
    pub write_us: Option<f64>,
    /// Mean flush latency.
    pub flush_us: Option<f64>,
    /// Mean number of requests in flight.
    pub queue_depth: f64,
    /// Fraction of the time during which at least one request was in flight.
    pub busy_share: f64,
}

impl DiskUse {
    /// Computes the write amplification from the acknowledged key and value bytes.
    #[must_use]
    pub fn beside(mut self, acked_bytes: u64) -> Self {
        let written = self.broker_written_bytes.filter(|_| acked_bytes > 0);
        self.write_amplification = written.map(|bytes| bytes as f64 / acked_bytes as f64);
        self
    }
}

impl DiskInterval {
    /// Returns the write throughput in MB/s (10^6 bytes).
    pub fn written_mb_per_s(&self) -> f64 {
        per_s(self.work.written_bytes, self.length_s) / 1e6
    }

    /// Returns the read throughput in MB/s (10^6 bytes).
    pub fn read_mb_per_s(&self) -> f64 {
        per_s(self.work.read_bytes, self.length_s) / 1e6
    }
}

/// Returns `count / seconds`, or 0 for an empty period.
pub fn per_s(count: u64, seconds: f64) -> f64 {
    if seconds > 0.0 { count as f64 / seconds } else { 0.0 }
}
