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
        loses_nothing(cluster, 0, |cluster| cluster.begin_maintenance(0))
    });
}

#[test]
pub(super) fn preferred_leader_election_waits_for_an_acks_1_backlog() {
    run(|cluster| {
        cluster.create_on(HEAVY.topic, vec![vec![0, 1, 2]])?;
        cluster.kill(0);
        cluster.wait_for(HEAVY.topic, 5 * SECOND, &|state| state.isr.len() == 2)?;
        cluster.start(0);
        cluster.wait_for(HEAVY.topic, 10 * SECOND, &|state| state.isr.len() == BROKERS)?;
        cluster.pass(15 * SECOND)?;

        let leader = cluster.image().topic(HEAVY.topic).and_then(|topic| topic.partitions[0].leader);
        let leader = (1..BROKERS)
            .find(|broker| Some(NodeId(id(*broker))) == leader)
            .ok_or("the leader has returned")?;
        loses_nothing(cluster, leader, |cluster| {
            cluster.pass(12 * SECOND)?;
            cluster.limit(leader, Limit::Link(20 * MIB));
            Ok(())
        })
    });
}
