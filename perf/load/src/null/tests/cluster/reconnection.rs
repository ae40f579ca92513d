//! Brokers close idle connections, or the only broker restarts or disappears.

use super::*;
use crate::plan::{Arrivals, Sizes, Stage};
use crate::{LoadError, SocketError};

fn single_broker() -> (Cluster, Plan) {
    let cluster = Cluster::start();
    cluster.brokers().nodes.truncate(1);
    let plan = Plan { partitions: 1, idempotence: true, duration: Duration::from_secs(1), ..cluster.plan() };
    (cluster, plan)
}

fn stage(records_per_s: f64, ms: u64) -> Stage {
    Stage { records_per_s, length: Duration::from_millis(ms) }
}

/// Runs the load, and calls `disrupt` once during the measurement.
fn run_with(plan: &Plan, disrupt: impl FnOnce()) -> Outcome {
    let mut disrupt = Some(disrupt);
    let outcome = run(plan, &AtomicBool::new(false), &mut |progress| {
        if let Some(disrupt) = disrupt.take_if(|_| progress.phase == Phase::Measure) {
            disrupt();
        }
    });
    outcome.expect("a run")
}

fn stop_brokers(cluster: &Cluster) {
    cluster.brokers().refused_connections = Some(0);
    close_connections(cluster);
}

fn close_connections(cluster: &Cluster) {
    cluster.brokers().streams.drain(..).for_each(|(_, stream)| drop(stream.shutdown(Shutdown::Both)));
}

/// Holds the next Produce request for longer than a connection needs to count as idle.
fn stall(cluster: &Cluster) {
    cluster.brokers().is_stalling = true;
    wait_for(cluster, |brokers| brokers.stalled > 0);
    std::thread::sleep(Duration::from_millis(1_500));
}

/// Ends the outage once the generator has noticed it.
fn start_brokers(cluster: &Cluster) {
    wait_for(cluster, |brokers| brokers.refused_connections >= Some(5));
    cluster.brokers().refused_connections = None;
}

fn wait_for(cluster: &Cluster, is_done: impl Fn(&Brokers) -> bool) {
    let deadline = Instant::now() + Duration::from_secs(10);
    while !is_done(&cluster.brokers()) && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(1));
    }
}

#[test]
fn idle_connections_are_reopened_without_an_outage() {
    for (nodes, acks) in [(NODES, Acks::All), (1, Acks::All), (1, Acks::None)] {
        let cluster = Cluster::start();
        cluster.brokers().nodes.truncate(nodes);
        cluster.brokers().idle_max = Some(Duration::from_millis(1_500));
        let mut plan =
            Plan { partitions: nodes as _, acks, duration: Duration::from_secs(3), ..cluster.plan() };
        plan.pace = Pace::Open { records_per_s: 1_000.0, arrivals: Arrivals::Poisson };
        plan.stages = vec![stage(1_000.0, 100), stage(0.0, 2_700), stage(1_000.0, 200)];

        let outcome = run_with(&plan, || {});
        assert!(cluster.brokers().closed_producers > 0);
        assert!(outcome.failure.is_none(), "{:?}", outcome.failure);
        assert_eq!((outcome.failover, outcome.events.iter().count()), (None, 0));
        assert_eq!(outcome.records_acked, outcome.records_sent);
        assert_eq!(outcome.findings, DataCheckCounts { read: outcome.records_sent, ..Default::default() });
    }
}

#[test]
fn the_restart_of_a_single_broker_is_an_outage_without_loss() {
    let (cluster, plan) = single_broker();
    let outcome = run_with(&plan, || {
        stop_brokers(&cluster);
        start_brokers(&cluster);
    });

    assert!(outcome.failure.is_none(), "{:?}", outcome.failure);
    assert_eq!(outcome.records_acked, outcome.records_sent);
    assert_eq!(outcome.failover.map(|failover| (failover.partitions, failover.lost)), Some((1, Some(0))));
    assert!(outcome.findings.clean(), "{:?}", outcome.findings);
}

