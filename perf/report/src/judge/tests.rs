//! Seeded properties of the rules, over generated facts. `versus/judgement_tests.rs` runs them through the commands.

use load::random::Random;

use super::*;
use crate::compare::stats::{BetterDirection, Finding, PAIRS_MIN};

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
    compare_figures(&figures, better, 0.02)
}

fn passes(comparison: &FigureComparison) -> bool {
    matches!(comparison.finding(), Finding::Faster | Finding::NoChange)
}

fn cases() -> impl Iterator<Item = (u64, Random, &'static str, BetterDirection)> {
    (0..SEEDS)
        .map(|seed| (seed, Random::new(seed), METRICS[seed as usize % 3].0, METRICS[seed as usize % 3].1))
}

#[test]
fn swapping_the_sides_reverses_the_verdict() {
    let mut seen = Vec::new();
    for (seed, mut random, path, better) in cases() {
        let ratio = [0.2, 0.8, 1.0, 1.3, 5.0][random.below(5) as usize];
        let mut pairs = pairs(path, ratio, &mut random);
        add_noise(&mut pairs, &mut random);
        let forward = compare(&pairs, better);
        pairs.iter_mut().for_each(|pair| pair.reverse());
        let backward = compare(&pairs, better);

        let reversed = match forward.measured {
            Finding::Faster => Finding::Slower,
            Finding::Slower => Finding::Faster,
            other => other,
        };
        assert_eq!(
            (backward.measured, backward.no_verdict, backward.no_factor),
            (reversed, forward.no_verdict, forward.no_factor),
            "seed {seed}"
        );
        assert!(
            (forward.at_least.unwrap_or(1.0) / backward.at_least.unwrap_or(1.0) - 1.0).abs() < 1e-9,
            "seed {seed}"
        );
        seen.push((forward.finding(), forward.no_verdict));
    }

    for outcome in
        [(Finding::Faster, None), (Finding::Slower, None), (Finding::TooFewPairs, Some(Reason::Noise))]
    {
        assert!(seen.contains(&outcome), "{outcome:?} never occurred");
    }
}

#[test]
fn a_clearly_worse_candidate_never_passes_however_much_noise_is_added() {
    for (seed, mut random, path, better) in cases() {
        let worse = between(&mut random, 1.3, 8.0);
        let mut pairs =
            pairs(path, if better == BetterDirection::Lower { worse } else { worse.recip() }, &mut random);
        assert_eq!(compare(&pairs, better).finding(), Finding::Slower, "seed {seed}");

        let mut at_least = f64::INFINITY;
        for _ in 0..2 {
            add_noise(&mut pairs, &mut random);
            let found = compare(&pairs, better);
            assert!(!passes(&found), "seed {seed}");
            assert!(found.at_least.unwrap_or(1.0) <= at_least, "seed {seed}");
            at_least = found.at_least.unwrap_or(at_least);
        }
    }
}

#[test]
fn noise_that_worsens_the_baseline_does_not_let_a_worse_candidate_pass() {
    for (seed, mut random, path, better) in cases() {
        let is_latency = better == BetterDirection::Lower;
        let mut pairs = pairs(path, if is_latency { 3.0 } else { 1.0 / 3.0 }, &mut random);

        // The baseline measures about as bad as the candidate, or far worse.
        let slowdown = [3.0, 9.0][random.below(2) as usize];
        for [Sample(facts, measurement), _] in &mut pairs {
            let value = measurement.value.unwrap();
            if is_latency {
                measurement.value = Some(value * slowdown);
                (facts.noise.late_share, facts.noise.delay_max_us) = (0.2, Some(value * (slowdown - 1.0)));
            } else {
                (measurement.value, facts.noise.stalled_share) =
                    (Some(value / slowdown), 1.0 - 1.0 / slowdown);
            }
        }
        assert!(!passes(&compare(&pairs, better)), "seed {seed}");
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
        let (side, limited) = (random.below(2) as usize, pairs.len().div_ceil(2));
        for pair in &mut pairs[..limited] {
            pair[side].0.conditions.insert(Reason::GeneratorLimited);
        }

        let found = compare(&pairs, better);
        assert_eq!(
            (found.finding(), found.no_factor),
            (Finding::TooFewPairs, Some(Reason::GeneratorLimited)),
            "seed {seed}"
        );
        let unreachable =
            if better == BetterDirection::Lower { Limit::Below(1.0) } else { Limit::Above(1e9) };
        assert_eq!(unreachable.judge(&pairs[0][side].figure()), LimitVerdict::Open, "seed {seed}");
    }
}

#[test]
fn noisy_runs_give_the_factor_that_their_bounds_guarantee() {
    let mut random = Random::new(1);
    let mut pairs = pairs("produce.response_us.p99", 0.2, &mut random);
    for [baseline, _] in &mut pairs {
        baseline.0.noise.stalled_share = 0.1;
    }

    // Without its slowest tenth, the baseline's p99 is still its median: 0.6 of the measured value.
    let found = compare(&pairs, BetterDirection::Lower);
    assert_eq!((found.finding(), found.no_factor), (Finding::Faster, None));
    assert!((found.at_least.unwrap() * found.ratio.median_ratio - 0.6).abs() < 1e-9, "{found:?}");
}

#[test]
fn the_load_chooses_the_deciding_metrics() {
    let run = |load, conditions: &[Reason]| RunFacts {
        load,
        has_end_to_end: true,
        conditions: conditions.iter().copied().collect(),
        ..RunFacts::default()
    };
    let (fixed, closed) = (run(LoadShape::FixedRate, &[]), run(LoadShape::ClosedLoop, &[]));

    for (second, first, expected) in [
        (fixed.clone(), &fixed, &["produce_p99", "end_to_end_p99"][..]),
        (RunFacts { has_end_to_end: false, ..fixed.clone() }, &fixed, &["produce_p99"]),
        (
            run(LoadShape::FixedRate, &[Reason::MissedRate]),
            &fixed,
            &["throughput", "produce_p99", "end_to_end_p99"],
        ),
        (closed.clone(), &closed, &["throughput"]),
        (closed.clone(), &fixed, &["throughput"]),
        (run(LoadShape::ClosedLoop, &[Reason::ConsumersBehind]), &closed, &["throughput_read"]),
    ] {
        assert_eq!(deciding_metrics(&[first.clone(), second]), expected);
    }
}
