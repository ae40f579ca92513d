//! Decides whether a run missed its rate only because records were in flight at the start or end of the measurement.
//!
//! A record counts as planned when it is due, but as achieved when it is acknowledged. In a short measurement, a few
//! requests that span its start or end can therefore change the acknowledged rate by more than the tolerance.

use load::histogram_math;
use load::interval::{Interval, latency_histogram};
use load::recorder::Measurements;
use report::run::data::RATE_TOLERANCE;

/// Whether latency was steady, and the acknowledged records differ from the `planned` ones by no more than can be in flight.
pub(super) fn explains_difference(measured: &Measurements, planned: u64) -> bool {
    // The first intervals have no samples if latency exceeds their length.
    let first = measured.intervals.iter().position(|interval| interval.latency.produce_response.is_some());
    let intervals = &measured.intervals[first.unwrap_or(0)..];
    if intervals.len() < 2 {
        return false;
    }
    let third = (intervals.len() / 3).max(1);
    let (before_last, last) = intervals.split_at(intervals.len() - third);
    let (Some(start), Some(end)) = (ResponseTime::of(&intervals[..third]), ResponseTime::of(last)) else {
        return false;
    };
    // Check that latency did not grow. If a cluster missed the rate by 1 %, latency would grow by 10 ms per second.
    let elapsed_s: f64 = before_last.iter().map(|interval| interval.length.as_secs_f64()).sum();
    let noise_s = 2.0 * start.standard_error_s.hypot(end.standard_error_s);
    let is_steady = (end.mean_s - start.mean_s).abs() <= noise_s.max(RATE_TOLERANCE * elapsed_s);

    // Estimate the records in flight by Little's law, plus three standard deviations of Poisson arrivals. Use the
    // lower of the initial and final latency, so that a stall at either end does not inflate the estimate.
    let (planned, acknowledged) = (planned as f64, measured.counts.records_in as f64);
    let per_request = (acknowledged / measured.counts.sends.max(1) as f64).max(1.0);
    let requests = planned / per_request * start.p99_s.min(end.p99_s) / measured.wall.as_secs_f64();
    let in_flight_max = (requests + 3.0 * requests.sqrt()).ceil() * per_request;
    is_steady && (planned - acknowledged).abs() <= in_flight_max + RATE_TOLERANCE * planned
}

/// The produce response time over several intervals.
struct ResponseTime {
    mean_s: f64,
    standard_error_s: f64,
    p99_s: f64,
}

impl ResponseTime {
    fn of(intervals: &[Interval]) -> Option<Self> {
        let mut sum = latency_histogram();
        for histogram in intervals.iter().filter_map(|interval| interval.latency.produce_response.as_ref()) {
            histogram_math::add(&mut sum, histogram).ok()?;
        }
        (!sum.is_empty()).then(|| Self {
            mean_s: histogram_math::mean(&sum) / 1e9,
            standard_error_s: histogram_math::stdev(&sum) / (sum.len() as f64).sqrt() / 1e9,
            p99_s: histogram_math::value_at_quantile(&sum, 0.99) as f64 / 1e9,
        })
    }
}
