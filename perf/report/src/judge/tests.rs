//! Seeded properties of the rules, over generated facts. `versus/judgement_tests.rs` runs them through the commands.

use load::random::Random;

use super::*;
use crate::compare::stats::{BetterDirection, PAIRS_MIN};

const SEEDS: u64 = 60;

const METRICS: [(&str, BetterDirection); 3] = [
    ("throughput.mb_per_s", BetterDirection::Higher),
    ("produce.response_us.p99", BetterDirection::Lower),
    ("end_to_end_us.p99", BetterDirection::Lower),
];

fn between(random: &mut Random, low: f64, high: f64) -> f64 {
    low + (high - low) * random.below(1_000) as f64 / 1_000.0
}

/// A run's facts, and its measurement of one metric.
#[derive(Clone)]
struct Sample(RunFacts, Measurement);

impl Sample {
    fn quiet(path: &str, typical: f64, random: &mut Random) -> Sample {
        let value = typical * between(random, 0.95, 1.05);
        let points = vec![(0.0, value * 0.1), (0.5, value * 0.6), (0.9, value * between(random, 0.6, 1.0))];
        let distribution = Some(Distribution { quantile: 0.99, points, without_delay_us: None });

        let noise = Noise { wall_s: 10.0, delay_max_us: Some(0.0), ..Noise::default() };
        Sample(
            RunFacts { noise, ..RunFacts::default() },
            Measurement { distribution, ..Measurement::at(path, Some(value), 1.0) },
        )
    }

    fn add_noise(&mut self, random: &mut Random) {
        let noise = &mut self.0.noise;
        match random.below(3) {
            0 => noise.stalled_share += between(random, 0.04, 0.3),
            1 => {
                noise.late_share += between(random, 0.01, 0.3);
                noise.delay_max_us = noise.delay_max_us.map(|us| us + between(random, 1e3, 1e5));
            }
            _ => {}
        }
    }

    fn figure(&self) -> Figure {
        Figure::of(&self.0, &self.1)
    }
}

/// Pairs in which the second value is about `ratio` times the first.
fn pairs(path: &str, ratio: f64, random: &mut Random) -> Vec<[Sample; 2]> {
    let count = PAIRS_MIN + random.below(3) as usize;
    (0..count).map(|_| [1e4, 1e4 * ratio].map(|typical| Sample::quiet(path, typical, random))).collect()
}

fn add_noise(pairs: &mut [[Sample; 2]], random: &mut Random) {
    pairs.iter_mut().flatten().for_each(|sample| sample.add_noise(random));
}

fn compare(pairs: &[[Sample; 2]], better: BetterDirection) -> FigureComparison {
    let figures: Vec<_> = pairs.iter().map(|[first, second]| (first.figure(), second.figure())).collect();
    compare_figures(&figures, better, 0.1)
}

fn cases() -> impl Iterator<Item = (u64, Random, &'static str, BetterDirection)> {
    (0..SEEDS)
        .map(|seed| (seed, Random::new(seed), METRICS[seed as usize % 3].0, METRICS[seed as usize % 3].1))
}

#[test]
fn the_measured_pairs_decide_whatever_noise_the_runs_report() {
    for (seed, mut random, path, better) in cases() {
        let worse = between(&mut random, 3.0, 8.0);
        let mut pairs =
            pairs(path, if better == BetterDirection::Lower { worse } else { worse.recip() }, &mut random);
        add_noise(&mut pairs, &mut random);
        assert_eq!(compare(&pairs, better).finding, Finding::Regression, "seed {seed}");

        pairs.iter_mut().for_each(|pair| pair.reverse());
        assert_eq!(compare(&pairs, better).finding, Finding::Improvement, "seed {seed}");
    }
}

#[test]
fn more_noise_can_only_leave_a_limit_open() {
    let mut opened = 0;
    for (seed, mut random, path, better) in cases() {
        for threshold in [100.0, 8e3, 1.2e4, 1e6] {
            let limit = if better == BetterDirection::Lower {
                Limit::Below(threshold)
            } else {
                Limit::Above(threshold)
            };
            let mut sample = Sample::quiet(path, 1e4, &mut random);
            let mut before = limit.judge(&sample.figure());
            assert_ne!(before, LimitVerdict::Open, "seed {seed}");

            for _ in 0..4 {
                sample.add_noise(&mut random);
                let after = limit.judge(&sample.figure());
                assert!(
                    after == before || (before, after) == (LimitVerdict::Unmet, LimitVerdict::Open),
                    "seed {seed}"
                );
                opened += u64::from(after != before);
                before = after;
            }
        }
    }
    assert!(opened > SEEDS / 2, "{opened}");
}

