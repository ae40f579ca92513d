//! Scripted scenarios that detect deliberately planted bugs which need precise timing. Each scenario runs once
//! without its bug and once with it.

#![cfg(debug_assertions)]

use std::collections::BTreeSet;
use std::time::Duration;

use base::{Bug, CoreId, Instant, LeaderEpoch, NodeId, Offset, plant};
use cluster::controller::{IsrChange, isr_records};
use cluster::replica::{LeaderState, ReplicateResult};
use metadata::Image;
use wire::{ErrorCode, create_topics};

use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE, id};
use crate::transactions::{elect_first, elect_first_via};
use crate::txn_client::{create, replica};

const OBSERVER: usize = BROKERS;

#[track_caller]
pub(crate) fn holds_only_without(bug: Bug, script: impl Fn() -> bool) {
    assert!(script(), "the script fails without {bug:?}");
    plant(Some(bug));
    let holds = script();
    plant(None);
    assert!(!holds, "the script does not detect {bug:?}");
}

fn image(cluster: &Cluster, machine: usize) -> Image {
    cluster.nodes[machine].as_ref().expect("it runs").cores[0].catalog().image().clone()
}

/// The three voters, starting with the active controller.
fn voters(cluster: &Cluster) -> [usize; BROKERS] {
    let is_active =
        |machine: &usize| cluster.nodes[*machine].as_ref().expect("it runs").cores[0].metadata.leads_quorum();
    let controller = (0..BROKERS).find(is_active).expect("an active controller");
    [0, 1, 2].map(|step| (controller + step) % BROKERS)
}

fn with_observer() -> Cluster {
    let mut cluster = Cluster::found(1, BROKERS, BROKERS + 1);
    cluster.give_directory(OBSERVER);
    cluster.start_all();
    cluster.universe.pass(SETTLED);
    cluster
}

/// Deposes the leader of `orders` while the replication of its only record is held up in the network.
/// Returns the old leader and the remaining follower.
fn depose_with_a_record_in_flight(cluster: &Cluster) -> (usize, usize) {
    let [new, old, follower] = voters(cluster);
    create(cluster, "orders", &[old, new, follower], &[]);
    cluster.universe.net().block(old, new, true);
    cluster.universe.net().block(old, follower, true);
    cluster.send("orders", 0, "never committed", 100);
    elect_first_via(cluster, OBSERVER, "orders", [new, old, follower]);
    (old, follower)
}

#[test]
fn a_follower_refuses_a_late_request_of_a_deposed_leader() {
    holds_only_without(Bug::FollowOlderLeader, || {
        let cluster = with_observer();
        let (_, follower) = depose_with_a_record_in_flight(&cluster);
        cluster.universe.net().heal();
        cluster.universe.pass(Duration::from_millis(300));
        cluster.ends_on(follower, "orders").expect("a replica").log_end == Offset::ZERO
    });
}

#[test]
fn a_diverged_log_is_truncated_even_if_it_is_as_long_as_the_leaders() {
    holds_only_without(Bug::CompareEndsAlone, || {
        let mut cluster = with_observer();
        let (old, follower) = depose_with_a_record_in_flight(&cluster);
        cluster.crash(old);
        cluster.universe.pass(SETTLED);
        assert_eq!(cluster.produce("orders", "committed"), Some(0));
        cluster.universe.net().heal();
        cluster.start_all();
        cluster.universe.pass(SETTLED);
        let last_epoch = |machine| cluster.ends_on(machine, "orders").expect("a replica").last_epoch;
        last_epoch(old) == last_epoch(follower)
    });
}

#[test]
fn a_deposed_leader_cannot_change_the_isr() {
    let cluster = Cluster::start(1);
    create(&cluster, "orders", &[0, 1, 2], &[]);
    let (old, (_, key)) = (NodeId(id(0)), replica(&cluster, 0, "orders"));
    let shrink = [IsrChange::new(&image(&cluster, 0), key, LeaderEpoch(0), &[old])];
    assert!(!isr_records(&image(&cluster, 0), old, &shrink).is_empty());
    elect_first(&cluster, "orders", [1, 0, 2]);
    holds_only_without(Bug::AcceptStaleIsrChange, || {
        isr_records(&image(&cluster, 0), old, &shrink).is_empty()
    });
}

