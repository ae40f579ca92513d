//! Rack-aware placement and cordoned brokers.

use std::collections::BTreeSet;

use base::{LeaderEpoch, PartitionKey};

use super::membership::registration;
use super::*;

/// A cluster with one broker per item of `racks`, numbered from 1.
pub(super) fn with_racks(racks: &[&str]) -> Cluster {
    let mut cluster = Cluster::new(&[("node.id", "1")]);
    for (node, rack) in (1..).zip(racks) {
        let mut member = registration(node, 1);
        member.broker.rack = Some((*rack).to_owned());
        cluster.register(&member, false);
    }
    cluster
}

fn cordon(cluster: &mut Cluster, node: i32) {
    let resource = ConfigResource::Broker(NodeId(node));
    cluster.apply(&[MetadataRecord::ConfigSet { resource, name: CORDONED.into(), value: "*".into() }]);
}

/// Creates a topic and returns the replicas of each partition.
pub(super) fn placed(
    cluster: &mut Cluster,
    name: &str,
    partitions: i32,
    replication_factor: i16,
) -> Vec<Vec<i32>> {
    cluster.create_one(CreateTopic { replication_factor, ..topic_request(name, partitions) }).unwrap();
    let topic = cluster.image.topic(name).unwrap();
    topic.partitions.iter().map(|p| p.replicas.iter().map(|node| node.0).collect()).collect()
}

#[test]
fn replicas_span_racks_and_leaders_are_balanced() {
    let racks = ["a", "a", "a", "b", "b", "c"];
    let mut cluster = with_racks(&racks);
    let all = placed(&mut cluster, "t", 60, 3);
    for replicas in &all {
        let used: BTreeSet<&str> = replicas.iter().map(|node| racks[*node as usize - 1]).collect();
        assert_eq!(used.len(), 3, "{replicas:?}");
    }
    for node in 1..=6 {
        assert_eq!(all.iter().filter(|replicas| replicas[0] == node).count(), 10, "led by {node}");
    }
    let four = placed(&mut cluster, "u", 1, 4).remove(0);
    assert!(four.contains(&6) && four.len() == 4, "more replicas than racks: {four:?}");
}

#[test]
fn internal_topic_prefers_other_racks_for_new_replicas() {
    let mut cluster = with_racks(&["a", "a", "b"]);
    let topic = cluster.create_one(topic_request("t", 1)).unwrap().id;
    let key = PartitionKey { topic, index: 0 };
    let mut state = cluster.image.partition(key).unwrap().clone();
    (state.replicas, state.isr) = (vec![NodeId(1)], vec![NodeId(1)]);
    (state.leader, state.leader_epoch) = (Some(NodeId(1)), LeaderEpoch(1));
    state.partition_epoch += 1;
    cluster.apply(&[MetadataRecord::PartitionChanged { key, state }]);
    let record = raise_replication(cluster.cx(), "t", 2).expect("the partition needs a second replica");
    cluster.apply(&[record]);
    let mut replicas = cluster.image.partition(key).unwrap().replicas.clone();
    replicas.sort_unstable();
    assert_eq!(replicas, [NodeId(1), NodeId(3)]);
}

#[test]
fn a_cordoned_broker_gets_no_new_replicas() {
    let mut cluster = with_racks(&["a", "b", "c"]);
    cordon(&mut cluster, 3);
    let all = placed(&mut cluster, "t", 10, 2);
    assert!(all.iter().all(|replicas| !replicas.contains(&3)), "{all:?}");
    let three = CreateTopic { replication_factor: 3, ..topic_request("u", 1) };
    assert_eq!(error_kind(cluster.create_one(three)), ControllerErrorKind::InvalidReplicationFactor);
    assert_eq!(cluster.cx().internal_replication(3), 2);
    assert_eq!(raise_replication(cluster.cx(), "t", 3), None);
    let by_name = CreateTopic { assignments: vec![(0, vec![NodeId(3)])], ..CreateTopic::with_defaults("v") };
    assert_eq!(error_kind(cluster.create_one(by_name)), ControllerErrorKind::InvalidReplicaAssignment);
}

#[test]
fn unregistering_a_broker_removes_its_cordon() {
    let mut cluster = with_racks(&["a", "b"]);
    cordon(&mut cluster, 2);
    let settings = Cluster::new(&[("node.id", "2"), (CORDONED, "*")]).settings;
    cluster.apply(&LocalCordon::new(&settings, vec!["/data".into()]).records(&cluster.image));
    cluster.fence(&registration(2, 1), &[1]);
    let gone = unregister(&cluster.image, NodeId(2), &[NodeId(1)]).expect("the broker has no replicas");
    cluster.apply(&gone);
    assert!(!is_cordoned(&cluster.image, NodeId(2)));
}
