//! One of the three brokers keeps its connections open but stops responding.

use std::sync::atomic::Ordering;

use super::*;
use crate::Progress;
use crate::interval::LatencyKind;
use crate::plan::Arrivals;

/// Runs a keyed load during which broker [`VICTIM`] stops responding from the start. `watch` receives each progress
/// report, and returns true to stop the run.
fn silence(change: impl FnOnce(&mut Plan), mut watch: impl FnMut(&Cluster, &Progress) -> bool) -> Outcome {
    let cluster = Cluster::start();
    let mut plan = cluster.plan();
    (plan.partitions, plan.keys, plan.producers, plan.idempotence) = (6, 600, 1, true);
    (plan.mode, plan.consumers, plan.read_back) = (Mode::Produce, 0, false);
    (plan.duration, plan.answers_max) = (Duration::from_secs(2), Duration::from_secs(1));
    plan.pace = Pace::Open { records_per_s: 1_000.0, arrivals: Arrivals::Poisson };
    change(&mut plan);
    let (stop, mut has_begun) = (AtomicBool::new(false), false);
    let outcome = run(&plan, &stop, &mut |progress| {
        if has_begun {
            stop.fetch_or(watch(&cluster, progress), Ordering::Relaxed);
        } else if progress.phase >= Phase::WarmUp {
            (cluster.brokers().silent, has_begun) = (true, true);
        }
    });
    let outcome = outcome.expect("a run");
    assert!(
        outcome.failure.is_none() && outcome.findings.clean(),
        "{:?} {:?}",
        outcome.failure,
        outcome.findings
    );
    outcome
}

/// Moves the partitions of broker [`VICTIM`] to another broker, without closing the old leader's connections.
fn elect_new_leaders(cluster: &Cluster) {
    let mut brokers = cluster.brokers();
    brokers.killed.get_or_insert_with(|| Instant::now() - UNAWARE);
    brokers.taken = MEANWHILE;
}

/// Returns whether an event of this kind names broker [`VICTIM`] as the former leader.
fn is_marked(outcome: &Outcome, kind: ClusterEventKind) -> bool {
    outcome.events.iter().any(|event| event.kind == kind && event.from.contains(&(VICTIM as i32 + 1)))
}

#[test]
fn request_timeout_after_the_measurement_still_reports_the_leader_change() {
    let outcome = silence(
        |plan| (plan.limits.request_timeout, plan.answers_max) = (2 * plan.duration, Duration::MAX),
        |cluster, progress| {
            if progress.phase == Phase::Drain {
                elect_new_leaders(cluster);
            }
            false
        },
    );
    assert!(is_marked(&outcome, ClusterEventKind::LeaderChange), "{:?}", outcome.events);
}

#[test]
fn hung_broker_does_not_block_others_and_abandoned_requests_count_as_failover_pause() {
    let outcome = silence(
        |plan| plan.read_back = true,
        |cluster, progress| {
            if progress.phase == Phase::ReadBack {
                elect_new_leaders(cluster);
            }
            false
        },
    );
    assert!(outcome.records_acked > outcome.records_planned / 2, "{}", outcome.records_acked);
    assert_eq!(outcome.records_acked + outcome.unanswered, outcome.records_sent);
    assert!(is_marked(&outcome, ClusterEventKind::LeaderChange), "{:?}", outcome.events);
    let failover = outcome.failover.expect("the read-back finds new leaders");
    assert!(failover.pause >= Duration::from_secs(1) && failover.lost == Some(0), "{failover:?}");
}

#[test]
fn records_left_unsent_by_a_full_buffer_still_get_a_response_time() {
    let outcome = silence(|plan| plan.limits.buffer_bytes = plan.batch_bytes, |_, _| false);
    assert!(outcome.records_sent < outcome.records_planned, "{}", outcome.records_sent);
    let response = outcome.measured.latency.of(LatencyKind::Response).expect("samples");
    assert_eq!(response.len(), outcome.records_planned);
    assert!(is_marked(&outcome, ClusterEventKind::LeaderUnavailable), "{:?}", outcome.events);
}

#[test]
fn producer_finds_the_new_leaders_after_a_request_timeout() {
    const TIMEOUT: Duration = Duration::from_secs(1);
    for idempotence in [true, false] {
        let outcome = silence(
            |plan| {
                (plan.idempotence, plan.read_back) = (idempotence, true);
                (plan.limits.request_timeout, plan.answers_max) = (TIMEOUT, Duration::MAX);
            },
            |cluster, _| {
                if cluster.brokers().swallowed > 0 {
                    elect_new_leaders(cluster);
                }
                false
            },
        );
        // An idempotent producer retries all requests. Without idempotence, it gives up only the requests that were
        // in flight.
        let expected = if idempotence { 0..1 } else { 1..200 };
        assert!(expected.contains(&outcome.unanswered), "{}", outcome.unanswered);
        assert!(outcome.failover.is_some_and(|failover| failover.pause >= TIMEOUT), "{:?}", outcome.failover);
    }
}

#[test]
fn a_partition_continues_in_a_new_epoch_after_a_delivery_timeout() {
    let outcome = silence(
        |plan| {
            plan.limits.request_timeout = Duration::from_millis(200);
            (plan.limits.delivery_timeout, plan.duration) =
                (Duration::from_millis(500), Duration::from_secs(20));
        },
        |cluster, progress| {
            if progress.totals.as_ref().is_some_and(|totals| totals.unanswered > 0) {
                elect_new_leaders(cluster);
            }
            cluster.brokers().next.keys().any(|(_, id_and_epoch)| id_and_epoch & 0xFFFF > 0)
        },
    );
    assert!(outcome.interrupted && outcome.unanswered > 0, "no batch was accepted in a new epoch");
}
