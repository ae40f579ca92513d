//! Broker registration and fencing.

use base::io::Address;
use base::{LeaderEpoch, NodeId, Offset, PartitionKey};
use metadata::{Broker, BrokerSession, Endpoint, PartitionState, ReplicaKey};

use super::*;

pub(super) fn registration(node: i32, number: u128) -> BrokerRegistration {
    let (directory, incarnation) = (Uuid::from_u128(node as u128), Uuid::from_u128(number));
    BrokerRegistration {
        cluster: Uuid::from_u128(1),
        node: NodeId(node),
        broker: Broker {
            rack: None,
            endpoints: vec![Endpoint { name: "PLAINTEXT".into(), host: "broker".into(), port: 9092 }],
        },
        session: BrokerSession { directory, incarnation, cores: 1, is_fenced: false },
        address: Address { host: format!("broker-{node}"), port: 9094 },
        unclean: true,
    }
}

impl Cluster {
    pub(super) fn register(&mut self, registration: &BrokerRegistration, is_relaxed: bool) {
        let own = ReplicaKey { node: registration.node, directory: registration.session.directory };
        let start = StartingDirectory { own, is_rolled_back: false, reported_index: 0 };
        self.apply(&absent_replica_records(&self.image, start, |_| false));
        loop {
            let records = register_records(&self.image, registration, |_| is_relaxed, |_| false);
            if records.is_empty() {
                return;
            }
            self.apply(&records);
        }
    }

    pub(super) fn fence(&mut self, registration: &BrokerRegistration, reachable: &[i32]) {
        let is_reachable = |node: NodeId| reachable.contains(&node.0);
        let records =
            fence_records(&self.image, registration.node, registration.session.incarnation, is_reachable);
        self.apply(&records);
    }

    /// Holds the pending leader elections, in which all reachable replicas report identical logs.
    fn elect(&mut self, reachable: &[i32]) {
        let log = LogReport {
            leader_epoch: LeaderEpoch(i32::MAX),
            last_epoch: LeaderEpoch(0),
            log_end: Offset(1),
            high_watermark: Offset(1),
            is_writable: true,
            is_corrupt: false,
        };
        let is_up = |node: NodeId| reachable.contains(&node.0) && self.image.is_live(node);
        let input = ElectionInput {
            report: &|_| Some(log),
            is_connected: &is_up,
            may_lead: &is_up,
            is_overdue: true,
        };
        let pending = pending_elections(&self.image, is_up).into_iter();
        let records: Vec<_> = pending.filter_map(|key| elect_longest_log(&self.image, key, input)).collect();
        self.apply(&records);
    }

    /// Three brokers and one partition that is replicated on all of them and led by broker 1.
    pub(super) fn with_three_brokers() -> (Cluster, PartitionKey) {
        let mut cluster = Cluster::new(&[("node.id", "1")]);
        (1..=3).for_each(|node| cluster.register(&registration(node, 1), false));
        let request = CreateTopic { replication_factor: 3, ..topic_request("t", 1) };
        let key = PartitionKey { topic: cluster.create_one(request).unwrap().id, index: 0 };
        assert_eq!(cluster.leader_and_isr(key), (Some(1), vec![1, 2, 3]));
        (cluster, key)
    }

    pub(super) fn state(&self, key: PartitionKey) -> &PartitionState {
        self.image.partition(key).unwrap()
    }

    pub(super) fn leader_and_isr(&self, key: PartitionKey) -> (Option<i32>, Vec<i32>) {
        let state = self.state(key);
        (state.leader.map(|node| node.0), state.isr.iter().map(|node| node.0).collect())
    }
}

#[test]
fn a_reachable_isr_member_replaces_a_fenced_leader() {
    let (mut cluster, key) = Cluster::with_three_brokers();
    cluster.fence(&registration(1, 1), &[3]);
    assert_eq!(cluster.leader_and_isr(key), (Some(3), vec![2, 3]));
    assert_eq!(cluster.state(key).leader_epoch, LeaderEpoch(1));
    cluster.fence(&registration(3, 1), &[]);
    assert_eq!(cluster.leader_and_isr(key), (None, vec![2, 3]), "broker 3 has all acknowledged records");
    cluster.register(&registration(1, 2), false);
    assert_eq!(cluster.leader_and_isr(key), (None, vec![2, 3]), "broker 1 may lack records");
    cluster.register(&registration(3, 2), false);
    cluster.elect(&[1, 3]);
    assert_eq!(cluster.leader_and_isr(key), (Some(3), vec![3]));
    assert_eq!(
        fence_records(&cluster.image, NodeId(3), Uuid::from_u128(1), |_| true),
        [],
        "a stale incarnation cannot be fenced"
    );
}

