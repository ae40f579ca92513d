//! Tests the health checks. When they report a healthy cluster, it must be safe to stop another node.

use std::time::Duration;

use engine::node::MembershipFault;
use wire::describe_quorum::{Partition, ReplicaState, Request, Response, Topic};
use wire::{ErrorCode, Message, Reader};

use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE, id};

struct QuorumStatus {
    leader: i32,
    /// The voters, then the observers.
    replicas: Vec<ReplicaState>,
    problems: Vec<String>,
}

fn describe(cluster: &Cluster, machine: usize) -> QuorumStatus {
    cluster.ask(machine, async |connection| {
        let topics = vec![Topic { topic_name: "__cluster_metadata", partitions: vec![Partition::default()] }];
        let bytes =
            connection.call(2, &Request { topics, ringlog_check_health: true }).await.expect("a response");
        let response = Response::decode(2, &mut Reader::new(&bytes)).expect("it parses");
        let quorum = &response.topics[0].partitions[0];
        QuorumStatus {
            leader: quorum.leader_id,
            replicas: [&quorum.current_voters[..], &quorum.observers[..]].concat(),
            problems: response.ringlog_problems.iter().map(ToString::to_string).collect(),
        }
    })
}

fn is_quorum_healthy(cluster: &Cluster, machine: usize) -> bool {
    let status = describe(cluster, machine);
    status.leader >= 0 && status.problems.is_empty()
}

fn fault(cluster: &Cluster, machine: usize) -> Option<MembershipFault> {
    cluster.nodes[machine].as_ref().expect("the node is running").cores[0].membership_fault()
}

fn three_voters_and_an_observer() -> Cluster {
    let mut cluster = Cluster::found(1, BROKERS, BROKERS + 1);
    cluster.give_directory(BROKERS);
    cluster.start_all();
    cluster.universe.pass(SETTLED);
    cluster
}

/// Replaces each voter's disk, and crashes the next voter as soon as `is_healthy` holds for the replaced machine.
fn replace_disks(is_healthy: impl Fn(&Cluster, usize) -> bool) {
    for seed in 0..2 {
        let mut cluster = Cluster::start(seed);
        cluster.universe.pass(SETTLED);
        cluster.crash(0);
        for (machine, topic) in ["a", "b", "c"].into_iter().enumerate() {
            cluster.universe.machine(machine).swap_in_empty_disk();
            cluster.give_directory(machine);
            cluster.start_all();
            let has_healed = (0..2000).any(|_| {
                cluster.universe.pass(Duration::from_millis(5));
                is_healthy(&cluster, machine)
            });
            assert!(has_healed, "seed {seed}, machine {machine}");
            cluster.crash((machine + 1) % BROKERS);
            cluster.universe.pass(WHOLE);
            assert_eq!(cluster.create(machine, topic, 1), ErrorCode::None, "seed {seed}, machine {machine}");
        }
    }
}

#[test]
fn quorum_survives_rolling_disk_replacement_guided_by_cluster_health() {
    replace_disks(|cluster, replaced| is_quorum_healthy(cluster, (replaced + 1) % BROKERS));
}

#[test]
fn quorum_survives_rolling_disk_replacement_guided_by_node_health() {
    replace_disks(|cluster, replaced| fault(cluster, replaced).is_none());
}

#[test]
fn an_isolated_node_reports_that_it_has_no_active_controller() {
    for isolated in 0..=BROKERS {
        let cluster = three_voters_and_an_observer();
        for is_blocked in [true, false] {
            for other in (0..=BROKERS).filter(|other| *other != isolated) {
                cluster.universe.net().block(other, isolated, is_blocked);
            }
            cluster.universe.pass(WHOLE);
            for machine in 0..=BROKERS {
                let expected = (is_blocked && machine == isolated).then_some(MembershipFault::NoController);
                assert_eq!(fault(&cluster, machine), expected, "machine {machine}, with {isolated} isolated");
            }
        }
    }
}

#[test]
fn cluster_status_blames_only_the_voter_that_was_just_isolated() {
    let cluster = three_voters_and_an_observer();
    let leader = describe(&cluster, BROKERS).leader as usize - 1;
    let isolated = (leader + 1) % BROKERS;
    cluster.universe.net().block(isolated, leader, true);
    cluster.universe.pass(Duration::from_millis(50));
    let problems = describe(&cluster, BROKERS).problems;
    let name = format!(" {} ", id(isolated));
    assert!(!problems.is_empty() && problems.iter().all(|problem| problem.contains(&name)), "{problems:?}");
}

#[test]
fn quorum_status_advances_fetch_times_of_running_replicas_and_reports_a_dead_voter() {
    let mut cluster = three_voters_and_an_observer();
    let dead = describe(&cluster, BROKERS).leader as usize % BROKERS;
    assert!(is_quorum_healthy(&cluster, BROKERS));
    cluster.kill(dead);
    cluster.universe.pass(Duration::from_millis(100));
    let before = describe(&cluster, BROKERS);
    cluster.universe.pass(SETTLED);
    let after = describe(&cluster, BROKERS);
    assert_eq!(after.replicas.len(), BROKERS + 1);
    for (old, new) in before.replicas.iter().zip(&after.replicas) {
        assert!(old.last_fetch_timestamp > 0 && old.last_caught_up_timestamp > 0, "{old:?}");
        for advance_ms in [
            new.last_fetch_timestamp - old.last_fetch_timestamp,
            new.last_caught_up_timestamp - old.last_caught_up_timestamp,
        ] {
            assert_eq!(advance_ms > 1000, new.replica_id != id(dead), "{old:?}, then {new:?}");
        }
    }
    assert!(before.problems.concat().contains("disconnected"), "before it is fenced: {:?}", before.problems);
    assert!(after.problems.concat().contains("has not caught up"), "{:?}", after.problems);
}