#[test]
fn a_cluster_that_stays_down_ends_the_run_with_a_connection_error_and_no_loss() {
    let (cluster, plan) = single_broker();
    let outcome = run_with(&Plan { answers_max: Duration::from_secs(1), ..plan }, || stop_brokers(&cluster));

    assert!(outcome.failure.as_ref().is_some_and(LoadError::is_connection), "{:?}", outcome.failure);
    assert!(outcome.findings.clean(), "{:?}", outcome.findings);
}

#[test]
fn a_broker_that_returns_without_the_topic_has_lost_its_records() {
    let (cluster, plan) = single_broker();
    let outcome = run_with(&Plan { answers_max: Duration::from_secs(3), ..plan }, || {
        stop_brokers(&cluster);
        cluster.brokers().has_lost_topics = true;
        start_brokers(&cluster);
    });

    assert!(outcome.failure.is_none(), "{:?}", outcome.failure);
    assert_eq!(outcome.findings.lost, outcome.records_acked);
}

#[test]
fn a_request_that_hangs_after_a_pause_is_an_outage_even_if_the_connection_reopens_at_once() {
    let (cluster, mut plan) = single_broker();
    (plan.mode, plan.consumers, plan.producers) = (Mode::Produce, 0, 1);
    plan.warm_up = Duration::ZERO;
    plan.duration = Duration::from_secs(4);
    plan.stages = vec![stage(20_000.0, 10), stage(0.0, 3_500), stage(1_000.0, 500)];

    let outcome = run_with(&plan, || {
        // Stall only the first request after the pause.
        std::thread::sleep(Duration::from_secs(1));
        stall(&cluster);
        close_connections(&cluster);
        cluster.brokers().is_stalling = false;
    });

    assert!(outcome.failure.is_none() && outcome.findings.clean(), "{:?}", outcome.failure);
    assert_eq!(outcome.failover.map(|failover| failover.partitions), Some(1));
}

#[test]
fn a_blocked_connection_without_acks_is_not_idle() {
    let (cluster, mut plan) = single_broker();
    (plan.mode, plan.consumers, plan.producers) = (Mode::Produce, 0, 1);
    (plan.acks, plan.idempotence, plan.read_back) = (Acks::None, false, false);
    plan.pace = Pace::Open { records_per_s: 200.0, arrivals: Arrivals::Fixed };
    plan.batch_bytes = 500_000;
    plan.sizes = Sizes { min: 400_000, max: 400_000 };
    plan.warm_up = Duration::ZERO;
    plan.duration = Duration::from_secs(5);

    let outcome = run_with(&plan, || {
        stall(&cluster);
        close_connections(&cluster);
    });

    assert!(matches!(outcome.failure, Some(LoadError::Socket(_))), "{:?}", outcome.failure);
}

#[test]
fn a_single_broker_that_closes_the_connection_on_every_request_ends_the_run() {
    for (api, idempotence) in [(ApiKey::Produce, true), (ApiKey::Produce, false), (ApiKey::Fetch, true)] {
        let (cluster, plan) = single_broker();
        let plan = Plan { idempotence, duration: Duration::from_secs(10), ..plan };
        let outcome = run_with(&plan, || cluster.brokers().drops = Some((api, usize::MAX)));

        let is_named =
            matches!(outcome.failure, Some(LoadError::Socket(SocketError::RequestsDropped { .. })));
        assert!(is_named && outcome.findings.clean(), "{api:?}: {:?}", outcome.failure);
    }
}

#[test]
fn dropped_requests_with_responses_between_them_do_not_end_the_run() {
    for api in [ApiKey::Produce, ApiKey::Fetch] {
        let (cluster, plan) = single_broker();
        let plan = Plan { producers: 1, consumers: 1, duration: Duration::from_secs(4), ..plan };
        let outcome = run_with(&plan, || {
            for _ in 0..3 {
                cluster.brokers().drops = Some((api, 2));
                wait_for(&cluster, |brokers| brokers.drops == Some((api, 0)));
                std::thread::sleep(Duration::from_secs(1));
            }
        });

        assert!(outcome.failure.is_none() && outcome.findings.clean(), "{api:?}: {:?}", outcome.failure);
    }
}