#[test]
fn a_broker_is_fenced_in_one_batch_and_may_register_the_same_incarnation_again() {
    let (mut cluster, key) = Cluster::with_three_brokers();
    let fence = |cluster: &Cluster| fence_records(&cluster.image, NodeId(1), Uuid::from_u128(1), |_| true);
    let records = fence(&cluster);
    assert!(completes_fencing(&records) && !completes_fencing(&records[..1]), "partition changes come first");
    cluster.apply(&records);
    assert!(completes_fencing(&fence(&cluster)), "the broker is already fenced");
    cluster.register(&registration(1, 1), false);
    assert_eq!(cluster.leader_and_isr(key), (Some(2), vec![2, 3]));
    assert_ne!(fence(&cluster), [], "another call would fence the broker again");
}

#[test]
fn a_quickly_restarted_broker_stays_in_the_isr_unless_the_topic_is_relaxed() {
    for (is_relaxed, leader, isr) in [(false, Some(1), vec![1, 2, 3]), (true, Some(2), vec![2, 3])] {
        let (mut cluster, key) = Cluster::with_three_brokers();
        let epoch = cluster.state(key).leader_epoch;
        cluster.register(&registration(1, 2), is_relaxed);
        cluster.elect(&[1, 2, 3]);
        assert_eq!(cluster.leader_and_isr(key), (leader, isr));
        assert!(cluster.state(key).leader_epoch > epoch, "a restart bumps the leader epoch");
    }
}

#[test]
fn a_leaderless_partition_elects_an_isr_member_once_one_is_reachable() {
    let (mut cluster, key) = Cluster::with_three_brokers();
    // No other broker is reachable when the leader is fenced.
    cluster.fence(&registration(1, 1), &[]);
    cluster.elect(&[]);
    assert_eq!(cluster.leader_and_isr(key), (None, vec![1, 2, 3]));
    cluster.elect(&[1, 3]);
    assert_eq!(cluster.leader_and_isr(key), (Some(3), vec![3]), "broker 1 is fenced");
    assert_eq!(cluster.state(key).leader_epoch, LeaderEpoch(2));
    assert_eq!(pending_elections(&cluster.image, |_| true), [], "the partition has a leader");
}

#[test]
fn a_crash_during_registration_does_not_block_elections() {
    for is_relaxed in [false, true] {
        let (mut cluster, key) = Cluster::with_three_brokers();
        // The previous incarnation is fenced, but the new one never finishes registering.
        let records = register_records(&cluster.image, &registration(1, 2), |_| is_relaxed, |_| false);
        cluster.apply(&records);
        assert_eq!(cluster.leader_and_isr(key).0, None);
        cluster.elect(&[2, 3]);
        assert_eq!(cluster.leader_and_isr(key), (Some(2), vec![2, 3]));
    }
}

#[test]
fn a_fenced_broker_does_not_assign_new_partitions_to_itself() {
    let (mut cluster, old) = Cluster::with_three_brokers();
    // Broker 1, which is fenced here, is also the broker that places the new partitions.
    cluster.fence(&registration(1, 1), &[2, 3]);
    let two = CreateTopic { replication_factor: 2, ..topic_request("two", 4) };
    let topic = cluster.create_one(two).unwrap().id;
    for index in 0..4 {
        let state = cluster.state(PartitionKey { topic, index });
        assert!(!state.replicas.contains(&NodeId(1)), "{state:?}");
    }
    let four = CreateTopic { replication_factor: 4, ..topic_request("four", 1) };
    assert_eq!(error_kind(cluster.create_one(four)), ControllerErrorKind::InvalidReplicationFactor);
    cluster.fence(&registration(2, 1), &[3]);
    cluster.fence(&registration(3, 1), &[]);
    assert_eq!(
        error_kind(cluster.create_one(topic_request("one", 1))),
        ControllerErrorKind::InvalidReplicationFactor,
        "no broker is live"
    );
    // An election replaces a fenced broker that is still recorded as the leader.
    let (mut cluster, key) = Cluster::with_three_brokers();
    let session = BrokerSession { is_fenced: true, ..registration(1, 1).session };
    cluster.apply(&[MetadataRecord::BrokerSession { node: NodeId(1), session }]);
    cluster.elect(&[2, 3]);
    assert_eq!((key, cluster.leader_and_isr(key)), (old, (Some(2), vec![2, 3])));
}

