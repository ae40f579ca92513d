//! A core without CPU is silent for seconds, because it cannot interrupt its work on a large batch.

use base::CoreId;
use sim::run::cluster::overload::{Limit, LoadShape, Pace, Scenario};

use super::{HEAVY, LINK, MIB, PARTITIONS, SECOND, ensure, run, times};

#[test]
pub(super) fn starved_controller_of_an_overloaded_cluster_is_kept() {
    run(|cluster| {
        cluster.create(HEAVY.topic, PARTITIONS)?;
        cluster.limit_all(LINK);
        cluster.produce(times(10, LINK));
        cluster.pass(3 * SECOND)?;

        cluster.begin_checks();
        let controller = cluster.controller().ok_or("there is no active controller")?;
        cluster.universe().freeze(controller, SECOND * 13 / 10);
        cluster.pass(4 * SECOND)?;
        cluster.end_checks()
    });
}

#[test]
pub(super) fn starved_core_keeps_its_connections() {
    run(|cluster| {
        cluster.create(HEAVY.topic, 3 * PARTITIONS)?;
        cluster.limit(2, Limit::Cpu(1 << 30));
        cluster.produce(LoadShape { connections: 3 * PARTITIONS, pace: Pace::Open(MIB), ..HEAVY });
        cluster.pass(2 * SECOND)?;

        let connections = |cluster: &Scenario<'_, '_>| {
            [0, 1].map(|from| cluster.connections(from, (2, CoreId(1)))).concat()
        };
        let before = connections(cluster);
        cluster.universe().machine(2).stall_core(CoreId(1), cluster.universe().now() + 4 * SECOND);
        cluster.pass(7 * SECOND)?;

        let after = connections(cluster);
        ensure(!before.is_empty() && after == before, &format!("connections {before:?} became {after:?}"))?;
        ensure(!cluster.has_slow_broker(), "a stall within the lag time marked the broker as slow")
    });
}
