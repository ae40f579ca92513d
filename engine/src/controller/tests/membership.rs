//! Brokers begin their lives, and end them.

use super::*;
use crate::base::{LeaderEpoch, NodeId, Offset, PartitionKey};
use crate::io::Address;
use crate::metadata::{Broker, BrokerSession, PartitionState};

pub(super) fn life(node: i32, number: u128) -> Life {
    let (directory, incarnation) = (Uuid::from_u128(node as u128), Uuid::from_u128(number));
    Life {
        cluster: Uuid::from_u128(1),
        node: NodeId(node),
        broker: Broker { rack: None, endpoints: Vec::new() },
        session: BrokerSession { directory, incarnation, cores: 1, is_fenced: false },
        address: Address { host: format!("broker-{node}"), port: 9094 },
        unclean: true,
    }
}

impl Cluster {
    pub(super) fn begin(&mut self, life: &Life, is_relaxed: bool) {
        loop {
            let records = register_records(&self.image, life, |_| is_relaxed, |_| false);
            if records.is_empty() {
                return;
            }
            self.apply(&records);
        }
    }

    pub(super) fn fence(&mut self, life: &Life, reachable: &[i32]) {
        let is_there = |node: NodeId| reachable.contains(&node.0);
        let records = fence_records(&self.image, life.node, life.session.incarnation, is_there);
        self.apply(&records);
    }

