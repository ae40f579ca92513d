//! A broker responds to batches with an error.

use super::*;

/// Runs a load during which one broker rejects batches with `code`, until `is_done` returns true for the numbers of
/// rejections and cluster events so far. Returns the kinds of the run's cluster events.
fn events(code: ErrorCode, is_done: fn(usize, usize) -> bool) -> Vec<ClusterEventKind> {
    let cluster = Cluster::start();
    let mut plan = cluster.plan();
    (plan.partitions, plan.keys, plan.idempotence, plan.duration) = (6, 600, true, Duration::from_secs(30));
    (plan.mode, plan.consumers, plan.read_back) = (Mode::Produce, 0, false);
    let stop = AtomicBool::new(false);
    let outcome = run(&plan, &stop, &mut |progress| {
        let mut brokers = cluster.brokers();
        let events = progress.totals.iter().flat_map(|totals| totals.events.iter()).count();
        stop.fetch_or(is_done(brokers.rejected, events), Ordering::Relaxed);
        brokers.rejection =
            (progress.phase == Phase::Measure && !stop.load(Ordering::Relaxed)).then_some(code);
    });
    assert!(cluster.brokers().rejected > 0);
    outcome.expect("a run").events.iter().map(|event| event.kind).collect()
}

#[test]
fn leader_that_responds_with_errors_is_not_reported_as_unavailable() {
    assert_eq!(events(ErrorCode::NotEnoughReplicas, |rejected, _| rejected > 0), []);
}

#[test]
fn a_leader_that_metadata_no_longer_names_is_unavailable() {
    let kinds = events(ErrorCode::LeaderNotAvailable, |_, events| events > 0);
    assert_eq!(kinds, [ClusterEventKind::LeaderUnavailable]);
}

#[test]
fn producers_retry_while_a_single_broker_moves_a_partition() {
    for idempotence in [false, true] {
        let cluster = Cluster::start();
        cluster.brokers().nodes.truncate(1);
        cluster.brokers().moving = 20;
        let mut plan = cluster.plan();
        (plan.partitions, plan.producers, plan.consumers) = (1, 1, 1);
        // A closed loop keeps several batches in flight, so later ones overtake those that are rejected.
        (plan.pace, plan.idempotence) = (Pace::Closed, idempotence);
        let outcome = run(&plan, &AtomicBool::new(false), &mut |_| {}).expect("a run");
        assert!(outcome.failure.is_none(), "{:?}", outcome.failure);
        assert_eq!((outcome.records_acked, outcome.errors.len()), (outcome.records_sent, 0));
        assert!(outcome.findings.read > 0 && outcome.findings.clean(), "{:?}", outcome.findings);
    }
}
