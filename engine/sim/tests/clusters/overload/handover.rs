//! A planned leader change waits for the followers that lag behind `acks=1` records.

use base::NodeId;
use metadata::PartitionState;
use sim::run::cluster::overload::{Limit, LoadShape, Pace, PlannedChange, Scenario, script};
use wire::ErrorCode;

use super::{HEAVY, LIGHT, MIB, Outcome, SECOND, ensure, run, run_seed};
use crate::cluster::{BROKERS, id};

/// Lets the in-sync followers of `leader` fall seconds behind, and checks that `replace` loses nothing.
fn loses_nothing(
    cluster: &mut Scenario<'_, '_>,
    leader: usize,
    replace: impl Fn(&mut Scenario<'_, '_>) -> Outcome,
) -> Outcome {
    cluster.limit(leader, Limit::Link(MIB));
    let load = cluster.produce(LoadShape { acks: 1, pace: Pace::Open(MIB * 3 / 4), ..HEAVY });
    cluster.pass(8 * SECOND)?;

    replace(cluster)?;
    cluster.wait_for(HEAVY.topic, 30 * SECOND, &|state| {
        state.leader.is_some_and(|node| node != NodeId(id(leader)))
    })?;
    ensure(cluster.measure(&load)? > 0, "the new leader acknowledged nothing")?;
    ensure(!load.has_lost_records(), "acknowledged records were lost")
}

/// Checks a change both with followers that are seconds behind, and with followers that lack only the batches in flight.
fn change_loses_nothing(change: PlannedChange) {
    for (seed, link) in [(1, MIB), (2, 2 * MIB)] {
        run_seed(seed, |cluster| {
            cluster.create_on(HEAVY.topic, vec![vec![0, 1, 2]; 2])?;
            cluster.limit(0, Limit::Link(link));
            let load = cluster.produce(LoadShape { acks: 1, pace: Pace::Open(MIB * 3 / 4), ..HEAVY });
            cluster.pass(8 * SECOND)?;

            let epoch = first_partition(cluster).leader_epoch;
            cluster.replace_leader(&load, change)?;
            ensure(first_partition(cluster).leader_epoch > epoch, "the leader was not replaced")
        });
    }
}

fn first_partition(cluster: &Scenario<'_, '_>) -> PartitionState {
    cluster.image().topic(HEAVY.topic).expect("the topic exists").partitions[0].clone()
}

fn node(broker: usize) -> NodeId {
    NodeId(id(broker))
}

#[test]
pub(super) fn shutdown_loses_no_acks_1_backlog() {
    change_loses_nothing(PlannedChange::Shutdown);
}

#[test]
pub(super) fn maintenance_loses_no_acks_1_backlog() {
    change_loses_nothing(PlannedChange::Maintenance);
}

#[test]
pub(super) fn requested_election_loses_no_acks_1_backlog() {
    change_loses_nothing(PlannedChange::Election);
}

#[test]
pub(super) fn reassignment_loses_no_acks_1_backlog() {
    change_loses_nothing(PlannedChange::Reassignment);
}

#[test]
pub(super) fn core_move_loses_no_acks_1_backlog() {
    change_loses_nothing(PlannedChange::CoreMove);
}

/// The first election waits for broker 1 only, so broker 2 still lacks records of the first leader.
#[test]
pub(super) fn second_election_waits_for_the_records_of_the_first_leader() {
    run(|cluster| {
        cluster.create_on(HEAVY.topic, vec![vec![0, 1, 2]])?;
        cluster.limit(2, Limit::Link(MIB / 2));
        let load = cluster.produce(LoadShape { acks: 1, pace: Pace::Open(2 * MIB), ..HEAVY });
        cluster.pass(2 * SECOND)?;
        load.stop();
        cluster.pass(SECOND / 10)?;
        let end = load.last_acknowledged_offset(0).ok_or("nothing was acknowledged")?;

        for replicas in [[1, 2, 0], [2, 0, 1]] {
            cluster.assign(0, HEAVY.topic, replicas.map(node).into())?;
            for _ in 0..5 {
                cluster.elect(0, HEAVY.topic)?;
            }
            ensure(first_partition(cluster).leader == Some(node(replicas[0])), "the election failed")?;
        }

        let probe = cluster.produce(LoadShape { topic: HEAVY.topic, acks: 1, ..LIGHT });
        cluster.pass(SECOND)?;
        ensure(probe.last_acknowledged_offset(0) > Some(end + 10), "acknowledged records were lost")
    });
}

