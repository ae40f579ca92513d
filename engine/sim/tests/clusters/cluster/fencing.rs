//! A stopped broker is fenced, and returns to the cluster after its restart.

use std::time::Duration;

use wire::{ErrorCode, Message, Reader};

use super::{BROKERS, Cluster, SETTLED, id};

#[test]
fn cluster_survives_a_broker_failure_and_readmits_the_broker() {
    for seed in 0..6 {
        let mut cluster = Cluster::start(seed);
        assert_eq!(cluster.create(0, "before", 3), ErrorCode::None);
        let gone = seed as usize % BROKERS;
        cluster.kill(gone);
        cluster.universe.pass(SETTLED);
        let here = (gone + 1) % BROKERS;
        let (leaders, brokers) = cluster.leaders(here, "before");
        assert!(!brokers.contains(&id(gone)) && !leaders.contains(&id(gone)), "{leaders:?} of {brokers:?}");
        assert_eq!(cluster.create(here, "meanwhile", 3), ErrorCode::None);
        cluster.start_all();
        cluster.universe.pass(Duration::from_secs(1));
        let (mut leaders, brokers) = cluster.leaders(gone, "before");
        leaders.sort_unstable();
        assert_eq!((leaders, brokers), (vec![1, 2, 3], vec![1, 2, 3]), "seed {seed}");
        assert_eq!(cluster.leaders(gone, "meanwhile").0.len(), 3);
    }
}

#[test]
fn describe_cluster_lists_a_fenced_broker_only_on_request() {
    let mut cluster = Cluster::start(2);
    cluster.kill(2);
    cluster.universe.pass(SETTLED);
    let brokers = |include_fenced_brokers| {
        cluster.ask(0, async move |connection| {
            let request = wire::describe_cluster::Request { include_fenced_brokers, ..Default::default() };
            let bytes = connection.call(2, &request).await.expect("an answer");
            let response =
                wire::describe_cluster::Response::decode(2, &mut Reader::new(&bytes)).expect("it parses");
            response.brokers.iter().map(|broker| (broker.broker_id, broker.is_fenced)).collect::<Vec<_>>()
        })
    };
    assert_eq!(brokers(false), [(1, false), (2, false)]);
    assert_eq!(brokers(true), [(1, false), (2, false), (3, true)]);
}