#[test]
fn an_observer_does_not_learn_of_an_uncommitted_topic() {
    holds_only_without(Bug::SendUncommittedMetadata, || {
        let cluster = with_observer();
        let [controller, others @ ..] = voters(&cluster);
        others.into_iter().for_each(|voter| cluster.universe.net().block(controller, voter, true));
        let topic = create_topics::Topic {
            name: "orders",
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        };
        let request =
            create_topics::Request { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
        cluster.connect(controller).send(7, &request);
        cluster.universe.pass(Duration::from_secs(1));
        image(&cluster, OBSERVER).topic("orders").is_none()
    });
}

#[test]
fn replacing_the_disk_of_the_only_in_sync_replica_leaves_no_clean_leader() {
    holds_only_without(Bug::IgnoreReplacedDisk, || {
        let mut cluster = with_observer();
        create(&cluster, "orders", &[OBSERVER, 1], &[("min.insync.replicas", "1")]);
        cluster.kill(1);
        cluster.universe.pass(SETTLED);
        assert_eq!(cluster.produce("orders", "the only copy"), Some(0));
        cluster.kill(OBSERVER);
        cluster.universe.pass(SETTLED);
        cluster.universe.machine(OBSERVER).swap_in_empty_disk();
        cluster.give_directory(OBSERVER);
        cluster.start_all();
        cluster.universe.pass(WHOLE);
        cluster.leader("orders").is_none()
    });
}

#[test]
fn a_response_from_before_a_reconnect_does_not_raise_the_high_watermark() {
    holds_only_without(Bug::AcceptStaleResponse, || {
        let (leader, follower, end, now) = (NodeId(1), NodeId(2), Offset(10), Instant(0));
        let followers = std::iter::once((follower, CoreId(0)));
        let mut state = LeaderState::new((leader, LeaderEpoch(1)), followers, (end, Offset::ZERO), end, now);
        state.set_isr(&[leader, follower], 2, now);
        let probe = state.next_request(follower).expect("the follower is probed");
        state.record_sent(follower, &probe, end);
        state.reprobe((follower, CoreId(0)));
        state.handle_response(
            follower,
            (probe.attempt, ReplicateResult::Appended(end)),
            |_, _| None,
            Offset::ZERO,
            now,
        );
        state.advance_high_watermark().is_none()
    });
}

#[test]
fn brokers_that_allocate_producer_ids_concurrently_get_different_ones() {
    holds_only_without(Bug::AcceptStaleProposal, || {
        let cluster = Cluster::start(1);
        cluster.universe.pass(SETTLED);
        let requests = voters(&cluster).map(|machine| {
            let core = cluster.nodes[machine].as_ref().expect("it runs").cores[0].clone();
            cluster
                .universe
                .machine(machine)
                .start(async move { core.metadata.allocate_producer_id().await.ok() })
        });
        let ids = requests.into_iter().filter_map(|request| cluster.universe.run_until(0, request.join()));
        ids.collect::<BTreeSet<_>>().len() == BROKERS
    });
}

/// A consumer's position can be above the high watermark of a newly elected leader, so such a fetch must not fail.
#[test]
fn a_fetch_between_the_high_watermark_and_the_log_end_is_in_range() {
    holds_only_without(Bug::DenyUnsettled, || {
        const FETCH_VERSION: i16 = 12;
        let cluster = Cluster::start(1);
        create(&cluster, "orders", &[0, 1, 2], &[]);
        cluster.universe.net().block(0, 1, true);
        cluster.send("orders", 0, "not committed yet", 100);
        let ends = cluster.ends_on(0, "orders").expect("a replica");
        assert_eq!((ends.high_watermark, ends.log_end), (Offset(0), Offset(1)));
        cluster.fetch(0, FETCH_VERSION, 0, 1).error == ErrorCode::None
    });
}

#[test]
fn the_transaction_log_is_durable_on_a_relaxed_broker() {
    holds_only_without(Bug::RelaxTransactionLog, crate::relaxed_transactions::survive_with_relaxed_defaults);
}

#[test]
fn a_copy_of_the_cluster_deletes_no_objects() {
    holds_only_without(Bug::IgnoreForeignClaim, crate::mistakes::survives_a_copy_that_deletes_a_topic);
}

#[test]
fn directory_moves_that_commit_during_a_crash_are_reverted() {
    holds_only_without(
        Bug::MoveWithoutIntent,
        crate::directory_moves::survives_a_commit_that_the_broker_missed,
    );
}