    /// Holds the pending elections among equal logs.
    fn elect(&mut self, reachable: &[i32]) {
        let log = LogReport {
            leader_epoch: LeaderEpoch(i32::MAX),
            last_epoch: LeaderEpoch(0),
            log_end: Offset(1),
            high_watermark: Offset(1),
            is_writable: true,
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

    /// Three brokers, and a partition that all of them have, led by the first.
    pub(super) fn of_three() -> (Cluster, PartitionKey) {
        let mut cluster = Cluster::new(&[("node.id", "1")]);
        (1..=3).for_each(|node| cluster.begin(&life(node, 1), false));
        let asked = CreateTopic { replication_factor: 3, ..asked("t", 1) };
        let key = PartitionKey { topic: cluster.create_one(asked).unwrap().id, index: 0 };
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
fn an_in_sync_replica_that_can_be_reached_leads_instead_of_a_broker_that_is_gone() {
    let (mut cluster, key) = Cluster::of_three();
    cluster.fence(&life(1, 1), &[3]);
    assert_eq!(cluster.leader_and_isr(key), (Some(3), vec![2, 3]));
    assert_eq!(cluster.state(key).leader_epoch, LeaderEpoch(1));
    cluster.fence(&life(3, 1), &[]);
    assert_eq!(cluster.leader_and_isr(key), (None, vec![2, 3]), "it has all that was acknowledged");
    cluster.begin(&life(1, 2), false);
    assert_eq!(cluster.leader_and_isr(key), (None, vec![2, 3]), "it may lack something");
    cluster.begin(&life(3, 2), false);
    cluster.elect(&[1, 3]);
    assert_eq!(cluster.leader_and_isr(key), (Some(3), vec![3]));
    assert_eq!(
        fence_records(&cluster.image, NodeId(3), Uuid::from_u128(1), |_| true),
        [],
        "that life is over"
    );
}

#[test]
fn a_broker_is_fenced_in_one_step_and_may_register_the_same_life_again() {
    let (mut cluster, key) = Cluster::of_three();
    let fence = |cluster: &Cluster| fence_records(&cluster.image, NodeId(1), Uuid::from_u128(1), |_| true);
    let records = fence(&cluster);
    assert!(ends_life(&records) && !ends_life(&records[..1]), "the partitions come first");
    cluster.apply(&records);
    assert!(ends_life(&fence(&cluster)), "nothing is left to do");
    cluster.begin(&life(1, 1), false);
    assert_eq!(cluster.leader_and_isr(key), (Some(2), vec![2, 3]));
    assert_ne!(fence(&cluster), [], "who went on until nothing is left would fence it once more");
}

#[test]
fn a_broker_that_restarts_at_once_stays_in_sync_unless_its_topic_does_not_flush() {
    for (is_relaxed, leader, isr) in [(false, Some(1), vec![1, 2, 3]), (true, Some(2), vec![2, 3])] {
        let (mut cluster, key) = Cluster::of_three();
        let epoch = cluster.state(key).leader_epoch;
        cluster.begin(&life(1, 2), is_relaxed);
        cluster.elect(&[1, 2, 3]);
        assert_eq!(cluster.leader_and_isr(key), (leader, isr));
        assert!(cluster.state(key).leader_epoch > epoch, "no epoch outlives a process");
    }
}

#[test]
fn a_partition_that_nobody_leads_is_led_as_soon_as_an_in_sync_replica_is_there() {
    let (mut cluster, key) = Cluster::of_three();
    // Nobody else can be reached in the moment in which the leader is missed.
    cluster.fence(&life(1, 1), &[]);
    cluster.elect(&[]);
    assert_eq!(cluster.leader_and_isr(key), (None, vec![1, 2, 3]));
    cluster.elect(&[1, 3]);
    assert_eq!(cluster.leader_and_isr(key), (Some(3), vec![3]), "broker 1 is fenced");
    assert_eq!(cluster.state(key).leader_epoch, LeaderEpoch(2));
    assert_eq!(pending_elections(&cluster.image, |_| true), [], "it has a leader");
}

#[test]
fn a_broker_that_dies_again_while_it_begins_takes_no_partition_with_it() {
    for is_relaxed in [false, true] {
        let (mut cluster, key) = Cluster::of_three();
        // Its last life has ended, and the next one never begins.
        let records = register_records(&cluster.image, &life(1, 2), |_| is_relaxed, |_| false);
        cluster.apply(&records);
        assert_eq!(cluster.leader_and_isr(key).0, None);
        cluster.elect(&[2, 3]);
        assert_eq!(cluster.leader_and_isr(key), (Some(2), vec![2, 3]));
    }
}

#[test]
fn a_fenced_broker_is_given_no_new_partitions_by_itself_either() {
    let (mut cluster, old) = Cluster::of_three();
    // The decisions here are those of broker 1.
    cluster.fence(&life(1, 1), &[2, 3]);
    let two = CreateTopic { replication_factor: 2, ..asked("two", 4) };
    let topic = cluster.create_one(two).unwrap().id;
    for index in 0..4 {
        let state = cluster.state(PartitionKey { topic, index });
        assert!(!state.replicas.contains(&NodeId(1)), "{state:?}");
    }
    let three = CreateTopic { replication_factor: 3, ..asked("three", 1) };
    assert_eq!(why(cluster.create_one(three)), Why::InvalidReplicationFactor);
    cluster.fence(&life(2, 1), &[3]);
    cluster.fence(&life(3, 1), &[]);
    assert_eq!(why(cluster.create_one(asked("one", 1))), Why::InvalidReplicationFactor, "nobody is there");
    // Where one leads in name only, another one replaces it.
    let (mut cluster, key) = Cluster::of_three();
    let session = BrokerSession { is_fenced: true, ..life(1, 1).session };
    cluster.apply(&[MetadataRecord::BrokerSession { node: NodeId(1), session }]);
    cluster.elect(&[2, 3]);
    assert_eq!((key, cluster.leader_and_isr(key)), (old, (Some(2), vec![2, 3])));
}

#[test]
fn a_topic_grows_only_while_all_its_replicas_find_a_broker() {
    let (mut cluster, key) = Cluster::of_three();
    let wanted = [GrowTopic { name: "t".into(), partitions: 4, assignments: None }];
    cluster.fence(&life(3, 1), &[1, 2]);
    let refused = grow_topics(cluster.cx(), &wanted, &[], false);
    assert_eq!(refused.records, []);
    assert_eq!(why(refused.replies.into_iter().next().unwrap()), Why::InvalidReplicationFactor);
    cluster.begin(&life(3, 2), false);
    let grown = grow_topics(cluster.cx(), &wanted, &[], false);
    cluster.apply(&grown.records);
    let last = PartitionKey { index: 3, ..key };
    assert_eq!(cluster.state(last).replicas.len(), 3);
}

#[test]
fn a_broker_that_may_lack_records_is_out_of_sync_also_where_it_was_fenced_before_it_is_back() {
    for (may_lack, leader, isr) in [(false, Some(1), vec![1, 2, 3]), (true, Some(2), vec![2, 3])] {
        let (mut cluster, key) = Cluster::of_three();
        // Nobody was there to lead, so it stayed in sync.
        cluster.fence(&life(1, 1), &[]);
        cluster.begin(&life(1, 2), may_lack);
        cluster.elect(&[1, 2, 3]);
        assert_eq!(cluster.leader_and_isr(key), (leader, isr));
    }
    // The same life comes back: it has what it had.
    let (mut cluster, key) = Cluster::of_three();
    cluster.fence(&life(1, 1), &[]);
    cluster.begin(&life(1, 1), true);
    cluster.elect(&[1, 2, 3]);
    assert_eq!(cluster.leader_and_isr(key), (Some(1), vec![1, 2, 3]));
}

#[test]
fn what_a_broker_may_have_lost_it_keeps_where_nobody_else_is_in_sync() {
    let (mut cluster, key) = Cluster::of_three();
    cluster.fence(&life(2, 1), &[1, 3]);
    cluster.fence(&life(3, 1), &[1]);
    cluster.begin(&life(1, 2), true);
    cluster.elect(&[1, 2, 3]);
    assert_eq!(cluster.leader_and_isr(key), (Some(1), vec![1]));
}

#[test]
fn another_broker_leads_what_its_leader_cannot_write() {
    let (mut cluster, key) = Cluster::of_three();
    let give_up = |cluster: &Cluster, leader: i32, there: &[i32]| {
        give_up_records(&cluster.image, NodeId(leader), &[key], |node| there.contains(&node.0))
    };
    assert_eq!(give_up(&cluster, 2, &[1, 2, 3]), [], "it leads nothing here");
    assert_eq!(give_up(&cluster, 1, &[1]), [], "nobody else is there");
    let records = give_up(&cluster, 1, &[1, 3]);
    cluster.apply(&records);
    assert_eq!(cluster.leader_and_isr(key), (Some(3), vec![2, 3]));
}

#[test]
fn a_leader_says_who_is_in_sync_while_it_leads() {
    let (mut cluster, key) = Cluster::of_three();
    let wish = |image: &Image, epoch| [IsrChange::new(image, key, LeaderEpoch(epoch), &[1, 2].map(NodeId))];
    assert_eq!(isr_records(&cluster.image, NodeId(1), &wish(&cluster.image, 3)), [], "under another epoch");
    assert_eq!(isr_records(&cluster.image, NodeId(2), &wish(&cluster.image, 0)), [], "not the leader");
    let records = isr_records(&cluster.image, NodeId(1), &wish(&cluster.image, 0));
    cluster.apply(&records);
    assert_eq!(cluster.leader_and_isr(key), (Some(1), vec![1, 2]));
    cluster.fence(&life(2, 1), &[1]);
    assert_eq!(
        isr_records(&cluster.image, NodeId(1), &wish(&cluster.image, 0)),
        [],
        "nobody reaches broker 2"
    );
}

#[test]
fn the_first_replica_leads_again_once_it_is_steady_and_in_sync() {
    let (mut cluster, key) = Cluster::of_three();
    cluster.fence(&life(1, 1), &[2, 3]);
    cluster.begin(&life(1, 2), false);
    assert_eq!(prefer_records(&cluster.image, |_| true), [], "it is not in sync");
    let all = [1, 2, 3].map(NodeId).to_vec();
    let records = isr_records(
        &cluster.image,
        NodeId(2),
        &[IsrChange::new(&cluster.image, key, cluster.state(key).leader_epoch, &all)],
    );
    cluster.apply(&records);
    assert_eq!(prefer_records(&cluster.image, |_| false), [], "it has just come");
    let records = prefer_records(&cluster.image, |_| true);
    cluster.apply(&records);
    assert_eq!(cluster.leader_and_isr(key), (Some(1), vec![1, 2, 3]));
}

#[test]
fn partitions_placed_by_hand_have_as_many_replicas_as_each_other() {
    let (mut cluster, key) = Cluster::of_three();
    let on = |nodes: &[i32]| nodes.iter().copied().map(NodeId).collect::<Vec<_>>();
    let by_hand = |second: &[i32]| CreateTopic {
        partitions: -1,
        replication_factor: -1,
        assignments: vec![(0, on(&[1, 2])), (1, on(second))],
        ..CreateTopic::with_defaults("by-hand")
    };
    assert_eq!(why(cluster.create_one(by_hand(&[3]))), Why::InvalidReplicaAssignment);
    assert_eq!(cluster.create_one(by_hand(&[3, 1])).unwrap().replication_factor, 2);
    assert_eq!(cluster.state(key).replicas.len(), 3);
}

#[test]
fn a_broker_with_another_directory_is_in_sync_with_nothing_that_others_have() {
    let (mut cluster, key) = Cluster::of_three();
    let alone = PartitionKey { topic: cluster.create_named("alone", 1), index: 0 };
    let by_hand = MetadataRecord::PartitionChanged {
        key: alone,
        state: PartitionState {
            replicas: vec![NodeId(3)],
            isr: vec![NodeId(3)],
            leader: Some(NodeId(3)),
            partition_epoch: 1,
            ..cluster.state(alone).clone()
        },
    };
    cluster.apply(&[by_hand]);
    // Nobody is there to lead instead.
    (1..=3).for_each(|node| cluster.fence(&life(node, 1), &[]));
    assert_eq!(cluster.leader_and_isr(key), (None, vec![1, 2, 3]));
    let mut exchanged = life(3, 2);
    exchanged.session.directory = Uuid::from_u128(33);
    cluster.begin(&exchanged, false);
    assert_eq!(cluster.leader_and_isr(key), (None, vec![1, 2]), "it has none of it");
    assert_eq!(cluster.leader_and_isr(alone), (Some(3), vec![3]), "nobody else ever had it");
    cluster.begin(&life(2, 2), false);
    cluster.elect(&[1, 2, 3]);
    assert_eq!(cluster.leader_and_isr(key), (Some(2), vec![2]));
}

#[test]
fn a_broker_is_forgotten_once_it_holds_nothing_and_is_gone() {
    let (mut cluster, _) = Cluster::of_three();
    cluster.begin(&life(4, 1), false);
    let said = |cluster: &Cluster, node: i32| {
        unregister(&cluster.image, NodeId(node), &[NodeId(1), NodeId(2)]).expect_err("refused").message
    };
    assert!(said(&cluster, 3).contains("holds replicas of 1 partition(s), of topic t first"));
    assert!(said(&cluster, 4).contains("is running"));
    assert!(said(&cluster, 5).contains("there is no broker 5"));
    cluster.fence(&life(4, 1), &[]);
    let gone = unregister(&cluster.image, NodeId(4), &[]).expect("nothing holds it");
    cluster.apply(&gone);
    assert_eq!((cluster.image.broker(NodeId(4)), cluster.image.session(NodeId(4))), (None, None));
}
