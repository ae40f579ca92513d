//! Measures the rule's error rates and power in seeded simulations of live comparisons and trends.

use std::convert::Infallible;

use load::random::Random;

use super::rule::{Finding, PAIRS_LIMIT_DEFAULT, adds_pair, decide};
use crate::compare::stats::{self, BetterDirection};
use crate::compare::threshold::{DEFAULT, TAIL_DEFAULT};

const TRIALS: u64 = 1_000;

/// A stalled run is this many times worse.
const STALL: f64 = 150.0;

/// How a machine distorts the runs of one metric.
#[derive(Debug, Clone, Copy, Default)]
struct Machine {
    /// The standard deviation of a run's logarithm, as a multiple of the threshold's.
    spread: f64,
    /// Whether one run in six is worse by an exponential amount, whose mean is six times `spread`.
    heavy_tail: bool,
    /// The change from each run to the next, in the unit of `spread`. A random walk of that size adds to it.
    drift: f64,
    /// The side that has a stall in one of its first five runs.
    stalled_side: Option<usize>,
}

/// A deciding metric.
#[derive(Debug, Clone, Copy)]
struct Metric {
    better: BetterDirection,
    threshold: f64,
}

const MEDIAN: Metric = Metric { better: BetterDirection::Lower, threshold: DEFAULT };
const TAIL: Metric = Metric { better: BetterDirection::Lower, threshold: TAIL_DEFAULT };
const THROUGHPUT: Metric = Metric { better: BetterDirection::Higher, threshold: DEFAULT };

/// What decides at a fixed rate. The simulated metrics are independent, which is the worst case for false alarms.
const FIXED_RATE: [Metric; 5] = [TAIL, MEDIAN, TAIL, MEDIAN, THROUGHPUT];

/// The runs of one metric in one trial.
struct Series {
    metric: Metric,
    machine: Machine,
    level: f64,
}

impl Series {
    /// Measures a run whose true loss is this fraction of the baseline.
    fn next(&mut self, loss: f64, is_stalled: bool, random: &mut Random) -> f64 {
        let Machine { spread, heavy_tail, drift, .. } = self.machine;
        let unit = self.metric.threshold.ln_1p();
        self.level += drift * unit * (1.0 + random.normal());

        let mut worse = self.level + spread * unit * random.normal();
        if heavy_tail && random.below(6) == 0 {
            worse -= 6.0 * spread * unit * ((1 + random.below(1_000)) as f64 / 1_000.0).ln();
        }
        if is_stalled {
            worse += STALL.ln();
        }

        match self.metric.better {
            BetterDirection::Lower => (1.0 + loss) * worse.exp(),
            BetterDirection::Higher => (1.0 - loss) / worse.exp(),
        }
    }
}

/// Runs pairs in the order A B B A until the live rule stops.
fn live(metrics: &[Metric], machine: Machine, loss: f64, random: &mut Random) -> Finding {
    let mut all: Vec<(Series, Vec<(f64, f64)>)> =
        metrics.iter().map(|&metric| (Series { metric, machine, level: 0.0 }, Vec::new())).collect();
    let stalled_pair = random.below(5) as usize;
    let finding = |all: &[(Series, Vec<(f64, f64)>)]| {
        Finding::worst(all.iter().map(|(Series { metric, .. }, pairs)| {
            decide(&stats::pairs(pairs), metric.better, metric.threshold)
        }))
    };

    let mut done = 0;
    while adds_pair(done, *PAIRS_LIMIT_DEFAULT.end(), || {
        Ok::<_, Infallible>(finding(&all) == Finding::Undecided)
    }) == Ok(true)
    {
        for (series, pairs) in &mut all {
            let mut values = [0.0; 2];
            for side in [done % 2, 1 - done % 2] {
                let is_stalled = done == stalled_pair && machine.stalled_side == Some(side);
                values[side] = series.next([0.0, loss][side], is_stalled, random);
            }
            pairs.push(values.into());
        }
        done += 1;
    }
    finding(&all)
}

