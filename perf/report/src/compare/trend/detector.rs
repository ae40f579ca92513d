//! Judges each value of one metric against the baseline of earlier values, by the rule of every comparison.
//!
//! A loss above the threshold never becomes the baseline by itself, however long it lasts. Only the user can accept it.

use serde::Serialize;
use text::exit;

use crate::compare::stats::{self, BASELINE_RUNS_MIN, BetterDirection};
use crate::judge::{Finding, decide};

/// The maximum number of runs in a baseline. Older runs are dropped, because a machine's performance drifts.
pub const BASELINE_RUNS_MAX: usize = 20;

/// The number of runs that complete a baseline. With fewer, the interval is usually too wide to rule out a loss, though
/// it can show one.
pub const BASELINE_RUNS: usize = 10;

/// The state of a run, a series or a whole trend. The most serious comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum TrendStatus {
    /// The run's data check failed.
    DataCheckFailed,
    /// The run violates an SLO.
    SloViolated,
    /// The run shows a loss above the threshold, or has not recovered from one.
    Regression,
    /// The run neither rules out such a loss nor shows one.
    Undecided,
    /// There are too few earlier runs.
    NoBaseline,
    /// The user accepted the run's loss.
    Accepted,
    /// The run rules out a loss above the threshold.
    Pass,
    /// The run shows a gain.
    Improvement,
}

impl TrendStatus {
    /// The finding that a comparison would have in this state, if there is one.
    fn finding(self) -> Option<Finding> {
        match self {
            Self::SloViolated => Some(Finding::SloViolated),
            Self::Regression => Some(Finding::Regression),
            Self::Undecided => Some(Finding::Undecided),
            Self::Pass => Some(Finding::Pass),
            Self::Improvement => Some(Finding::Improvement),
            Self::DataCheckFailed | Self::NoBaseline | Self::Accepted => None,
        }
    }

    /// The exit code of a trend in this state.
    pub fn exit_code(self) -> u8 {
        if self == Self::DataCheckFailed {
            exit::DATA_CHECK
        } else {
            self.finding().map_or(0, Finding::exit_code)
        }
    }

    /// The CSS class and the text of the state's label.
    pub fn badge(self) -> (&'static str, &'static str) {
        match self.finding() {
            Some(finding) => finding.badge(),
            None if self == Self::DataCheckFailed => ("bad", "DATA CHECK FAILED"),
            None if self == Self::Accepted => ("good", "ACCEPTED"),
            None => ("warn", "NO BASELINE YET"),
        }
    }
}

/// One metric of one run.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Reading {
    /// The measured value.
    pub value: f64,
    /// The best value that the run might have had without its measured noise.
    pub best: f64,
    /// Whether the value says something about the broker. That of a partial run does not, for example.
    pub is_usable: bool,
}

/// A value's baseline.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Baseline {
    /// The number of runs.
    pub runs: usize,
    /// Their median.
    pub median: f64,
    /// The lower end of the range in which a further run like them would lie.
    pub low: f64,
    /// The upper end of that range.
    pub high: f64,
    /// The worst value whose loss is within the threshold.
    pub limit: f64,
}

/// The verdict on one metric of one run.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct TrendPoint {
    /// The measured value, or `None` if the run lacks the metric.
    pub value: Option<f64>,
    /// `None` if there are too few earlier runs, or the value is unusable.
    pub baseline: Option<Baseline>,
    /// The verdict.
    pub status: TrendStatus,
}

#[derive(Clone)]
pub(super) struct Detector {
    better: BetterDirection,
    threshold: f64,
    baseline: Vec<f64>,
    /// The latest consecutive improvements.
    improved: Vec<f64>,
    /// The previous value, if it was undecided and beyond the threshold. It was noise if the next one is back within
    /// the threshold. It then joins the baseline, whose spread would otherwise be too narrow.
    doubtful: Option<f64>,
    has_open_regression: bool,
    runs_seen: usize,
}

impl Detector {
    pub(super) fn new(better: BetterDirection, threshold: f64) -> Self {
        Self {
            better,
            threshold,
            baseline: Vec::new(),
            improved: Vec::new(),
            doubtful: None,
            has_open_regression: false,
            runs_seen: 0,
        }
    }