#[test]
pub(super) fn election_that_cannot_drain_fails_and_releases_its_producers() {
    run(|cluster| {
        // The slow follower must stay in the ISR.
        cluster.min_isr = 3;
        cluster.create_on(HEAVY.topic, vec![vec![0, 1, 2]])?;
        cluster.create_on(LIGHT.topic, vec![vec![0, 2, 1]])?;
        cluster.limit(1, Limit::Link(MIB / 2));
        let load = cluster.produce(LoadShape { acks: 1, pace: Pace::Open(2 * MIB), ..HEAVY });
        let bystander = cluster.produce(LoadShape { acks: 1, ..LIGHT });
        cluster.pass(3 * SECOND)?;

        cluster.assign(2, HEAVY.topic, [1, 0, 2].map(node).into())?;
        let result = cluster.elect(2, HEAVY.topic)?;
        ensure(result == Some(ErrorCode::RequestTimedOut), &format!("the election returned {result:?}"))?;
        ensure(bystander.longest_pause() < SECOND / 2, "a partition that stays was drained too")?;

        cluster.pass(3 * SECOND)?;
        ensure(first_partition(cluster).leader == Some(node(0)), "the leader was replaced")?;
        ensure(cluster.measure(&load)? > MIB, "producers are still held")
    });
}

/// The disk is slow enough that the leader steps down before its metadata is durable, but is not marked as slow.
#[test]
fn election_fails_no_acks_1_request_to_another_partition() {
    run(|cluster| {
        let controller = cluster.controller().ok_or("there is no active controller")?;
        let [leader, successor] = [1, 2].map(|step| (controller + step) % BROKERS);
        cluster.create_on(HEAVY.topic, vec![vec![leader, successor, controller]])?;
        cluster.create_on(LIGHT.topic, vec![vec![leader, successor, controller]; 2])?;
        cluster.assign(controller, HEAVY.topic, [successor, leader, controller].map(node).into())?;

        let bystander = cluster.produce(LoadShape { acks: 1, pace: Pace::Closed(5), ..LIGHT });
        cluster.universe().machine(leader).faults(|faults| faults.writes_late = SECOND * 6 / 10);
        cluster.pass(SECOND)?;

        cluster.elect(controller, HEAVY.topic)?;
        cluster.wait_for(HEAVY.topic, 5 * SECOND, &|state| state.leader == Some(node(successor)))?;
        cluster.pass(2 * SECOND)?;

        ensure(!bystander.has_errors(), "a request to a partition that kept its leader failed")
    });
}

/// Without a bound, the followers would need three minutes.
#[test]
pub(super) fn backlog_is_bounded_so_that_a_shutdown_hands_over_in_time() {
    run(|cluster| {
        cluster.create_on(HEAVY.topic, vec![vec![0, 1, 2]; 2])?;
        cluster.limit(0, Limit::Link(MIB));
        let load = cluster.produce(LoadShape { acks: 1, pace: Pace::Open(5 * MIB), ..HEAVY });
        cluster.begin_checks();
        cluster.pass(20 * SECOND)?;
        cluster.end_checks()?;

        let began = cluster.universe().now();
        cluster.shut_down(0);
        let took = cluster.universe().now() - began;
        ensure(took < 10 * SECOND, &format!("the shutdown took {took:?}"))?;

        cluster
            .wait_for(HEAVY.topic, SECOND, &|state| state.leader.is_some_and(|leader| leader != node(0)))?;
        cluster.check_nothing_is_lost(&load)
    });
}

/// The link becomes far slower than the bound has assumed.
#[test]
pub(super) fn shutdown_that_cannot_drain_keeps_the_partition_for_its_return() {
    run(|cluster| {
        cluster.create_on(HEAVY.topic, vec![vec![0, 1, 2]])?;
        cluster.limit(0, Limit::Link(4 * MIB));
        let load = cluster.produce(LoadShape { acks: 1, pace: Pace::Open(6 * MIB), ..HEAVY });
        cluster.pass(4 * SECOND)?;

        cluster.limit(0, Limit::Link(MIB / 4));
        let began = cluster.universe().now();
        cluster.shut_down(0);
        ensure(cluster.universe().now() - began < 36 * SECOND, "the shutdown took too long")?;
        cluster.pass(10 * SECOND)?;
        ensure(first_partition(cluster).leader.is_none(), "a follower took over without the records")?;

        cluster.limit(0, Limit::Link(20 * MIB));
        cluster.start(0);
        cluster.check_nothing_is_lost(&load)
    });
}

