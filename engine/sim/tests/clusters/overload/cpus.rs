//! A core without CPU is silent for seconds, because it cannot interrupt its work on a large batch.

use std::time::Duration;

use base::CoreId;
use sim::run::cluster::overload::{Limit, LoadShape, Pace, Scenario};

use super::{BROKERS, HEAVY, LINK, MIB, Outcome, PARTITIONS, SECOND, ensure, run, times};

/// Longer than any election timeout, and short enough for the connections to stay open.
const STALL: Duration = Duration::from_millis(1_300);

#[derive(Clone, Copy, PartialEq)]
enum Stalled {
    Controller,
    OtherVoters,
}

/// Stalls some voters, and returns whether an election followed.
fn causes_election(cluster: &mut Scenario<'_, '_>, stalled: Stalled) -> Result<bool, String> {
    let controller = cluster.controller().ok_or("there is no active controller")?;
    let term = cluster.image().position().term;

    let brokers = (0..BROKERS).filter(|broker| (*broker == controller) == (stalled == Stalled::Controller));
    brokers.for_each(|broker| cluster.universe().freeze(broker, STALL));
    cluster.pass(4 * SECOND)?;
    Ok(cluster.image().position().term != term)
}

#[test]
pub(super) fn starved_controller_of_an_overloaded_cluster_is_kept() {
    run(|cluster| {
        cluster.create(HEAVY.topic, PARTITIONS)?;
        cluster.limit_all(LINK);
        cluster.produce(times(10, LINK));
        cluster.pass(3 * SECOND)?;

        cluster.begin_checks();
        ensure(!causes_election(cluster, Stalled::Controller)?, "the controller was replaced")?;
        cluster.end_checks()
    });
}

/// The first large batches reach one broker before the others notice any load.
#[test]
pub(super) fn starved_controller_of_an_idle_cluster_is_kept() {
    run(|cluster| ensure(!causes_election(cluster, Stalled::Controller)?, "the controller was replaced"));
}

#[test]
pub(super) fn controller_with_starved_followers_does_not_resign() {
    run(|cluster| ensure(!causes_election(cluster, Stalled::OtherVoters)?, "the controller resigned"));
}

/// Stalls one core of a broker for four seconds. Soon after that begins, the whole broker stalls for `pause`.
fn keeps_connections(cluster: &mut Scenario<'_, '_>, pause: Duration) -> Outcome {
    cluster.create(HEAVY.topic, 3 * PARTITIONS)?;
    cluster.limit(2, Limit::Cpu(1 << 30));
    cluster.produce(LoadShape { connections: 3 * PARTITIONS, pace: Pace::Open(MIB), ..HEAVY });
    cluster.pass(2 * SECOND)?;

    let connections =
        |cluster: &Scenario<'_, '_>| [0, 1].map(|from| cluster.connections(from, (2, CoreId(1)))).concat();
    let before = connections(cluster);
    cluster.universe().machine(2).stall_core(CoreId(1), cluster.universe().now() + 4 * SECOND);
    cluster.pass(SECOND * 2 / 5)?;
    cluster.universe().freeze(2, pause);
    cluster.pass(7 * SECOND)?;

    let after = connections(cluster);
    ensure(!before.is_empty() && after == before, &format!("connections {before:?} became {after:?}"))?;
    ensure(!cluster.has_slow_broker(), "a stall within the lag time marked the broker as slow")
}

#[test]
pub(super) fn starved_core_keeps_its_connections() {
    run(|cluster| keeps_connections(cluster, Duration::ZERO));
}

#[test]
fn starved_core_keeps_its_connections_while_the_other_cores_stall_briefly() {
    run(|cluster| keeps_connections(cluster, SECOND * 17 / 10));
}
