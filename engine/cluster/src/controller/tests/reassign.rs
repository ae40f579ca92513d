//! Partition reassignment.

use base::{LeaderEpoch, NodeId, PartitionKey};

use super::membership::registration;
use super::*;

fn nodes(ids: &[i32]) -> Vec<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

impl Cluster {
    fn reassign(&mut self, replicas: Option<&[i32]>, may_resize: bool) -> Result<(), ControllerError> {
        let request = ReassignPartition { topic: "t".into(), index: 0, replicas: replicas.map(nodes) };
        let mut decision = reassign(self.cx(), &[request], may_resize);
        self.apply(&decision.records);
        decision.replies.pop().unwrap()
    }

    /// Applies an ISR change from the leader, then completes any reassignments that are ready.
    fn in_sync(&mut self, key: PartitionKey, ids: &[i32]) {
        let (leader, epoch) = (self.state(key).leader.unwrap(), self.state(key).leader_epoch);
        self.apply(&isr_records(
            &self.image,
            leader,
            &[IsrChange::new(&self.image, key, epoch, &nodes(ids))],
        ));
        let records = complete_reassignments(self.cx());
        self.apply(&records);
    }

    fn replicas(&self, key: PartitionKey) -> Vec<i32> {
        self.state(key).replicas.iter().map(|node| node.0).collect()
    }
}

/// Four brokers and one partition on brokers 1 to 3.
fn with_four_brokers() -> (Cluster, PartitionKey) {
    let (mut cluster, key) = Cluster::with_three_brokers();
    cluster.register(&registration(4, 1), false);
    (cluster, key)
}

#[test]
fn old_replicas_stay_until_the_new_ones_are_in_sync() {
    let (mut cluster, key) = with_four_brokers();
    cluster.reassign(Some(&[4, 2, 3]), false).unwrap();
    let state = cluster.state(key);
    assert_eq!((state.adding(), state.removing(), state.replication_factor()), (nodes(&[4]), nodes(&[1]), 3));
    assert_eq!(
        (cluster.replicas(key), cluster.leader_and_isr(key)),
        (vec![4, 2, 3, 1], (Some(1), vec![2, 3, 1]))
    );
    assert_eq!(complete_reassignments(cluster.cx()), [], "broker 4 has not caught up");
    let epoch = cluster.state(key).leader_epoch;
    cluster.in_sync(key, &[1, 2, 3, 4]);
    assert_eq!(
        (cluster.replicas(key), cluster.leader_and_isr(key)),
        (vec![4, 2, 3], (Some(4), vec![4, 2, 3]))
    );
    assert_eq!(cluster.state(key).leader_epoch, LeaderEpoch(epoch.0 + 1));
    assert_eq!(cluster.state(key).reassignment, None);
}

#[test]
fn cancelling_a_reassignment_restores_the_original_replicas() {
    let (mut cluster, key) = with_four_brokers();
    assert_eq!(error_kind(cluster.reassign(None, true)), ControllerErrorKind::NoReassignmentInProgress);
    cluster.reassign(Some(&[4, 3]), true).unwrap();
    cluster.reassign(Some(&[3, 4]), true).unwrap();
    assert_eq!(cluster.replicas(key), [3, 4, 1, 2]);
    cluster.reassign(None, true).unwrap();
    assert_eq!(
        (cluster.replicas(key), cluster.leader_and_isr(key)),
        (vec![1, 2, 3], (Some(1), vec![1, 2, 3]))
    );
    assert_eq!(cluster.state(key).leader_epoch, LeaderEpoch(1), "adding broker 4 bumped the leader epoch");
}

#[test]
fn a_stale_isr_change_is_ignored_after_a_replica_is_removed_and_added_again() {
    let (mut cluster, key) = with_four_brokers();
    let isr_change =
        [IsrChange::new(&cluster.image, key, cluster.state(key).leader_epoch, &nodes(&[1, 2, 3]))];
    cluster.reassign(Some(&[1, 2]), true).unwrap();
    cluster.reassign(Some(&[1, 2, 3]), true).unwrap();
    assert_eq!(isr_records(&cluster.image, NodeId(1), &isr_change), [], "broker 3 has discarded its log");
    assert_eq!(cluster.leader_and_isr(key), (Some(1), vec![1, 2]));
}

#[test]
fn a_reassignment_that_adds_no_replicas_completes_immediately() {
    let (mut cluster, key) = with_four_brokers();
    cluster.reassign(Some(&[3, 1, 2]), false).unwrap();
    assert_eq!((cluster.replicas(key), cluster.state(key).reassignment.clone()), (vec![3, 1, 2], None));
    assert_eq!(
        error_kind(cluster.reassign(Some(&[3]), false)),
        ControllerErrorKind::InvalidReplicationFactor
    );
    cluster.reassign(Some(&[3]), true).unwrap();
    assert_eq!((cluster.replicas(key), cluster.leader_and_isr(key)), (vec![3], (Some(3), vec![3])));
}

