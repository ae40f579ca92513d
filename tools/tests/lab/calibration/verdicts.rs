//! Tests that the benchmark's SLO verdicts, exit codes and sustainable rates match the scripted brokers' behaviour.

use std::time::Duration;

use rustix::process::{Signal, kill_process};
use text::exit;

use super::run::{bench, closed_loop};
use super::state::ClusterState;

const DELAY: Duration = Duration::from_millis(40);

/// The cluster's capacity in records per second. With `DELAY` per request, each broker accepts 25 batches per second.
const CAPACITY: f64 = 300.0;

fn delay_all(cluster: &mut ClusterState) {
    cluster.brokers.iter_mut().for_each(|broker| broker.delay = DELAY);
}

#[test]
fn a_latency_slo_fails_below_the_brokers_delay_and_passes_above_it() {
    for (limit, code) in [("39ms", exit::SLO), ("10m", 0)] {
        let run = closed_loop(
            &format!("--warmup 0s --duration 1s --slo produce.response_us.min<{limit}"),
            delay_all,
        );
        assert_eq!((run.exit_code, run.get("slo.0.held").as_bool()), (code, Some(code == 0)));
    }
}

#[test]
fn acknowledged_records_that_a_broker_drops_are_counted_exactly() {
    let run = bench("--rate 300 --warmup 0s --duration 500ms", |cluster| {
        cluster.brokers[1].loses_records = (10..20).contains(&cluster.brokers[1].records);
    });
    assert_eq!(run.exit_code, exit::DATA_CHECK);
    assert_eq!(run.get("check.lost"), run.brokers[1].lost);
}

#[test]
fn a_throttled_cluster_is_not_blamed_on_the_generator() {
    let flags = "--rate 600 --warmup 2s --duration 1s --slo produce.response_us.p50<100ms";
    let run = bench(flags, |cluster| {
        for (broker, throttle_ms) in cluster.brokers.iter_mut().zip([90, 100, 110]) {
            // Throttle only each broker's first 36 batches, which last beyond the end of the measurement. The queued
            // records then drain quickly.
            broker.throttle = Duration::from_millis(if broker.records <= 144 { throttle_ms } else { 0 });
        }
    });
    run.assert_delivered(1800);
    let reasons = run.get("validity.reasons").to_string();
    assert!(reasons.contains("the rest was still queued or in flight") && !reasons.contains("generator"));
    assert_eq!(run.exit_code, exit::SLO);
}

#[test]
fn a_paused_generator_is_not_blamed_on_the_brokers() {
    let run = bench("--rate 300 --warmup 0s --duration 1s --slo produce.response_us.max<100ms", |cluster| {
        if let Some(generator) = cluster.generator.take_if(|_| cluster.brokers[0].records >= 10) {
            kill_process(generator, Signal::STOP).expect("the generator runs");
            std::thread::spawn(move || {
                std::thread::sleep(Duration::from_secs(1));
                kill_process(generator, Signal::CONT)
            });
        }
    });
    run.assert_delivered(300);
    assert!(!run.get("validity.reasons").to_string().contains("the rest was still queued or in flight"));
    assert_eq!(run.exit_code, exit::INVALID);
}

/// Flags for a load that arrives in bursts. At 15 records/s, this seed puts the only burst early in the measurement,
/// so that no record is in flight when the measurement starts or ends.
const BURSTS: &str = "curve --batch-records 30 --seed 17 --warmup 0s --duration 2s";

#[test]
fn a_rate_is_sustainable_only_within_the_brokers_capacity() {
    let run = bench(&format!("{BURSTS} --rates 15,450 --repeats 1"), delay_all);
    assert_eq!([run.get("points.0.held"), run.get("points.1.held")], [true, false]);
    assert!(run.number("points.1.achieved_records_per_s") <= CAPACITY);
}

#[test]
fn a_rate_that_violates_an_slo_is_not_sustainable() {
    let run = bench(&format!("{BURSTS} --rates 15 --slo end_to_end_us.max<39ms"), delay_all);
    assert_eq!([run.get("points.0.slo.0.held"), run.get("points.0.held")], [false; 2]);
}

#[test]
fn a_search_rejects_a_rate_that_consumers_cannot_read() {
    let run = bench("search --slo p50<10m --steps 1 --warmup 0s --duration 2s --linger 100ms", |cluster| {
        delay_all(cluster);
        // The search starts at half of `CAPACITY`, but this delay limits consumers to a quarter of `CAPACITY`.
        cluster.brokers.iter_mut().for_each(|broker| broker.fetch_delay = Some(4 * DELAY));
    });
    // The measurement may also count the 60 records that were in flight at its start.
    assert!(run.number("max_records_per_s") <= CAPACITY * 1.1);
    assert_eq!(run.get("points.0.consumers.kept_up"), false);
    assert_eq!(run.number("found.records_per_s"), 0.0);
    assert_ne!(run.exit_code, 0);
}
