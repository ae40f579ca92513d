//! Builds a distribution from a list of percentiles, for formats that hold no histograms.

use crate::compare::source::{Distribution, LatencySummary};
use crate::latency::quantile::{STANDARD_PERCENTILES, has_enough_samples};

/// The longest plausible latency, which is one day.
pub(super) const PLAUSIBLE_MS_MAX: f64 = 86_400_000.0;

/// Takes pairs of a quantile and its latency in nanoseconds, in ascending order. If a standard percentile is not
/// listed, the next higher one is used if the fraction of samples above it differs by at most `tail_tolerance`.
pub(super) fn distribution(
    mut points: Vec<(f64, f64)>,
    count: Option<u64>,
    tail_tolerance: f64,
) -> Option<Distribution> {
    let at = |wanted: f64| {
        let near = wanted - 1e-12..=wanted + (1.0 - wanted) * tail_tolerance;
        points.iter().find(|(quantile, _)| near.contains(quantile)).map(|(_, ns)| ns / 1e3)
    };
    let [p50, p90, p99, p999, p9999] = STANDARD_PERCENTILES.map(|percentile| {
        at(percentile.quantile)
            .filter(|_| count.is_none_or(|count| has_enough_samples(count, percentile.one_in)))
    });
    let summary = LatencySummary { count, p50, p90, p99, p999, p9999, max: at(1.0) };

    // The percentile axis is logarithmic in the distance to 100 %, so the maximum has no position on it.
    points.retain(|(quantile, _)| *quantile < 1.0);
    (!points.is_empty()).then_some(Distribution::Quantiles { points, summary })
}
