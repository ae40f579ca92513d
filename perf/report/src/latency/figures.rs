//! The summaries of throughput and latency that every section of a report uses.

use std::time::Duration;

use hdrhistogram::Histogram;
use load::histogram_math;
use load::interval::LatencySet;
use serde::{Deserialize, Serialize};

use super::quantile::{STANDARD_PERCENTILES, reportable_percentile_ns};

/// Throughput, computed from totals and wall-clock time rather than averaged over intervals.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct Rates {
    /// The number of records.
    pub records: u64,
    /// Bytes of keys and values.
    pub bytes: u64,
    /// The elapsed wall-clock time in seconds.
    pub wall_s: f64,
    /// `records / wall_s`.
    pub records_per_s: f64,
    /// `bytes / wall_s / 10^6`.
    pub mb_per_s: f64,
    /// `bytes / wall_s / 2^20`.
    pub mib_per_s: f64,
}

impl Rates {
    /// Computes the rates from a record count, the bytes of keys and values, and a duration. A zero duration gives
    /// rates of zero.
    pub fn of(records: u64, bytes: u64, wall: Duration) -> Self {
        let wall_s = wall.as_secs_f64();
        let per_s = |amount: u64| if wall_s > 0.0 { amount as f64 / wall_s } else { 0.0 };
        Self {
            records,
            bytes,
            wall_s,
            records_per_s: per_s(records),
            mb_per_s: per_s(bytes) / 1e6,
            mib_per_s: per_s(bytes) / (1 << 20) as f64,
        }
    }
}

/// Produce latency, as response time and service time.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Produce {
    /// From the scheduled send to the acknowledgement.
    pub response_us: Option<Percentiles>,
    /// From the actual send to the acknowledgement.
    pub service_us: Option<Percentiles>,
}

impl Produce {
    /// Computes the percentiles from the latency histograms.
    pub fn of(latency: &LatencySet) -> Self {
        Self {
            response_us: Percentiles::of(latency.produce_response.as_ref()),
            service_us: Percentiles::of(latency.produce_service.as_ref()),
        }
    }
}

/// Summary statistics of a histogram. Latencies are in microseconds.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Percentiles {
    /// The number of samples.
    pub count: u64,
    /// Mean.
    pub mean: f64,
    /// Smallest sample.
    pub min: f64,
    /// Median.
    pub p50: Option<f64>,
    /// 90th percentile.
    pub p90: Option<f64>,
    /// 99th percentile.
    pub p99: Option<f64>,
    /// 99.9th percentile.
    pub p999: Option<f64>,
    /// 99.99th percentile.
    pub p9999: Option<f64>,
    /// Largest sample.
    pub max: f64,
}

impl Percentiles {
    /// Summarizes a histogram of nanoseconds in microseconds. Returns `None` for an empty or absent histogram.
    pub fn of(histogram: Option<&Histogram<u64>>) -> Option<Self> {
        Self::in_units(histogram, 1e3)
    }

    /// Summarizes a histogram without unit conversion. Returns `None` for an empty or absent histogram.
    pub fn plain(histogram: Option<&Histogram<u64>>) -> Option<Self> {
        Self::in_units(histogram, 1.0)
    }

    fn in_units(histogram: Option<&Histogram<u64>>, unit: f64) -> Option<Self> {
        let histogram = histogram.filter(|histogram| !histogram.is_empty())?;
        let [p50, p90, p99, p999, p9999] = STANDARD_PERCENTILES
            .map(|rung| reportable_percentile_ns(histogram, rung).map(|value| value as f64 / unit));
        Some(Self {
            count: histogram.len(),
            mean: histogram_math::mean(histogram).round() / unit,
            min: histogram.min() as f64 / unit,
            p50,
            p90,
            p99,
            p999,
            p9999,
            max: histogram.max() as f64 / unit,
        })
    }

    /// Returns the percentiles in the order of [`STANDARD_PERCENTILES`].
    pub fn ladder(&self) -> [Option<f64>; STANDARD_PERCENTILES.len()] {
        [self.p50, self.p90, self.p99, self.p999, self.p9999]
    }
}
