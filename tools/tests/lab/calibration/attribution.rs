//! Tests that the benchmark report's record counts match the brokers' own counts, and that each delay is attributed
//! to the broker that caused it.

use std::time::Duration;

use super::run::{Run, bench};
use super::state::{ClusterState, Health};

/// Flags that schedule one record per partition every 10 ms. The measurement lasts longer than any fault, because the
/// report does not mark events after the measurement ends.
const STEADY: &str = "--rate 300 --warmup 0s --duration 4s";
const SCHEDULED: u64 = 1200;

const VICTIM: usize = 2;

/// The stage of an injected fault. The fault starts at the affected broker's 20th record, and ends when both other
/// brokers have accepted 100 records. It never ends if the load generator stops writing to those brokers.
#[derive(PartialEq)]
enum Fault {
    Pending,
    Active,
    Over,
}

/// The minimum duration of a fault. This is the scheduled time for 80 records per partition, minus one batch and the
/// time shift between the partitions' schedules.
const FAULT_MS_MIN: f64 = 750.0;

fn fault(cluster: &ClusterState) -> Fault {
    match cluster.records() {
        [_, _, victim] if victim < 20 => Fault::Pending,
        [first, second, _] if first.min(second) >= 100 => Fault::Over,
        _ => Fault::Active,
    }
}

fn assert_failover(run: &Run) {
    run.assert_delivered(SCHEDULED);
    assert_eq!([run.get("failover.partitions"), run.get("failover.lost")], [1, 0]);
    run.assert_at_least("failover.pause_ms", FAULT_MS_MIN);
    // Convert to microseconds with a factor of 999 instead of 1000, because histograms keep only three significant
    // digits.
    run.assert_at_least("per_broker.2.produce.response_us.max", run.number("failover.pause_ms") * 999.0);
    assert!(run.number("per_broker.2.throughput.records") < run.brokers[VICTIM].records as f64);
    let changes = run.events("leader_change");
    assert_eq!(changes.len(), 1);
    let seconds = |key: &str| changes[0][key].as_f64().expect(key);
    assert!(seconds("start_s") + seconds("length_s") >= FAULT_MS_MIN / 1e3);
}

#[test]
fn each_broker_is_reported_with_its_own_count_and_delay() {
    const DELAYS_MS: [u64; 3] = [10, 0, 60];
    let run = bench("--rate 150 --warmup 0s --duration 1s --threads 2", |cluster| {
        for (broker, delay_ms) in cluster.brokers.iter_mut().zip(DELAYS_MS) {
            broker.delay = Duration::from_millis(delay_ms);
        }
    });
    run.assert_delivered(150);
    assert_eq!(run.get("end_to_end_us.count"), 150);
    for (id, delay_ms) in DELAYS_MS.into_iter().enumerate() {
        assert_eq!(run.get(&format!("per_broker.{id}.id")), id);
        assert_eq!(
            run.get(&format!("per_broker.{id}.produce.response_us.count")),
            run.brokers[id].records - 1
        );
        run.assert_at_least(&format!("per_broker.{id}.produce.service_us.min"), delay_ms as f64 * 999.0);
        run.assert_at_least(&format!("per_broker.{id}.produce.response_us.min"), delay_ms as f64 * 999.0);
    }
    assert!(run.get("failover").is_null() && run.events("leader_change").is_empty());
}

#[test]
fn a_stalled_broker_does_not_stop_the_others_and_all_its_delayed_records_count() {
    for requests in ["", "--request-size 1MiB --linger 5ms"] {
        let run = bench(&format!("{STEADY} {requests}"), |cluster| {
            cluster.brokers[VICTIM].health =
                if fault(cluster) == Fault::Active { Health::Stalled } else { Health::Up };
        });
        run.assert_delivered(SCHEDULED);
        assert!(run.get("failover").is_null());
        run.assert_at_least("per_broker.2.produce.response_us.max", FAULT_MS_MIN * 1e3);
        // The stall must show in p90, because a tenth of the stalled broker's records are scheduled in its first 400
        // ms. Their delay must count even though only five requests can be in flight.
        run.assert_at_least("per_broker.2.produce.response_us.p90", (FAULT_MS_MIN - 400.0) * 1e3);
        assert_eq!(
            [run.get("slowest_partitions.0.partition"), run.get("slowest_partitions.0.broker")],
            [VICTIM; 2]
        );
    }
}

#[test]
fn a_leader_election_is_marked_in_the_report_and_counts_as_a_pause() {
    assert_failover(&bench(STEADY, |cluster| match fault(cluster) {
        Fault::Pending => {}
        Fault::Active => cluster.leaders[VICTIM] = None,
        Fault::Over => cluster.leaders[VICTIM] = Some(0),
    }));
}

/// Fails the broker `VICTIM` after it has appended a batch. It remains the leader until the fault ends, when broker 0
/// takes over.
fn fail_over(cluster: &mut ClusterState, health: Health) {
    if fault(cluster) != Fault::Pending {
        cluster.brokers[VICTIM].health = health;
    }
    if fault(cluster) == Fault::Over {
        cluster.leaders[VICTIM] = Some(0);
    }
}

#[test]
fn a_batch_that_a_dead_leader_did_not_acknowledge_is_resent_and_counted_once() {
    let run = bench(STEADY, |cluster| fail_over(cluster, Health::Dead));
    assert_failover(&run);
    // There may be several duplicates, because the connection reset may also discard earlier responses.
    assert!(run.brokers[0].duplicates >= 1);
}

#[test]
fn the_run_survives_the_failure_of_its_bootstrap_broker() {
    let run = bench("--rate 300 --warmup 0s --duration 500ms", |cluster| {
        if cluster.brokers[0].records >= 10 {
            (cluster.brokers[0].health, cluster.leaders[0]) = (Health::Dead, Some(1));
        }
    });
    run.assert_delivered(150);
    assert_eq!([run.get("failover.partitions"), run.get("failover.lost")], [1, 0]);
}

#[test]
fn an_unresponsive_leader_is_abandoned_after_the_request_timeout() {
    let run =
        bench(&format!("{STEADY} --request-timeout 1500ms"), |cluster| fail_over(cluster, Health::Stalled));
    assert_failover(&run);
    run.assert_at_least("failover.pause_ms", 1500.0);
}

#[test]
fn requests_that_never_complete_count_toward_latency_and_the_failover_pause() {
    let flags = "--rate 300 --warmup 0s --duration 500ms --mode produce --no-read-back --request-timeout 1s \
                 --delivery-timeout 2s --slo failover.pause_ms<1s";
    let run = bench(flags, |cluster| {
        if fault(cluster) != Fault::Pending {
            cluster.brokers[VICTIM].health = Health::Stalled;
        }
    });
    assert_eq!([run.brokers[0].records, run.brokers[1].records], [51; 2]);
    assert!(run.number("check.acked") < (2 * 51 + run.brokers[VICTIM].records) as f64);
    assert_eq!(run.get("produce.response_us.count"), 150);
    run.assert_at_least("failover.pause_ms", 2000.0);
    assert_eq!([run.get("slo.0.held"), run.get("validity.valid")], [false; 2]);
}
