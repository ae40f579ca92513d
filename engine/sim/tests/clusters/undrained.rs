//! A leader that stops without a metadata quorum keeps the `acks=1` records that only it has.

use wire::ErrorCode;

use crate::cluster::{Cluster, WHOLE};
use crate::late_replicas::{start_cleanly, stop_cleanly};
use crate::set_aside::set_aside;
use crate::tiering::fixture::set_configs;
use crate::txn_client::create;

const TOPIC: &str = "orders";
const ONLY_COPY: &str = "only copy";

fn acknowledge_alone_and_stop(cluster: &mut Cluster) {
    assert_eq!(cluster.send_at(0, TOPIC, 0, ONLY_COPY, (1, 1_000)), Some((ErrorCode::None, 1)));

    let core = cluster.nodes[0].as_ref().expect("the broker runs").cores[0].clone();
    cluster.universe.run_until(0, async move { core.controlled_shutdown().await });
    stop_cleanly(cluster, 0);
}

/// The followers fail, the leader stops, and the followers elect one of themselves before it returns.
fn with_replaced_leader() -> Cluster {
    let mut cluster = Cluster::start(1);
    create(&cluster, TOPIC, &[0, 1, 2], &[]);
    assert_eq!(cluster.produce(TOPIC, "replicated"), Some(0));

    [1, 2].into_iter().for_each(|follower| stop_cleanly(&mut cluster, follower));
    acknowledge_alone_and_stop(&mut cluster);

    cluster.start_some(vec![1, 2]);
    cluster.universe.pass(WHOLE);
    assert_eq!(cluster.produce(TOPIC, "next"), Some(1));
    cluster
}

fn assert_returns_and_sets_aside(mut cluster: Cluster, in_sync: usize) {
    start_cleanly(&mut cluster, 0);
    cluster.universe.pass(10 * WHOLE);

    assert_eq!(cluster.in_sync(TOPIC), in_sync);
    assert!(set_aside(&cluster, 0).contains(&ONLY_COPY.to_owned()));
}

#[test]
fn records_are_set_aside_instead_of_truncated() {
    assert_returns_and_sets_aside(with_replaced_leader(), 3);
}

#[test]
fn records_are_kept_although_the_replica_was_reassigned() {
    let cluster = with_replaced_leader();
    assert_eq!(cluster.reassign(1, TOPIC, Some(&[1, 2])), ErrorCode::None);
    cluster.universe.pass(WHOLE);

    assert_returns_and_sets_aside(cluster, 2);
}

#[test]
fn records_are_kept_although_the_list_of_partitions_is_corrupt() {
    let cluster = with_replaced_leader();
    cluster.universe.machine(0).edit_file("meta/undrained", |bytes| bytes[10] ^= 1);

    assert_returns_and_sets_aside(cluster, 3);
}

#[test]
fn records_are_kept_although_retention_has_passed_their_offsets() {
    let cluster = with_replaced_leader();
    let retention = [("segment.bytes", "1048576"), ("retention.bytes", "1048576")];
    assert_eq!(set_configs(&cluster, TOPIC, &retention), ErrorCode::None);
    for number in 0..60 {
        cluster.produce(TOPIC, &format!("{number:50000}")).expect("an acknowledgement");
    }

    let log_start = || cluster.ends_on(1, TOPIC).expect("a replica").log_start.0;
    for _ in 0..60 {
        if log_start() <= 1 {
            cluster.universe.pass(WHOLE);
        }
    }
    assert!(log_start() > 1, "retention deleted nothing");

    assert_returns_and_sets_aside(cluster, 3);
}

#[test]
fn returning_leader_does_not_hand_over_to_a_follower_that_kept_running() {
    let mut cluster = Cluster::found(1, 3, 4);
    cluster.give_directory(3);
    cluster.start_all();
    cluster.universe.pass(WHOLE);
    create(&cluster, TOPIC, &[0, 3], &[]);
    assert_eq!(cluster.produce(TOPIC, "replicated"), Some(0));

    [1, 2].into_iter().for_each(|voter| cluster.kill(voter));
    cluster.universe.net().block(0, 3, true);
    acknowledge_alone_and_stop(&mut cluster);

    cluster.universe.net().heal();
    cluster.start_some(vec![0, 1]);
    cluster.universe.pass(WHOLE);
    assert_eq!(cluster.produce(TOPIC, "next"), Some(2));
}