    /// Judges the next run. `is_accepted` says whether the user accepts a loss in it.
    pub(super) fn observe(&mut self, reading: Option<Reading>, is_accepted: bool) -> TrendPoint {
        self.runs_seen += 1;
        let value = reading.map(|reading| reading.value);
        let Some(reading) = reading.filter(|reading| reading.is_usable) else {
            return TrendPoint { value, baseline: None, status: self.status_without_value() };
        };
        let Some(ratio) = stats::against_baseline(&self.baseline, reading.value) else {
            self.baseline.push(reading.value);
            return TrendPoint { value, baseline: None, status: TrendStatus::NoBaseline };
        };

        let baseline = self.describe_baseline();
        let is_within = |value: f64| match self.better {
            BetterDirection::Lower => value <= baseline.limit,
            BetterDirection::Higher => value >= baseline.limit,
        };
        let is_beyond = !is_within(reading.value);

        let status = match decide(&ratio, self.better, self.threshold) {
            Finding::Improvement => TrendStatus::Improvement,
            Finding::Pass => TrendStatus::Pass,
            _ if is_beyond && is_accepted => TrendStatus::Accepted,
            _ if is_beyond && self.has_open_regression => TrendStatus::Regression,
            // A stall may explain the loss of one run, but not of the next one too.
            Finding::Regression if !is_within(reading.best) || self.doubtful.is_some() => {
                TrendStatus::Regression
            }
            _ if !is_beyond && baseline.runs < BASELINE_RUNS => TrendStatus::NoBaseline,
            _ => TrendStatus::Undecided,
        };
        self.update_baseline(reading.value, status, is_beyond);
        TrendPoint { value, baseline: Some(baseline), status }
    }

    /// A metric that is never measured must not keep a gate green for ever.
    fn status_without_value(&self) -> TrendStatus {
        if self.has_open_regression {
            TrendStatus::Regression
        } else if self.runs_seen > BASELINE_RUNS_MIN {
            TrendStatus::Undecided
        } else {
            TrendStatus::NoBaseline
        }
    }

    fn median(&self) -> f64 {
        stats::median(self.baseline.iter().copied()).unwrap_or(0.0)
    }

    fn describe_baseline(&self) -> Baseline {
        let median = self.median();
        let spread = stats::against_baseline(&self.baseline, median);
        let loss = if self.better == BetterDirection::Lower { self.threshold } else { -self.threshold };

        Baseline {
            runs: self.baseline.len(),
            median,
            low: spread.map_or(median, |ratio| median / ratio.high),
            high: spread.map_or(median, |ratio| median / ratio.low),
            limit: median * (1.0 + loss),
        }
    }

    fn update_baseline(&mut self, value: f64, status: TrendStatus, is_beyond: bool) {
        self.has_open_regression = status == TrendStatus::Regression;
        let doubtful = self.doubtful.take();
        if status != TrendStatus::Improvement {
            self.baseline.append(&mut self.improved);
        }

        match status {
            TrendStatus::Regression => {}
            TrendStatus::Undecided if is_beyond => self.doubtful = Some(value),
            TrendStatus::Accepted => self.move_to(vec![value]),
            TrendStatus::Improvement => {
                self.improved.push(value);
                if self.improved.len() == BASELINE_RUNS_MIN {
                    let improved = std::mem::take(&mut self.improved);
                    self.move_to(improved);
                }
            }
            _ => self.baseline.extend(doubtful.into_iter().chain([value])),
        }

        let excess = self.baseline.len().saturating_sub(BASELINE_RUNS_MAX);
        self.baseline.drain(..excess);
    }

    /// Moves the baseline to the level of `values`. It keeps its spread, so the next run is judged as strictly.
    fn move_to(&mut self, values: Vec<f64>) {
        let factor = stats::median(values.iter().copied()).unwrap_or(0.0) / self.median();
        if factor.is_finite() {
            self.baseline.iter_mut().for_each(|value| *value *= factor);
        } else {
            self.baseline.clear();
        }
        self.baseline.extend(values);
    }
}

#[cfg(test)]
mod tests {
    use BetterDirection::{Higher, Lower};
    use load::random::Random;

    use super::*;

    const THRESHOLD: f64 = 0.1;

    fn exact(value: f64) -> Option<Reading> {
        Some(Reading { value, best: value, is_usable: true })
    }

    /// Returns the initial of each value's status, after a steady baseline around 100. `-` is a run without the
    /// metric, and `!` marks an accepted run.
    fn statuses(better: BetterDirection, values: &str) -> String {
        let mut detector = Detector::new(better, THRESHOLD);
        for value in [100.0, 101.0, 99.0].into_iter().cycle().take(12) {
            detector.observe(exact(value), false);
        }

        let initial = |word: &str| {
            let reading = word.trim_end_matches('!').parse().ok().and_then(exact);
            detector.observe(reading, word.ends_with('!')).status.badge().1[..1].to_string()
        };
        values.split(' ').map(initial).collect()
    }

