use base::{CoreId, LeaderEpoch};
use metadata::{Broker, Endpoint};

use super::*;

fn a_start() -> BrokerStart {
    let endpoint = Endpoint { name: "PLAINTEXT".into(), host: "127.0.0.1".into(), port: 9092 };
    BrokerStart {
        cluster: Uuid::from_u128(5),
        broker: Broker { rack: None, endpoints: vec![endpoint] },
        unclean: false,
        unflushed: Default::default(),
    }
}

fn started(cluster: &mut Cluster, start: &BrokerStart) -> usize {
    let records = start_records(cluster.cx(), start);
    cluster.apply(&records);
    records.len()
}

#[test]
fn the_first_start_creates_the_cluster_and_an_unchanged_restart_writes_nothing() {
    let mut cluster = Cluster::new(&[]);
    assert_eq!(started(&mut cluster, &a_start()), 3);
    assert_eq!(cluster.image.cluster(), Some(Uuid::from_u128(5)));
    assert!(!needs_migration(&cluster.image));
    cluster.create_named("t", 4);
    assert_eq!(started(&mut cluster, &BrokerStart { cluster: Uuid::from_u128(6), ..a_start() }), 0);
    let mut moved = a_start();
    moved.broker.endpoints[0].port = 9093;
    assert_eq!(started(&mut cluster, &moved), 1);
    assert_eq!(cluster.image.broker(NodeId(1)), Some(&moved.broker));
}

#[test]
fn only_partitions_of_removed_cores_move() {
    let mut cluster = Cluster::new(&[]);
    cluster.cores = 4;
    cluster.create_named("t", 8);
    started(&mut cluster, &a_start());
    let before = cluster.image.topic("t").unwrap().partitions.clone();
    cluster.cores = 3;
    assert_eq!(started(&mut cluster, &a_start()), 2);
    assert_eq!(cluster.partitions_per_core(), [3, 3, 2]);
    for (old, new) in before.iter().zip(&cluster.image.topic("t").unwrap().partitions) {
        let orphan = old.core_number(NodeId(1)) == CoreId(3);
        assert_eq!(old.core_number(NodeId(1)) == new.core_number(NodeId(1)), !orphan);
        assert_eq!(new.partition_epoch, i32::from(orphan));
        assert_eq!(new.leader_epoch, old.leader_epoch);
    }
}

#[test]
fn partitions_spread_over_added_cores_after_the_start() {
    let mut cluster = Cluster::new(&[]);
    cluster.cores = 1;
    cluster.create_named("t", 9);
    started(&mut cluster, &a_start());
    cluster.cores = 4;
    assert_eq!(started(&mut cluster, &a_start()), 0);
    assert_eq!(cluster.rebalance_cores(NodeId(1), 4), 6);
    let mut counts = cluster.partitions_per_core();
    counts.sort_unstable();
    assert_eq!(counts, [2, 2, 2, 3]);
    assert_eq!(started(&mut cluster, &a_start()), 0, "the next start moves no partition");
}

#[test]
fn unclean_start_bumps_leader_epochs_of_relaxed_topics_only() {
    let mut cluster = Cluster::new(&[]);
    cluster.create_named("durable", 1);
    let configs = vec![("flush.messages".to_owned(), Some("1000".to_owned()))];
    cluster.create_one(CreateTopic { configs, ..topic_request("relaxed", 2) }).unwrap();
    started(&mut cluster, &a_start());
    assert_eq!(started(&mut cluster, &BrokerStart { unclean: true, ..a_start() }), 2);
    let epochs = |name: &str| -> Vec<LeaderEpoch> {
        cluster.image.topic(name).unwrap().partitions.iter().map(|p| p.leader_epoch).collect()
    };
    assert_eq!(epochs("durable"), [LeaderEpoch(0)]);
    assert_eq!(epochs("relaxed"), [LeaderEpoch(1), LeaderEpoch(1)]);
}
