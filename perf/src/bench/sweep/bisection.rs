//! Chooses the next rate of a search.

use crate::report::curve::{CurvePoint, LimitingFactor, bracket, is_futile};

/// Returns the next rate to try, or `None` if the result is within `tolerance` or lower rates would be inconclusive
/// too. `max` itself is never tried, because queues always grow at the maximum rate.
pub(super) fn next_rate(points: &[CurvePoint], max: f64, tolerance: f64) -> Option<f64> {
    let (best, next) = bracket(points);
    let low = best.map_or(0.0, |point| point.records_per_s);
    let high = next.map_or(max, |point| point.records_per_s);
    let too_few_samples = next.is_some_and(|point| point.stopped_by == Some(LimitingFactor::Samples));
    let rate = f64::midpoint(low, high);
    (!too_few_samples && !is_futile(points) && high - low > tolerance * high && rate >= 1.0).then_some(rate)
}

#[cfg(test)]
mod tests {
    use super::*;
    use LimitingFactor::{Generator, Host, Latency, Samples};

    fn point(records_per_s: f64, stopped_by: Option<LimitingFactor>) -> CurvePoint {
        CurvePoint { records_per_s, held: stopped_by.is_none(), stopped_by, ..CurvePoint::default() }
    }

    #[test]
    fn search_converges_within_its_tolerance_below_the_true_rate() {
        for true_rate in [0.0, 700.0, 31_000.0, 50_000.0, 77_777.0, 100_000.0] {
            let mut points = Vec::new();
            while let Some(rate) = next_rate(&points, 100_000.0, 0.05) {
                points.push(point(rate, (rate > true_rate).then_some(Latency)));
                assert!(points.len() <= if true_rate > 0.0 { 13 } else { 19 }, "{points:?}");
            }
            let found = bracket(&points).0.map_or(0.0, |best| best.records_per_s);
            assert!((true_rate * 0.95..=true_rate).contains(&found), "{found} for {true_rate}");
        }
    }

    #[test]
    fn a_search_ends_when_lower_rates_would_be_inconclusive() {
        for (second, ends) in
            [(Some(Generator), true), (Some(Samples), true), (Some(Latency), false), (None, false)]
        {
            let points = [point(50_000.0, Some(Host)), point(25_000.0, second)];
            assert!(next_rate(&points[..1], 100_000.0, 0.05).is_some());
            assert_eq!(next_rate(&points, 100_000.0, 0.05).is_none(), ends, "{second:?}");
        }
    }
}
