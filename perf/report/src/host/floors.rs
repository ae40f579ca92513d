//! The machine's hardware limits at the time of a run, and how close the run came to them.
//!
//! A *floor* is a hardware limit, measured with plain system calls and no broker. No durable broker can be faster
//! than the disk, the loopback interface and the CPU that it runs on. A *share* compares one of the run's metrics
//! with the floor that bounds it.

use serde::{Deserialize, Serialize};

use crate::latency::figures::Percentiles;

/// The measured hardware limits (*floors*) of one machine.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Floors {
    /// Whether the limits were measured or loaded from a file.
    pub source: FloorsSource,
    /// Start time of the first pass, in milliseconds since the Unix epoch.
    pub started_unix_ms: u64,
    /// Total duration of all passes.
    pub seconds: f64,
    /// The CPU on which the server side of the hardware tests ran, in place of the broker.
    pub server_core: Option<u32>,
    /// The CPU on which the client side of the hardware tests ran, in place of the load generator.
    pub client_core: Option<u32>,
    /// One row per hardware test, in the group order disk, network, processor, echo.
    pub rows: Vec<Floor>,
}

impl Floors {
    /// Returns the row with the given ID.
    pub fn row(&self, id: &str) -> Option<&Floor> {
        self.rows.iter().find(|row| row.id == id)
    }
}

/// The source of the hardware limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FloorsSource {
    /// Measured without a run, by `ringlog bench floors`.
    Alone,
    /// Measured immediately before and after the run, in the same process.
    AroundTheRun,
    /// Loaded from a file that the user specified.
    File,
}

/// The resource that a hardware test measures.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FloorGroup {
    /// The device and the file system.
    Disk,
    /// TCP over loopback.
    Network,
    /// Checksums, copies and encryption on one core.
    Processor,
    /// A minimal durable server that receives, writes, flushes and replies.
    Echo,
}

/// The unit of a hardware test's main result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum FloorUnit {
    /// Megabytes (10^6 bytes) per second. Higher is better.
    #[serde(rename = "MB/s")]
    MbPerS,
    /// Latency in microseconds. This is the median, except that a `FloorRatio` may use another percentile. Lower is
    /// better.
    #[serde(rename = "us")]
    P50Us,
    /// The ratio of two latencies, used only in a `FloorRatio`. Lower is better.
    #[serde(rename = "ratio")]
    Ratio,
}

impl FloorUnit {
    /// Returns the display text.
    pub fn word(self) -> &'static str {
        match self {
            Self::MbPerS => "MB/s",
            Self::P50Us => "µs",
            Self::Ratio => "×",
        }
    }
}

/// One measured hardware limit.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Floor {
    /// Stable name, for example `overwrite_fdatasync_4k`.
    pub id: String,
    /// The resource that the test measures.
    pub group: FloorGroup,
    /// A human-readable description of the test.
    pub label: String,
    /// The unit of `value` and `passes`.
    pub unit: FloorUnit,
    /// The main result over all passes: the throughput, or the median of the merged latency histogram.
    pub value: f64,
    /// The result of each pass in chronological order, which shows how much the machine varied.
    pub passes: Vec<f64>,
    /// Number of operations performed.
    pub operations: u64,
    /// The number of bytes transferred.
    pub bytes: u64,
    /// The elapsed time in seconds.
    pub wall_s: f64,
    /// Per-operation latency, if the test records it.
    pub latency_us: Option<Percentiles>,
    /// p99.99 divided by p50, if there are enough samples for both. It shows the hardware's own tail latency.
    pub tail_ratio: Option<f64>,
}

/// A comparison of one of the run's metrics with a hardware limit that bounds it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FloorRatio {
    /// The metric's key in `report.json`, for example `produce.response_us.p50`.
    pub figure: String,
    /// A description of the limit, for example `durable echo, depth 1`.
    pub floor: String,
    /// IDs of the floor rows from which the limit is derived.
    pub rows: Vec<String>,
    /// Unit of both values.
    pub unit: FloorUnit,
    /// The run's value.
    pub ours: f64,
    /// The limit's value.
    pub limit: f64,
    /// The run's value divided by the limit. 1.2 means 20 % above it.
    pub ratio: f64,
    /// The fraction (0 to 1) of the hardware's capability that the run reached. It equals `ratio` for throughput, and
    /// its inverse for latency.
    pub share: f64,
    /// Whether this is the tightest of the limits on the metric.
    pub binding: bool,
}

/// Rounds to three decimals, which is nanosecond precision for microseconds and kilobyte precision for megabytes.
/// More digits would be noise, and short decimals survive a round trip through text.
pub fn rounded(value: f64) -> f64 {
    (value * 1e3).round() / 1e3
}
