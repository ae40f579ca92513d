//! The generator's send delay, and the error that it may add to the measured latencies.

use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};
use text::units;

use crate::latency::quantile::{P99, STANDARD_PERCENTILES, reportable_percentile_ns, value_ns};
use crate::run::data::LatencySet;

/// An error is material if it exceeds both this share of the latency and [`ERROR_US_MIN`].
const ERROR_SHARE_MAX: f64 = 0.1;
const ERROR_US_MIN: f64 = 1_000.0;

/// How long records waited for the generator in an open loop.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct SendDelay {
    /// The median delay.
    pub p50_us: f64,
    /// The 99th percentile of the delay.
    pub p99_us: f64,
    /// The longest delay.
    pub max_us: f64,
    /// Whether the delay could have changed the result materially.
    pub material: bool,
    /// The error bounds of each reported percentile.
    pub bounds: Vec<LatencyBounds>,
}

/// The range in which a percentile would lie without the send delay.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct LatencyBounds {
    /// `produce` or `end-to-end`.
    pub latency: String,
    /// The percentile's display name, such as `p99.9`.
    pub percentile: String,
    /// The lower bound.
    pub low_us: f64,
    /// The measured value.
    pub high_us: f64,
}

impl SendDelay {
    /// Derives the error bounds of `latencies` from `delays`, which has one sample per record.
    pub fn of(delays: &Histogram<u64>, latencies: &LatencySet) -> SendDelay {
        let (mut bounds, mut material) = (Vec::new(), false);
        for (name, samples) in
            [("produce", &latencies.produce_response), ("end-to-end", &latencies.end_to_end)]
        {
            let Some(samples) = samples else { continue };
            for spec in STANDARD_PERCENTILES {
                let Some(high_ns) = reportable_percentile_ns(samples, spec) else { break };
                let low_us = lower_bound_ns(samples, delays, spec.quantile) as f64 / 1e3;
                let high_us = high_ns as f64 / 1e3;
                material |= spec.one_in <= P99.one_in
                    && high_us - low_us > ERROR_US_MIN.max(high_us * ERROR_SHARE_MAX);
                bounds.push(LatencyBounds {
                    latency: name.into(),
                    percentile: spec.label.into(),
                    low_us,
                    high_us,
                });
            }
        }
        let [p50_us, p99_us, max_us] =
            [0.5, 0.99, 1.0].map(|quantile| value_ns(delays, quantile) as f64 / 1e3);
        // Without any percentile, nothing shows that the delay is harmless.
        SendDelay { p50_us, p99_us, max_us, material: material || bounds.is_empty(), bounds }
    }

    /// One line for the delay, and one for the error bounds of each kind of latency.
    pub fn lines(&self) -> Vec<String> {
        let [p50, p99, max] = [self.p50_us, self.p99_us, self.max_us].map(|us| units::with_unit(us, "us"));
        let mut lines = vec![format!("send delay: p50 {p50} · p99 {p99} · max {max}")];
        let range = |bounds: &LatencyBounds| {
            let [low, high] =
                [bounds.low_us, bounds.high_us].map(|us| units::milliseconds((us * 1e3) as u64));
            format!("{} {low}–{high}", bounds.percentile)
        };
        for kind in self.bounds.chunk_by(|a, b| a.latency == b.latency) {
            let ranges: Vec<String> = kind.iter().map(range).collect();
            lines.push(format!("{} without it: {} ms", kind[0].latency, ranges.join(" · ")));
        }
        lines
    }
}

/// Returns the lowest value that `quantile` could have without the delays.
///
/// If only a share `s` of the records was delayed by more than `d`, the quantile is at least the measured one at
/// `quantile - s`, minus `d`. That holds for every `s`, so the best of several is used. They are small parts of the
/// tail, because a stalled generator also reads the responses of undelayed records late.
pub fn lower_bound_ns(latencies: &Histogram<u64>, delays: &Histogram<u64>, quantile: f64) -> u64 {
    let bound =
        |share: f64| value_ns(latencies, quantile - share).saturating_sub(value_ns(delays, 1.0 - share));
    [0.0, 0.01, 0.03, 0.1, 0.3].into_iter().map(|part| bound(part * (1.0 - quantile))).fold(0, u64::max)
}
