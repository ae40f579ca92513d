//! Consumer lag and status reports that a node collects from the rest of its cluster.

use std::rc::Rc;

use engine::node::{Core, LagTimestampCache};
use sim_machine::runtime::SimRuntime;
use wire::ErrorCode;

use crate::cluster::{BROKERS, Cluster, SETTLED};
use crate::roles::start_isolated;

const TOPICS: [&str; BROKERS] = ["a", "b", "c"];

/// Three brokers and a dedicated controller, with one core each.
fn start() -> Cluster {
    let mut cluster = Cluster::found(1, 0, BROKERS + 1);
    start_isolated(&mut cluster);
    cluster
}

fn core(cluster: &Cluster, machine: usize) -> Rc<Core<SimRuntime>> {
    cluster.nodes[machine].as_ref().expect("the node is running").cores[0].clone()
}

fn lags(cluster: &Cluster, coordinator: usize) -> [Option<i64>; BROKERS] {
    let core = core(cluster, coordinator);
    let query = async move { core.groups.group_lag(&mut LagTimestampCache::default(), |_, _| true).await };
    let report = cluster.universe.run_until(coordinator, query);
    TOPICS.map(|name| {
        report.topics.iter().find(|lag| lag.topic == name).expect("a committed offset").commits[0].lag
    })
}

#[test]
fn lag_covers_partitions_on_other_brokers_and_is_unknown_for_a_dead_one() {
    let mut cluster = start();
    let coordinator = cluster.begin_group();
    for (records, topic) in (2..).zip(TOPICS) {
        assert_eq!(cluster.create(0, topic, 1), ErrorCode::None);
        cluster.universe.pass(SETTLED);
        (0..records).for_each(|offset| assert_eq!(cluster.produce(topic, "record"), Some(offset)));
        assert_eq!(cluster.commit(coordinator, topic), Some(ErrorCode::None));
    }
    let mut expected = [Some(1), Some(2), Some(3)];
    assert_eq!(lags(&cluster, coordinator), expected);

    let dead = (coordinator + 1) % BROKERS;
    let lost = TOPICS.iter().position(|topic| cluster.leader(topic) == Some(dead));
    expected[lost.expect("each broker leads one topic")] = None;
    cluster.crash(dead);
    assert_eq!(lags(&cluster, coordinator), expected, "before the broker is fenced");
    cluster.universe.pass(SETTLED);
    assert_eq!(lags(&cluster, coordinator), expected, "after the broker is fenced");
}

#[test]
fn brokers_and_controllers_collect_the_status_of_every_running_node() {
    let mut cluster = start();
    for machine in 0..=BROKERS {
        core(&cluster, machine)
            .status
            .set_reporter(move |query| Box::pin(async move { query.slice(machine..=machine) }));
    }
    cluster.crash(1);
    for machine in [0, BROKERS] {
        let core = core(&cluster, machine);
        let reports =
            cluster.universe.run_until(machine, async move { core.status.collect(&"abcd".into()).await });
        let reports: Vec<_> =
            reports.iter().map(|(node, report)| (node.0, report.first().copied())).collect();
        assert_eq!(reports, [(1, Some(b'a')), (2, None), (3, Some(b'c')), (4, Some(b'd'))]);
    }
}
