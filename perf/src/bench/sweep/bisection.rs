//! Chooses the next rate of a search, and the rates to repeat.

use report::curve::{CurvePoint, LimitingFactor, RateStatus, bracket, is_futile};

/// The next run of a sweep.
#[derive(Debug, PartialEq)]
pub(super) enum Trial {
    /// The first trial of this rate.
    New(f64),
    /// Another trial of the point with this index.
    Repeat(usize),
}

/// Chooses the next run. Once there is no `new_rate` to try, the two rates that decide the result alternate until
/// each has had `trials` runs. If that overturns a verdict, other rates decide and a search resumes.
pub(super) fn next_trial(points: &[CurvePoint], new_rate: Option<f64>, trials: usize) -> Option<Trial> {
    let (best, next) = bracket(points);
    let is_open = |point: &&CurvePoint| {
        point.trials().count() < trials
            && !matches!(point.stopped_by, Some(LimitingFactor::Data | LimitingFactor::Samples))
            && !is_futile(points)
    };
    let is_tied = |point: &&CurvePoint| {
        point.status() == RateStatus::Failed
            && point.trials_with(RateStatus::Passed) == point.trials_with(RateStatus::Failed)
    };
    // A wrong failure of the first rate would waste a whole bisection below it, so it is confirmed at once.
    if matches!(points, [first] if first.status() == RateStatus::Failed && first.repeats.is_empty() && is_open(&first))
    {
        return Some(Trial::Repeat(0));
    }
    let repeated = match (points.iter().filter(is_open).find(is_tied), new_rate) {
        (Some(tied), _) => tied,
        (None, Some(rate)) => return Some(Trial::New(rate)),
        (None, None) => {
            next.into_iter().chain(best).filter(is_open).min_by_key(|point| point.repeats.len())?
        }
    };
    points.iter().position(|point| std::ptr::eq(point, repeated)).map(Trial::Repeat)
}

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
    fn no_single_wrong_trial_decides_a_search() {
        for wrong in 0..12 {
            let mut points: Vec<CurvePoint> = Vec::new();
            for run in 0.. {
                let measure = |rate: f64| point(rate, ((rate > 700.0) != (run == wrong)).then_some(Latency));
                match next_trial(&points, next_rate(&points, 1_000.0, 0.05), 3) {
                    Some(Trial::New(rate)) => points.push(measure(rate)),
                    Some(Trial::Repeat(index)) => {
                        let trial = measure(points[index].records_per_s);
                        points[index].add_trial(trial);
                    }
                    None => break,
                }
            }
            let (Some(best), Some(next)) = bracket(&points) else { panic!("{points:?}") };
            assert!((665.0..=700.0).contains(&best.records_per_s), "{wrong}: {points:?}");
            assert_eq!([best.trials().count(), next.trials().count()], [3, 3]);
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
