//! Percentiles, and the minimum number of samples for reporting them.
//!
//! A percentile is reported (*carried*) only if at least [`SAMPLES_BEYOND_MIN`] samples lie beyond it, so p99 needs
//! 1,000 samples and p99.99 needs 100,000. With fewer, it would reflect single samples rather than the broker. Tables
//! then print `-`, `report.json` has `null` and the curve shows a hollow point.

use hdrhistogram::Histogram;
use load::histogram_math;

/// Minimum number of samples beyond a percentile for it to be reported.
pub const SAMPLES_BEYOND_MIN: u64 = 10;

/// One of the standard percentiles that every output shows.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct PercentileSpec {
    /// The display name, such as `p99.9`.
    pub label: &'static str,
    /// The quantile as a fraction, such as 0.999.
    pub quantile: f64,
    /// One in this many samples lies beyond the percentile, such as 1,000 for p99.9.
    pub one_in: u64,
}

/// The standard percentiles, from p50 to p99.99.
pub const STANDARD_PERCENTILES: [PercentileSpec; 5] = [
    PercentileSpec { label: "p50", quantile: 0.5, one_in: 2 },
    PercentileSpec { label: "p90", quantile: 0.9, one_in: 10 },
    PercentileSpec { label: "p99", quantile: 0.99, one_in: 100 },
    PercentileSpec { label: "p99.9", quantile: 0.999, one_in: 1_000 },
    PercentileSpec { label: "p99.99", quantile: 0.9999, one_in: 10_000 },
];

/// Median.
pub const P50: PercentileSpec = STANDARD_PERCENTILES[0];
/// 99th percentile.
pub const P99: PercentileSpec = STANDARD_PERCENTILES[2];

/// Returns whether `samples` samples are enough to report the percentile that one in `one_in` samples exceeds.
pub fn has_enough_samples(samples: u64, one_in: u64) -> bool {
    samples >= one_in.saturating_mul(SAMPLES_BEYOND_MIN)
}

/// Returns the percentile in nanoseconds, or `None` if there are too few samples.
pub fn reportable_percentile_ns(histogram: &Histogram<u64>, rung: PercentileSpec) -> Option<u64> {
    has_enough_samples(histogram.len(), rung.one_in).then(|| value_ns(histogram, rung.quantile))
}

/// Returns the value at a quantile in nanoseconds, regardless of the sample count. It never exceeds the largest
/// sample.
pub fn value_ns(histogram: &Histogram<u64>, quantile: f64) -> u64 {
    histogram_math::value_at_quantile(histogram, quantile).min(histogram.max())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::data::latency_histogram;

    #[test]
    fn a_percentile_needs_ten_samples_beyond_it() {
        let mut histogram = latency_histogram();
        histogram.record_n(1_000_000, 999).expect("in range");
        assert!(reportable_percentile_ns(&histogram, STANDARD_PERCENTILES[1]).is_some(), "p90 of 999");
        assert_eq!(reportable_percentile_ns(&histogram, P99), None, "p99 of 999");
        histogram.record(2_000_000).expect("in range");
        assert!(reportable_percentile_ns(&histogram, P99).is_some(), "p99 of 1000");
        assert_eq!(reportable_percentile_ns(&histogram, STANDARD_PERCENTILES[3]), None, "p99.9 of 1000");
    }

    #[test]
    fn empty_histogram_has_no_percentiles() {
        assert!(
            STANDARD_PERCENTILES
                .iter()
                .all(|rung| reportable_percentile_ns(&latency_histogram(), *rung).is_none())
        );
    }

    #[test]
    fn no_percentile_exceeds_the_largest_sample() {
        let mut histogram = latency_histogram();
        histogram.record_n(1_234_567, 100_000).expect("in range");
        assert!(value_ns(&histogram, 0.9999) <= histogram.max());
    }
}