/// A follower in the ELR has every committed record, but none of the later ones.
#[test]
pub(super) fn shutdown_of_the_last_in_sync_replica_elects_no_shorter_log() {
    run(|cluster| {
        cluster.create_on(HEAVY.topic, vec![vec![0, 1]])?;
        let load = cluster.produce(LoadShape { acks: 1, pace: Pace::Open(MIB), ..HEAVY });
        cluster.kill(1);
        cluster.wait_for(HEAVY.topic, 10 * SECOND, &|state| state.elr == [node(1)])?;
        cluster.pass(2 * SECOND)?;

        cluster.shut_down(0);
        cluster.start(1);
        cluster.pass(20 * SECOND)?;
        cluster.start(0);
        cluster.check_nothing_is_lost(&load)
    });
}

/// The first two brokers to return have a quorum, and elect one of themselves.
#[test]
fn restart_of_the_whole_cluster_loses_nothing_although_the_last_broker_is_late() {
    run(|cluster| {
        cluster.min_isr = 2;
        cluster.create(HEAVY.topic, 6)?;
        cluster.limit(2, Limit::Link(2 * MIB));
        let load = cluster.produce(LoadShape { acks: 1, pace: Pace::Open(6 * MIB), ..HEAVY });
        cluster.pass(3 * SECOND)?;

        for broker in 0..3 {
            cluster.shut_down(broker);
            cluster.pass(3 * SECOND)?;
        }
        cluster.limit(2, Limit::Link(40 * MIB));
        for broker in 0..3 {
            cluster.start(broker);
            cluster.pass(12 * SECOND)?;
        }
        cluster.check_nothing_is_lost(&load)
    });
}

/// The first broker to stop enters the ELR while the quorum lasts, so the leader goes on without it.
#[test]
fn restart_of_the_whole_cluster_elects_no_replica_that_stopped_early() {
    run(|cluster| {
        cluster.create_on(HEAVY.topic, vec![vec![2, 0]])?;
        let load = cluster.produce(LoadShape { acks: 1, pace: Pace::Open(MIB / 4), ..HEAVY });
        cluster.pass(2 * SECOND)?;

        for broker in 0..3 {
            cluster.shut_down(broker);
            cluster.pass(3 * SECOND)?;
        }
        for broker in 0..3 {
            cluster.start(broker);
            cluster.pass(12 * SECOND)?;
        }
        cluster.check_nothing_is_lost(&load)
    });
}

/// Without a quorum, the slow follower can neither leave the ISR nor report that it lacks records.
#[test]
fn follower_that_stopped_far_behind_without_a_quorum_is_not_elected() {
    script(1, 5, 2, &mut |cluster| {
        let [slow, leader, fast] = [2, 3, 4];
        cluster.min_isr = 3;
        cluster.create_on(HEAVY.topic, vec![vec![leader, fast, slow]])?;
        [0, 1].into_iter().for_each(|voter| cluster.shut_down(voter));

        cluster.limit(slow, Limit::Link(MIB / 8));
        let load = cluster.produce(LoadShape { acks: 1, pace: Pace::Open(MIB), ..HEAVY });
        cluster.pass(10 * SECOND)?;
        [slow, fast, leader].into_iter().for_each(|broker| cluster.shut_down(broker));

        cluster.limit(slow, Limit::Link(40 * MIB));
        [0, 1, slow].into_iter().for_each(|broker| cluster.start(broker));
        cluster.pass(20 * SECOND)?;
        [fast, leader].into_iter().for_each(|broker| cluster.start(broker));
        cluster.check_nothing_is_lost(&load)
    });
}

/// Only the stopping broker knows which follower has the records, so it must outlast the election of a new controller.
#[test]
fn shutdown_hands_over_although_the_controller_is_being_replaced() {
    script(1, 4, 2, &mut |cluster| {
        let controller = cluster.controller().ok_or("there is no active controller")?;
        let [leader, slow, fast] = [1, 2, 3].map(|step| (controller + step) % 4);
        cluster.min_isr = 3;
        cluster.create_on(HEAVY.topic, vec![vec![leader, slow, fast]])?;
        cluster.limit(slow, Limit::Link(MIB / 4));
        let load = cluster.produce(LoadShape { acks: 1, pace: Pace::Open(MIB), ..HEAVY });
        cluster.pass(3 * SECOND)?;

        for other in [leader, slow, fast] {
            cluster.universe().net().block(controller, other, true);
            cluster.universe().net().block(other, controller, true);
        }
        cluster.shut_down(leader);
        cluster.start(leader);
        cluster.check_nothing_is_lost(&load)
    });
}