#[test]
fn a_new_replica_on_a_fenced_broker_starts_outside_the_isr() {
    let (mut cluster, key) = Cluster::with_three_brokers();
    let wanted = [NewPartitions { name: "t".into(), partitions: 4, assignments: None }];
    cluster.fence(&registration(3, 1), &[1, 2]);
    let grown = add_partitions(cluster.cx(), &wanted, &[], false);
    cluster.apply(&grown.records);
    let last = PartitionKey { index: 3, ..key };
    assert_eq!(cluster.state(last).replicas[2], NodeId(3));
    assert_eq!(cluster.state(last).isr, cluster.state(last).replicas[..2]);
    assert_eq!(cluster.cx().internal_replication(3), 3);
}

#[test]
fn an_already_fenced_broker_leaves_the_isr_if_it_may_have_lost_records() {
    for (may_lack, leader, isr) in [(false, Some(1), vec![1, 2, 3]), (true, Some(2), vec![2, 3])] {
        let (mut cluster, key) = Cluster::with_three_brokers();
        // Broker 1 stays in the ISR because no other broker can take over.
        cluster.fence(&registration(1, 1), &[]);
        cluster.register(&registration(1, 2), may_lack);
        cluster.elect(&[1, 2, 3]);
        assert_eq!(cluster.leader_and_isr(key), (leader, isr));
    }
    // A broker that registers again with the same incarnation has not restarted, so it has lost no records.
    let (mut cluster, key) = Cluster::with_three_brokers();
    cluster.fence(&registration(1, 1), &[]);
    cluster.register(&registration(1, 1), true);
    cluster.elect(&[1, 2, 3]);
    assert_eq!(cluster.leader_and_isr(key), (Some(1), vec![1, 2, 3]));
}

#[test]
fn the_last_isr_member_leads_again_even_if_it_may_have_lost_records() {
    let (mut cluster, key) = Cluster::with_three_brokers();
    cluster.fence(&registration(2, 1), &[1, 3]);
    cluster.fence(&registration(3, 1), &[1]);
    cluster.register(&registration(1, 2), true);
    cluster.elect(&[1, 2, 3]);
    assert_eq!(cluster.leader_and_isr(key), (Some(1), vec![1]));
}

#[test]
fn leadership_moves_when_the_leader_cannot_write() {
    let (mut cluster, key) = Cluster::with_three_brokers();
    let give_up = |cluster: &Cluster, leader: i32, reachable: &[i32]| {
        unwritable_leader_records(&cluster.image, NodeId(leader), &[key], |node| reachable.contains(&node.0))
    };
    assert_eq!(give_up(&cluster, 2, &[1, 2, 3]), [], "broker 2 is not the leader");
    assert_eq!(give_up(&cluster, 1, &[1]), [], "no other broker is available");
    let records = give_up(&cluster, 1, &[1, 3]);
    cluster.apply(&records);
    assert_eq!(cluster.leader_and_isr(key), (Some(3), vec![2, 3]));
}

#[test]
fn only_the_current_leader_can_change_the_isr() {
    let (mut cluster, key) = Cluster::with_three_brokers();
    let isr_change =
        |image: &Image, epoch| [IsrChange::new(image, key, LeaderEpoch(epoch), &[1, 2].map(NodeId))];
    assert_eq!(
        isr_records(&cluster.image, NodeId(1), &isr_change(&cluster.image, 3)),
        [],
        "wrong leader epoch"
    );
    assert_eq!(isr_records(&cluster.image, NodeId(2), &isr_change(&cluster.image, 0)), [], "not the leader");
    let records = isr_records(&cluster.image, NodeId(1), &isr_change(&cluster.image, 0));
    cluster.apply(&records);
    assert_eq!(cluster.leader_and_isr(key), (Some(1), vec![1, 2]));
    cluster.fence(&registration(2, 1), &[1]);
    assert_eq!(
        isr_records(&cluster.image, NodeId(1), &isr_change(&cluster.image, 0)),
        [],
        "broker 2 is fenced"
    );
}