#[test]
fn figures_that_the_generator_limited_give_no_verdict() {
    for (seed, mut random, path, better) in cases() {
        let ratio = [0.2, 1.0, 5.0][random.below(3) as usize];
        let mut pairs = pairs(path, ratio, &mut random);
        let (side, limited) = (random.below(2) as usize, pairs.len() / 2 + 1);
        for pair in &mut pairs[..limited] {
            pair[side].0.conditions.insert(Reason::GeneratorLimited);
        }

        let found = compare(&pairs, better);
        assert_eq!(
            (found.finding, found.not_comparable),
            (Finding::Undecided, Some(Reason::GeneratorLimited)),
            "seed {seed}"
        );
        let unreachable =
            if better == BetterDirection::Lower { Limit::Below(1.0) } else { Limit::Above(1e9) };
        assert_eq!(unreachable.judge(&pairs[0][side].figure()), LimitVerdict::Open, "seed {seed}");
    }
}

fn run(load: LoadShape, conditions: &[Reason]) -> RunFacts {
    RunFacts {
        load,
        has_end_to_end: true,
        conditions: conditions.iter().copied().collect(),
        ..RunFacts::default()
    }
}

#[test]
fn the_load_chooses_the_deciding_metrics() {
    let faulted = RunFacts { has_timed_faults: true, ..run(LoadShape::FixedRate, &[]) };
    assert_eq!(deciding_metrics(&[vec![faulted]]), ["pause", "degraded_p99"]);

    let fixed = run(LoadShape::FixedRate, &[]);
    let closed = run(LoadShape::ClosedLoop, &[]);
    let latencies = "produce_p99 produce_p50 end_to_end_p99 end_to_end_p50";

    for (second, first, expected) in [
        (fixed.clone(), &fixed, format!("{latencies} throughput")),
        (
            RunFacts { has_end_to_end: false, ..fixed.clone() },
            &fixed,
            "produce_p99 produce_p50 throughput".into(),
        ),
        (run(LoadShape::FixedRate, &[Reason::MissedRate]), &fixed, format!("throughput {latencies}")),
        (closed.clone(), &closed, "throughput".into()),
        (closed.clone(), &fixed, "throughput".into()),
        (run(LoadShape::ClosedLoop, &[Reason::ConsumersBehind]), &closed, "throughput_read".into()),
    ] {
        assert_eq!(deciding_metrics(&[vec![first.clone()], vec![second]]).join(" "), expected);
    }
}

#[test]
fn one_odd_run_does_not_change_the_deciding_metrics() {
    let fixed = run(LoadShape::FixedRate, &[]);
    let odd_runs = [
        run(LoadShape::FixedRate, &[Reason::MissedRate]),
        run(LoadShape::FixedRate, &[Reason::ConsumersBehind]),
        RunFacts { has_end_to_end: false, ..fixed.clone() },
    ];

    for odd in odd_runs {
        for count in 2..8 {
            let mut sides = [vec![fixed.clone(); count], vec![fixed.clone(); count]];
            let usual = deciding_metrics(&sides);

            sides[count % 2][0] = odd.clone();
            assert_eq!(deciding_metrics(&sides), usual, "{odd:?} among {count}");

            sides[count % 2][..=count / 2].fill(odd.clone());
            assert_ne!(deciding_metrics(&sides), usual, "{odd:?} in most of {count}");
        }
    }
}

#[test]
fn a_candidate_that_lacks_a_value_never_passes() {
    let judged = |candidate: f64, last: [Option<f64>; 2]| {
        let sample = |value| Sample(RunFacts::default(), Measurement::at("faults.recovery_s", value, 1.0));
        let mut pairs = vec![[Some(4.0), Some(candidate)].map(sample); PAIRS_MIN];
        pairs.push(last.map(sample));

        let found = compare(&pairs, BetterDirection::Lower);
        (found.finding, found.no_verdict)
    };

    assert_eq!(judged(4.0, [Some(4.0), None]), (Finding::Undecided, Some(Reason::MissingValue)));
    assert_eq!(judged(1.0, [Some(4.0), None]), (Finding::Undecided, Some(Reason::MissingValue)));
    assert_eq!(judged(9.0, [Some(4.0), None]), (Finding::Regression, None));
    assert_eq!(judged(1.0, [None, Some(1.0)]), (Finding::Improvement, None));
}

#[test]
fn throughput_also_decides_a_closed_loop_with_faults() {
    let deciding = |load| deciding_metrics(&[vec![RunFacts { has_timed_faults: true, ..run(load, &[]) }]]);

    assert_eq!(deciding(LoadShape::FixedRate), ["pause", "degraded_p99"]);
    assert_eq!(deciding(LoadShape::ClosedLoop), ["pause", "throughput"]);
}