    #[test]
    fn a_regression_stays_open_until_it_is_fixed() {
        assert_eq!(statuses(Lower, &("3100 ".repeat(30) + "- 101")), "R".repeat(31) + "P");
        assert_eq!(statuses(Higher, "80 80 80 80 0 100"), "RRRRRP");
    }

    #[test]
    fn an_accepted_loss_is_the_baseline_of_the_next_run() {
        assert_eq!(statuses(Lower, "150! 151 180 149"), "APRP");
        assert_eq!(statuses(Lower, "150 150! 151"), "RAP");
    }

    #[test]
    fn a_lasting_gain_becomes_the_baseline_but_a_lucky_run_does_not() {
        assert_eq!(statuses(Lower, "50 50 50 50 100"), "IIIPR");
        assert_eq!(statuses(Lower, "50 100 100"), "IPP");
    }

    #[test]
    fn a_loss_near_the_threshold_or_a_missing_value_is_undecided() {
        assert_eq!(statuses(Lower, "104 109 - 100"), "PUUP");
    }

    #[test]
    fn a_young_baseline_fails_only_for_a_loss_above_the_threshold() {
        let codes = |values: [f64; 4]| {
            let mut detector = Detector::new(Lower, THRESHOLD);
            values.map(|value| detector.observe(exact(value), false).status.exit_code())
        };

        assert_eq!(codes([100.0, 105.0, 95.0, 102.0]), [0; 4]);
        assert_eq!(codes([100.0, 105.0, 95.0, 130.0]), [0, 0, 0, exit::INVALID]);
        assert_eq!(codes([100.0, 105.0, 95.0, 300.0]), [0, 0, 0, exit::REGRESSION]);
    }

    #[test]
    fn a_stall_that_explains_the_loss_leaves_one_run_undecided() {
        let mut detector = Detector::new(Lower, THRESHOLD);
        for _ in 0..BASELINE_RUNS {
            detector.observe(exact(100.0), false);
        }

        for (best, expected) in [(90.0, TrendStatus::Undecided), (500.0, TrendStatus::Regression)] {
            let stalled = Reading { value: 900.0, best, is_usable: true };
            let mut detector = detector.clone();

            assert_eq!(detector.observe(Some(stalled), false).status, expected);
            assert_eq!(detector.observe(Some(stalled), false).status, TrendStatus::Regression);
        }
    }

    /// Student's t with three degrees of freedom.
    fn heavy_tailed(random: &mut Random) -> f64 {
        let squares: f64 = (0..3).map(|_| random.normal().powi(2)).sum();
        random.normal() / (squares / 3.0).sqrt()
    }

    #[test]
    fn simulated_histories_stay_within_the_error_rates() {
        /// Gives the logarithm of a run's noise from the run's index.
        type Model = fn(&mut Random, u64) -> f64;
        const TRIALS: u64 = 1_500;

        let models: [(&str, Model); 6] = [
            ("quiet", |random, _| 0.02 * random.normal()),
            ("noisy", |random, _| 0.05 * random.normal()),
            ("noise as large as the threshold", |random, _| 0.1 * random.normal()),
            ("heavy tails", |random, _| 0.02 * heavy_tailed(random)),
            ("drift", |random, run| 0.02 * random.normal() + 0.002 * run as f64),
            ("a stalled run", |random, run| 0.02 * random.normal() + if run == 2 { 3.0 } else { 0.0 }),
        ];
        for (name, noise) in models {
            let mut false_regressions = 0;
            let mut false_passes = 0;

            for seed in 0..TRIALS {
                let mut random = Random::new(seed);
                let (better, loss) = if seed % 2 == 0 { (Lower, 3.0) } else { (Higher, -3.0) };
                let mut value = |run| (f64::signum(loss) * noise(&mut random, run)).exp();

                let mut detector = Detector::new(better, THRESHOLD);
                let earlier_runs = 3 + seed / 2 % 25;
                for run in 0..earlier_runs {
                    detector.observe(exact(value(run)), false);
                }

                let latest = value(earlier_runs);
                let status = |factor: f64| detector.clone().observe(exact(latest * factor), false).status;
                false_regressions += u64::from(status(1.0) == TrendStatus::Regression);
                false_passes += u64::from(status(1.0 + loss * THRESHOLD) >= TrendStatus::Pass);
            }

            println!(
                "{name}: {false_regressions} false regressions and {false_passes} false passes in {TRIALS}"
            );
            assert!(false_regressions * 50 < TRIALS && false_passes * 100 < TRIALS, "{name}");
        }
    }
}