/// Judges one run against a baseline of 3 to 20 runs.
fn trend(metrics: &[Metric], machine: Machine, loss: f64, random: &mut Random) -> Finding {
    let runs = stats::BASELINE_RUNS_MIN + random.below(18) as usize;

    Finding::worst(metrics.iter().map(|&metric| {
        let mut series = Series { metric, machine, level: 0.0 };
        let baseline: Vec<f64> = (0..runs)
            .map(|run| series.next(0.0, run == 1 && machine.stalled_side == Some(0), random))
            .collect();

        let ratio = stats::against_baseline(&baseline, series.next(loss, false, random)).unwrap();
        decide(&ratio, metric.better, metric.threshold)
    }))
}

/// The share of the trials whose finding `counts`.
fn share(trials: u64, mut trial: impl FnMut(&mut Random) -> Finding, counts: fn(Finding) -> bool) -> f64 {
    let mut random = Random::new(1);
    (0..trials).filter(|_| counts(trial(&mut random))).count() as f64 / trials as f64
}

fn is_regression(finding: Finding) -> bool {
    finding == Finding::Regression
}

/// Each kind of distortion alone, and all of them together.
fn machines(spread: f64) -> [Machine; 6] {
    let plain = Machine { spread, ..Machine::default() };
    [
        plain,
        Machine { heavy_tail: true, ..plain },
        Machine { drift: 0.2, ..plain },
        Machine { stalled_side: Some(0), ..plain },
        Machine { stalled_side: Some(1), ..plain },
        Machine { spread, heavy_tail: true, drift: 0.2, stalled_side: Some(0) },
    ]
}

#[test]
fn a_loss_of_three_times_the_threshold_passes_in_under_1_percent() {
    for machine in [0.5, 2.0].into_iter().flat_map(machines) {
        for metric in [MEDIAN, TAIL, THROUGHPUT] {
            let trial = |random: &mut Random| live(&[metric], machine, 3.0 * metric.threshold, random);

            let passed = share(TRIALS, trial, Finding::passes);
            assert!(passed < 0.01, "{passed}: {metric:?} on {machine:?}");
        }
    }
}

#[test]
fn identical_sides_are_a_regression_in_under_2_percent() {
    for machine in [0.5, 2.0].into_iter().flat_map(machines) {
        let alarms = share(TRIALS, |random| live(&FIXED_RATE, machine, 0.0, random), is_regression);

        assert!(alarms < 0.02, "{alarms}: {machine:?}");
    }
}

#[test]
fn identical_sides_usually_pass_if_runs_vary_by_a_third_of_the_threshold() {
    for machine in machines(0.33) {
        let passed = share(TRIALS / 5, |random| live(&FIXED_RATE, machine, 0.0, random), Finding::passes);

        assert!(passed > 0.9, "{passed}: {machine:?}");
    }
}

#[test]
fn a_real_loss_is_a_regression_despite_a_stall_on_either_side() {
    for (loss, spread, expected) in [(5.0, 1.0, 1.0), (0.3, 0.5, 0.99)] {
        for machine in machines(spread) {
            let found = share(TRIALS / 5, |random| live(&[MEDIAN], machine, loss, random), is_regression);

            assert!(found >= expected, "{found}: a loss of {loss} on {machine:?}");
        }
    }
}

#[test]
fn a_trend_keeps_the_error_rates_unless_its_only_new_run_is_an_outlier() {
    let plain = |spread| Machine { spread, ..Machine::default() };
    let stalled = |spread| Machine { stalled_side: Some(0), ..plain(spread) };

    for machine in [plain(0.2), plain(1.0), plain(3.0), stalled(0.2), stalled(3.0)] {
        let passed =
            share(TRIALS, |random| trend(&[MEDIAN], machine, 3.0 * DEFAULT, random), Finding::passes);
        let alarms = share(TRIALS, |random| trend(&[MEDIAN, TAIL], machine, 0.0, random), is_regression);

        assert!(passed < 0.01 && alarms < 0.02, "{passed}, {alarms}: {machine:?}");
    }
}