#[test]
fn the_preferred_leader_is_restored_once_it_is_stable_and_in_sync() {
    let (mut cluster, key) = Cluster::with_three_brokers();
    cluster.fence(&registration(1, 1), &[2, 3]);
    cluster.register(&registration(1, 2), false);
    assert_eq!(preferred_leader_records(&cluster.image, |_| true), [], "broker 1 is not in the ISR");
    let all = [1, 2, 3].map(NodeId).to_vec();
    let records = isr_records(
        &cluster.image,
        NodeId(2),
        &[IsrChange::new(&cluster.image, key, cluster.state(key).leader_epoch, &all)],
    );
    cluster.apply(&records);
    assert_eq!(preferred_leader_records(&cluster.image, |_| false), [], "broker 1 is not stable yet");
    let records = preferred_leader_records(&cluster.image, |_| true);
    cluster.apply(&records);
    assert_eq!(cluster.leader_and_isr(key), (Some(1), vec![1, 2, 3]));
}

#[test]
fn manual_assignments_must_have_equal_replica_counts() {
    let (mut cluster, key) = Cluster::with_three_brokers();
    let on = |nodes: &[i32]| nodes.iter().copied().map(NodeId).collect::<Vec<_>>();
    let manual = |second: &[i32]| CreateTopic {
        partitions: -1,
        replication_factor: -1,
        assignments: vec![(0, on(&[1, 2])), (1, on(second))],
        ..CreateTopic::with_defaults("by-hand")
    };
    assert_eq!(error_kind(cluster.create_one(manual(&[3]))), ControllerErrorKind::InvalidReplicaAssignment);
    assert_eq!(cluster.create_one(manual(&[3, 1])).unwrap().replication_factor, 2);
    assert_eq!(cluster.state(key).replicas.len(), 3);
}

#[test]
fn a_broker_with_a_new_directory_leaves_every_isr() {
    let (mut cluster, key) = Cluster::with_three_brokers();
    let alone = PartitionKey { topic: cluster.create_named("alone", 1), index: 0 };
    let manual = MetadataRecord::PartitionChanged {
        key: alone,
        state: PartitionState {
            replicas: vec![NodeId(3)],
            isr: vec![NodeId(3)],
            leader: Some(NodeId(3)),
            partition_epoch: 1,
            ..cluster.state(alone).clone()
        },
    };
    cluster.apply(&[manual]);
    // No broker is available to take over.
    (1..=3).for_each(|node| cluster.fence(&registration(node, 1), &[]));
    assert_eq!(cluster.leader_and_isr(key), (None, vec![1, 2, 3]));
    let mut replaced = registration(3, 2);
    replaced.session.directory = Uuid::from_u128(33);
    cluster.register(&replaced, false);
    assert_eq!(cluster.leader_and_isr(key), (None, vec![1, 2]), "the new directory has no records");
    assert_eq!(cluster.leader_and_isr(alone), (None, vec![]), "the only replica needs an unclean election");
    cluster.register(&registration(2, 2), false);
    cluster.elect(&[1, 2, 3]);
    assert_eq!(cluster.leader_and_isr(key), (Some(2), vec![2]));
}

#[test]
fn a_broker_can_be_unregistered_once_it_is_fenced_and_has_no_replicas() {
    let (mut cluster, _) = Cluster::with_three_brokers();
    cluster.register(&registration(4, 1), false);
    let error_message = |cluster: &Cluster, node: i32| {
        unregister(&cluster.image, NodeId(node), &[NodeId(1), NodeId(2)]).expect_err("refused").message
    };
    assert!(error_message(&cluster, 3).contains("holds replicas of 1 partition(s), including topic t"));
    assert!(error_message(&cluster, 4).contains("is running"));
    assert!(error_message(&cluster, 5).contains("there is no broker 5"));
    cluster.fence(&registration(4, 1), &[]);
    let gone = unregister(&cluster.image, NodeId(4), &[]).expect("the broker is fenced and empty");
    cluster.apply(&gone);
    assert_eq!((cluster.image.broker(NodeId(4)), cluster.image.session(NodeId(4))), (None, None));
}
