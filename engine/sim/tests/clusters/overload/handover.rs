//! A planned leader change waits for the followers that lag behind `acks=1` records.

use base::NodeId;
use sim::run::cluster::overload::{Limit, LoadShape, Pace, Scenario};

use super::{HEAVY, MIB, Outcome, SECOND, ensure, run};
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

#[test]
pub(super) fn shutdown_loses_no_acks_1_backlog() {
    run(|cluster| {
        cluster.create_on(HEAVY.topic, vec![vec![0, 1, 2]; 2])?;
        loses_nothing(cluster, 0, |cluster| {
            cluster.shut_down(0);
            Ok(())
        })
    });
}

#[test]
pub(super) fn maintenance_loses_no_acks_1_backlog() {
    run(|cluster| {
        cluster.create_on(HEAVY.topic, vec![vec![0, 1, 2]; 2])?;
        loses_nothing(cluster, 0, |cluster| cluster.set_maintenance(0, true))
    });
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