#[test]
fn shutdown_of_a_healthy_broker_pauses_producers_only_briefly() {
    for (acks, broker) in [(1, 1), (-1, 0), (-1, 1), (-1, 2)] {
        run(|cluster| {
            cluster.create(HEAVY.topic, 12)?;
            let load =
                cluster.produce(LoadShape { acks, connections: 12, pace: Pace::Open(2 * MIB), ..HEAVY });
            cluster.pass(2 * SECOND)?;

            load.restart_measurement();
            cluster.shut_down(broker);
            cluster.pass(2 * SECOND)?;
            cluster.check_nothing_is_lost(&load)?;

            let longest = load.latency(100);
            ensure(longest < SECOND / 5, &format!("acks={acks}, broker {broker}: a request took {longest:?}"))
        });
    }
}

#[test]
pub(super) fn shutdown_waits_for_a_sick_follower_that_must_take_over() {
    run(|cluster| {
        let shared = LoadShape { topic: "shared", pace: Pace::Open(MIB / 2), ..HEAVY };
        cluster.create_on(shared.topic, vec![vec![0, 1, 2]; 2])?;
        cluster.create_on(HEAVY.topic, vec![vec![0, 1]; 2])?;
        cluster.limit(1, Limit::Link(MIB * 3 / 8));
        cluster.produce(shared);
        cluster.wait_for(shared.topic, 15 * SECOND, &|state| state.isr.len() == 2)?;

        let load = cluster.produce(LoadShape { acks: 1, pace: Pace::Open(MIB / 2), ..HEAVY });
        cluster.pass(2 * SECOND)?;
        cluster.shut_down(0);
        cluster.wait_for(HEAVY.topic, 30 * SECOND, &|state| state.leader == Some(NodeId(id(1))))?;

        ensure(cluster.measure(&load)? > 0, "the new leader acknowledged nothing")?;
        ensure(!load.has_lost_records(), "acknowledged records were lost")
    });
}

/// Restarts the preferred leader, and returns the broker that leads until an election in about 15 s.
fn restart_preferred_leader(cluster: &mut Scenario<'_, '_>) -> Result<usize, String> {
    cluster.create_on(HEAVY.topic, vec![vec![0, 1, 2]])?;
    cluster.kill(0);
    cluster.wait_for(HEAVY.topic, 5 * SECOND, &|state| state.isr.len() == 2)?;
    cluster.start(0);
    cluster.wait_for(HEAVY.topic, 10 * SECOND, &|state| state.isr.len() == BROKERS)?;
    cluster.pass(15 * SECOND)?;
    interim_leader(cluster)
}

fn interim_leader(cluster: &Scenario<'_, '_>) -> Result<usize, String> {
    let leader = cluster.image().topic(HEAVY.topic).and_then(|topic| topic.partitions[0].leader);
    Ok((1..BROKERS).find(|broker| Some(NodeId(id(*broker))) == leader).ok_or("the leader has returned")?)
}

#[test]
pub(super) fn preferred_leader_election_waits_for_an_acks_1_backlog() {
    run(|cluster| {
        let leader = restart_preferred_leader(cluster)?;
        loses_nothing(cluster, leader, |cluster| {
            cluster.pass(12 * SECOND)?;
            cluster.limit(leader, Limit::Link(20 * MIB));
            Ok(())
        })
    });
}

#[test]
pub(super) fn preferred_leader_returns_under_a_steady_acks_1_backlog() {
    run(|cluster| {
        let leader = restart_preferred_leader(cluster)?;
        loses_nothing(cluster, leader, |_| Ok(()))
    });
}

#[test]
pub(super) fn end_of_maintenance_loses_no_acks_1_backlog() {
    run(|cluster| {
        cluster.create_on(HEAVY.topic, vec![vec![0, 1, 2]])?;
        cluster.set_maintenance(0, true)?;
        cluster.pass(30 * SECOND)?;

        let leader = interim_leader(cluster)?;
        loses_nothing(cluster, leader, |cluster| cluster.set_maintenance(0, false))
    });
}