#[test]
fn old_replicas_stay_while_a_target_replica_lags_or_the_isr_is_too_small() {
    let (mut cluster, key) = with_four_brokers();
    let set = |value: &str| MetadataRecord::ConfigSet {
        resource: metadata::ConfigResource::Topic(key.topic),
        name: "min.insync.replicas".to_owned(),
        value: value.to_owned(),
    };
    cluster.apply(&[set("2")]);
    cluster.in_sync(key, &[1, 2]);
    cluster.reassign(Some(&[1, 3]), true).unwrap();
    assert_eq!(cluster.replicas(key), [1, 3, 2], "broker 3 is live but lagging");
    cluster.fence(&registration(3, 1), &[1, 2]);
    assert_eq!(complete_reassignments(cluster.cx()), [], "the ISR would be below min.insync.replicas");
    cluster.apply(&[set("1")]);
    let records = complete_reassignments(cluster.cx());
    cluster.apply(&records);
    assert_eq!((cluster.replicas(key), cluster.leader_and_isr(key)), (vec![1, 3], (Some(1), vec![1])));
}

#[test]
fn invalid_replica_lists_are_rejected() {
    let (mut cluster, key) = with_four_brokers();
    for wrong in [&[][..], &[1, 1, 2], &[1, 2, 9]] {
        assert_eq!(
            error_kind(cluster.reassign(Some(wrong), true)),
            ControllerErrorKind::InvalidReplicaAssignment
        );
    }
    let request = |index| ReassignPartition { topic: "t".into(), index, replicas: Some(nodes(&[4])) };
    let twice = reassign(cluster.cx(), &[request(0), request(0), request(1)], true);
    let kinds: Vec<ControllerErrorKind> = twice.replies.into_iter().map(error_kind).collect();
    assert_eq!(
        kinds,
        [
            ControllerErrorKind::InvalidRequest,
            ControllerErrorKind::InvalidRequest,
            ControllerErrorKind::UnknownTopicOrPartition
        ]
    );
    assert_eq!((twice.records, cluster.replicas(key)), (Vec::new(), vec![1, 2, 3]));
}

#[test]
fn an_internal_topic_gains_replicas_one_partition_at_a_time_as_brokers_join() {
    let mut cluster = Cluster::new(&[("node.id", "1")]);
    cluster.register(&registration(1, 1), false);
    let topic = cluster.create_named("internal", 6);
    let raise = |cluster: &Cluster| raise_replication(cluster.cx(), "internal", 3);
    assert_eq!(raise(&cluster), None, "no other broker is available");
    (2..=4).for_each(|node| cluster.register(&registration(node, 1), false));
    for index in 0..6 {
        let record = raise(&cluster).expect("the partition needs more replicas");
        cluster.apply(&[record]);
        assert_eq!(raise(&cluster), None, "only one partition is reassigned at a time");
        let key = PartitionKey { topic, index };
        assert_eq!(cluster.state(key).adding().len(), 2);
        cluster.in_sync(key, &[1, 2, 3, 4]);
    }
    assert_eq!(raise(&cluster), None);
    let partitions = &cluster.image.topic("internal").unwrap().partitions;
    let firsts = |node: i32| partitions.iter().filter(|p| p.replicas[0] == NodeId(node)).count();
    assert!((1..=4).all(|node| (1..=2).contains(&firsts(node))), "{partitions:?}");
    assert!(partitions.iter().all(|p| p.replicas.len() == 3 && p.isr.len() == 3));
}

#[test]
fn a_requested_preferred_election_takes_effect_immediately() {
    let (mut cluster, key) = with_four_brokers();
    let elect = |cluster: &Cluster, index| elect_preferred(cluster.cx(), &[("t".into(), index)]);
    assert_eq!(error_kind(elect(&cluster, 0).replies.remove(0)), ControllerErrorKind::ElectionNotNeeded);
    assert_eq!(
        error_kind(elect(&cluster, 1).replies.remove(0)),
        ControllerErrorKind::UnknownTopicOrPartition
    );
    cluster.fence(&registration(1, 1), &[2, 3]);
    assert_eq!(
        error_kind(elect(&cluster, 0).replies.remove(0)),
        ControllerErrorKind::PreferredLeaderNotAvailable
    );
    cluster.register(&registration(1, 2), false);
    cluster.in_sync(key, &[1, 2, 3]);
    let decision = elect(&cluster, 0);
    cluster.apply(&decision.records);
    assert_eq!((decision.replies, cluster.leader_and_isr(key)), (vec![Ok(())], (Some(1), vec![1, 2, 3])));
}
