//! Combines the repeated trials of one rate, and derives the capacity range from them.

use std::collections::BTreeSet;
use std::{iter, mem};

use serde::{Deserialize, Serialize};

use super::point::{CurvePoint, LimitingFactor, RateStatus, rate_text};

impl CurvePoint {
    /// All trials of this rate, starting with the one that represents it.
    pub fn trials(&self) -> impl Iterator<Item = &CurvePoint> {
        iter::once(self).chain(&self.repeats)
    }

    /// The distinct monitoring notes of all trials.
    pub(super) fn monitoring_gaps(&self) -> BTreeSet<String> {
        self.trials().flat_map(|trial| trial.monitoring_notes.iter().cloned()).collect()
    }

    /// The number of trials with this status.
    pub fn trials_with(&self, status: RateStatus) -> usize {
        self.trials().filter(|trial| trial.status() == status).count()
    }

    /// Adds a trial. The rate passes if more trials passed than failed, and a trial with the resulting status
    /// represents it. A failed data check is never outvoted.
    pub fn add_trial(&mut self, trial: CurvePoint) {
        self.repeats.push(trial);
        let passes = self.trials_with(RateStatus::Passed) > self.trials_with(RateStatus::Failed);
        let status = if passes { RateStatus::Passed } else { RateStatus::Failed };
        let rank =
            |trial: &CurvePoint| (trial.stopped_by == Some(LimitingFactor::Data), trial.status() == status);
        let mut repeats = mem::take(&mut self.repeats);
        for other in &mut repeats {
            if rank(other) > rank(self) {
                mem::swap(self, other);
            }
        }
        self.repeats = repeats;
    }

    /// Such as `2 of 3 trials passed`; `None` for a single trial.
    pub fn tally(&self) -> Option<String> {
        let trials = self.trials().count();
        let inconclusive = match self.trials_with(RateStatus::NotAssessed) {
            0 => String::new(),
            count => format!(", {count} not assessed"),
        };
        (trials > 1).then(|| {
            format!("{} of {trials} trials passed{inconclusive}", self.trials_with(RateStatus::Passed))
        })
    }

    /// The lowest and highest `value` over the trials; `None` unless at least two trials have it.
    pub fn spread(&self, value: impl Fn(&CurvePoint) -> Option<f64>) -> Option<(f64, f64)> {
        let mut values: Vec<f64> = self.trials().filter_map(value).collect();
        values.sort_by(f64::total_cmp);
        let [low, .., high] = values[..] else { return None };
        Some((low, high))
    }
}

/// The rates between which a system's capacity lies, in records per second. Trials that disagree widen the range.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct CapacityRange {
    /// The highest rate that passed and never failed, or else the lowest rate that passed; 0 if none did.
    pub low: f64,
    /// The lowest failed rate above every trial that passed.
    pub high: Option<f64>,
}

impl CapacityRange {
    pub(super) fn of(points: &[CurvePoint]) -> Self {
        let rates = |select: fn(&CurvePoint) -> bool| {
            points.iter().filter(move |point| select(point)).map(|point| point.records_per_s)
        };
        let passed_once = rates(|point| point.trials_with(RateStatus::Passed) > 0).fold(0.0, f64::max);
        let failed = rates(|point| point.status() == RateStatus::Failed);
        let lowest_passed = rates(|point| point.held).reduce(f64::min).unwrap_or(0.0);
        Self {
            low: rates(|point| point.held && point.trials_with(RateStatus::Failed) == 0)
                .fold(lowest_passed, f64::max),
            high: failed.filter(|rate| *rate > passed_once).reduce(f64::min),
        }
    }

    /// Such as `500 to 550` or `at least 500`.
    pub fn text(self) -> String {
        match (self.low > 0.0, self.high.map(rate_text)) {
            (true, Some(high)) => format!("{} to {high}", rate_text(self.low)),
            (true, None) => format!("at least {}", rate_text(self.low)),
            (false, Some(high)) => format!("below {high}"),
            (false, None) => "undetermined".to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use LimitingFactor::{Data, Host, Latency};

    fn point(records_per_s: f64, trials: &[Option<LimitingFactor>]) -> CurvePoint {
        let trial = |stopped_by: Option<_>| CurvePoint {
            records_per_s,
            held: stopped_by.is_none(),
            stopped_by,
            ..CurvePoint::default()
        };
        let mut point = trial(trials[0]);
        trials[1..].iter().for_each(|stopped_by| point.add_trial(trial(*stopped_by)));
        point
    }

    #[test]
    fn the_majority_of_assessed_trials_decides_unless_a_data_check_failed() {
        for (trials, expected) in [
            ([Some(Latency), None, None], None),
            ([None, Some(Latency), Some(Host)], Some(Latency)),
            ([Some(Host), Some(Host), None], None),
            ([None, Some(Data), None], Some(Data)),
        ] {
            let point = point(1.0, &trials);
            assert_eq!((point.stopped_by, point.trials().count()), (expected, 3), "{trials:?}");
        }
    }

    #[test]
    fn trials_that_disagree_widen_the_range() {
        let failed = Some(Latency);
        let points = [
            point(100.0, &[None]),
            point(200.0, &[None, failed, None]),
            point(300.0, &[failed, None, failed]),
            point(400.0, &[failed]),
        ];
        let found = [&points[..], &points[..3], &points[1..]].map(|points| CapacityRange::of(points).text());
        assert_eq!(found, ["100 to 400", "at least 100", "200 to 400"]);
    }
}
