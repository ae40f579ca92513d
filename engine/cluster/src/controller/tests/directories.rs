//! Replica placement in log directories, and the failure and removal of a directory.

use base::{CoreId, PartitionKey};
use metadata::DirectoryHealth::{Degraded, Healthy, Offline};
use metadata::{METADATA_DIRECTORY, MoveIntent};

use super::membership::registration;
use super::*;

const BROKER: NodeId = NodeId(1);
const SECOND: Uuid = Uuid::from_u128(1);

/// Creates the description of a log directory. The directory with ID 0 is the metadata directory.
fn dir(id: u128, cores: u16, health: DirectoryHealth) -> BrokerDirectory {
    BrokerDirectory {
        id: Uuid::from_u128(id),
        path: format!("/disk{id}"),
        cores,
        health,
        is_metadata_only: false,
    }
}

fn with_second(health: DirectoryHealth) -> [BrokerDirectory; 2] {
    [dir(0, 2, Healthy), dir(1, 2, health)]
}

impl Cluster {
    fn report(&mut self, directories: &[BrokerDirectory], abandoned_moves: &[MoveIntent]) {
        let report = DirectoryReport {
            node: BROKER,
            directories,
            abandoned_moves,
            is_registered: true,
            is_available: &|_| true,
            is_degraded: &|_| false,
        };
        for _ in 0..4 {
            self.apply(&directory_records(&self.image, report));
        }
        assert_eq!(directory_records(&self.image, report), [], "the changes must come to an end");
    }

    /// A cluster in which broker 1 has four cores and two directories.
    fn with_directories(brokers: i32) -> Cluster {
        let mut cluster = Cluster { cores: 4, ..Cluster::new(&[("node.id", "1")]) };
        for node in 1..=brokers {
            let mut broker = registration(node, 1);
            broker.session.cores = 4;
            cluster.register(&broker, false);
        }
        cluster.report(&with_second(Healthy), &[]);
        cluster
    }

    /// Creates two partitions that broker 1 leads, one in each of its log directories.
    fn create_pair(&mut self, replicas: i32) -> [PartitionKey; 2] {
        let topic = TopicId(Uuid::from_u128(99));
        let keys = [0, 1].map(|index| PartitionKey { topic, index });
        let state = metadata::PartitionState::new((1..=replicas).map(NodeId).collect(), CoreId(0));
        self.apply(&[MetadataRecord::TopicCreated { id: topic, name: "t".into() }]);
        self.apply(&keys.map(|key| MetadataRecord::PartitionCreated { key, state: state.clone() }));
        assert_eq!(self.directories_of("t"), [0, 1]);
        keys
    }

    fn directories_of(&self, topic: &str) -> Vec<u128> {
        let partitions = &self.image.topic(topic).unwrap().partitions;
        partitions.iter().map(|state| state.directory_on(BROKER, &[]).as_u128()).collect()
    }

    fn accept_loss(&mut self, key: PartitionKey) -> bool {
        let survivors = UncleanElectionInput { is_available: &|_| true, log_end: &|_, _| None };
        let (decision, losses) = elect_unclean(self.cx(), &[("t".into(), key.index)], survivors);
        self.apply(&decision.records);
        assert_eq!(losses.len(), decision.records.len());
        decision.replies[0].is_ok()
    }
}

#[test]
fn a_topic_uses_every_core_and_stays_in_place_when_a_directory_is_added() {
    let mut cluster = Cluster::with_directories(1);
    cluster.create_named("old", 8);
    assert_eq!(cluster.image.leads_by_core()[&BROKER], [2, 2, 2, 2]);
    let before = cluster.directories_of("old");
    cluster.report(&[dir(0, 1, Healthy), dir(2, 2, Healthy), dir(1, 1, Healthy)], &[]);
    assert_eq!(cluster.directories_of("old"), before);
    assert_eq!(cluster.image.leads_by_core()[&BROKER], [4, 0, 0, 4]);
    cluster.create_named("new", 3);
    assert_eq!(cluster.directories_of("new"), [2, 0, 1]);
}

#[test]
fn new_replicas_avoid_unusable_directories() {
    let mut cluster = Cluster::with_directories(1);
    let metadata_only = BrokerDirectory { is_metadata_only: true, ..dir(0, 1, Healthy) };
    cluster.report(
        &[metadata_only, dir(1, 1, Offline), dir(2, 1, Degraded), dir(3, 1, Healthy), dir(4, 1, Healthy)],
        &[],
    );
    let cordon = |paths: &str| MetadataRecord::ConfigSet {
        resource: ConfigResource::Broker(BROKER),
        name: CORDONED.into(),
        value: paths.into(),
    };
    cluster.apply(&[cordon("/disk3/")]);
    cluster.create_named("t", 5);
    assert_eq!(cluster.directories_of("t"), [4; 5]);
    cluster.apply(&[cordon("/disk2, /disk3,/disk4")]);
    assert!(is_cordoned(&cluster.image, BROKER));
}

#[test]
fn a_failed_directory_affects_only_its_own_replicas_until_it_is_removed() {
    let mut cluster = Cluster::with_directories(2);
    cluster.min_isr = 2;
    let [intact, failed] = cluster.create_pair(2);
    cluster.report(&[dir(0, 4, Healthy), dir(7, 0, Offline)], &[]);
    assert_eq!(cluster.leader_and_isr(intact), (Some(1), vec![1, 2]));
    assert_eq!(cluster.leader_and_isr(failed), (Some(2), vec![2]));
    assert_eq!((cluster.directories_of("t"), &cluster.state(failed).elr), (vec![0, 1], &vec![BROKER]));
    let rejoin =
        IsrChange::new(&cluster.image, failed, cluster.state(failed).leader_epoch, &[BROKER, NodeId(2)]);
    assert_eq!(isr_records(&cluster.image, NodeId(2), &[rejoin]), []);
    cluster.report(&[], &[]);
    assert_eq!(cluster.directories_of("t"), [0, 0]);
    assert!(!cluster.state(failed).is_eligible(BROKER), "the new log is empty");
}

#[test]
fn the_last_in_sync_replica_is_neither_elected_nor_recreated_without_its_directory() {
    let mut cluster = Cluster::with_directories(2);
    let [_, key] = cluster.create_pair(2);
    cluster.fence(&registration(2, 1), &[1]);
    cluster.register(&registration(2, 2), false);
    cluster.report(&[], &[]);
    assert_eq!((cluster.leader_and_isr(key), cluster.directories_of("t")), ((None, vec![1]), vec![0, 1]));
    assert_eq!(pending_elections(&cluster.image, |_| true), []);
    assert_eq!(
        automatic_unclean_candidates(&cluster.image, |_| true, |_| false, |_| true),
        [(key, vec![NodeId(2)])]
    );
    cluster.report(&with_second(Healthy), &[]);
    assert_eq!(pending_elections(&cluster.image, |_| true), [key]);
}

#[test]
fn a_last_known_elr_election_waits_for_a_failed_directory_but_not_a_removed_directory() {
    let mut cluster = Cluster::with_directories(2);
    let [intact, affected] = cluster.create_pair(2);
    (1..=2).for_each(|node| cluster.register(&registration(node, 2), true));
    assert_eq!(cluster.state(affected).last_known_elr.len(), 2);
    cluster.report(&with_second(Offline), &[]);
    assert_eq!(pending_elections(&cluster.image, |_| true), [intact]);
    cluster.report(&[], &[]);
    assert_eq!(pending_elections(&cluster.image, |_| true), [intact, affected]);
}

#[test]
fn a_sole_replica_waits_for_its_directory_or_an_unclean_election() {
    let mut cluster = Cluster::with_directories(1);
    let [_, key] = cluster.create_pair(1);
    cluster.report(&with_second(Offline), &[]);
    cluster.register(&registration(1, 2), false);
    assert_eq!(cluster.leader_and_isr(key), (None, vec![1]));
    assert!(!cluster.accept_loss(key), "the directory is still configured");
    cluster.report(&with_second(Healthy), &[]);
    assert_eq!(cluster.leader_and_isr(key), (Some(1), vec![1]));
    cluster.report(&[], &[]);
    assert_eq!(cluster.leader_and_isr(key), (None, vec![1]));
    assert!(cluster.accept_loss(key));
    assert_eq!((cluster.leader_and_isr(key), cluster.directories_of("t")), ((Some(1), vec![1]), vec![0, 0]));
}

#[test]
fn leadership_stays_off_a_degraded_directory_until_it_recovers() {
    let mut cluster = Cluster::with_directories(2);
    let keys = cluster.create_pair(2);
    cluster.report(&with_second(Degraded), &[]);
    assert_eq!(keys.map(|key| cluster.leader_and_isr(key)), [(Some(1), vec![1, 2]), (Some(2), vec![1, 2])]);
    assert_eq!(preferred_leader_records(&cluster.image, |_| true), []);
    cluster.report(&with_second(Healthy), &[]);
    assert_eq!(preferred_leader_records(&cluster.image, |_| true).len(), 1);
}

#[test]
fn a_directory_move_is_reverted_only_if_the_broker_reports_it_as_abandoned() {
    let mut cluster = Cluster::with_directories(2);
    let [key, _] = cluster.create_pair(2);
    let intent = MoveIntent { id: 5, source: METADATA_DIRECTORY };
    cluster.apply(move_to_directory(&cluster.image, BROKER, key, SECOND, intent).unwrap().as_slice());
    cluster.report(&with_second(Healthy), &[MoveIntent { id: 4, ..intent }]);
    assert_eq!([1, 2].map(|node| cluster.image.core_on(NodeId(node), cluster.state(key)).0), [2, 0]);
    cluster.report(&with_second(Healthy), &[intent]);
    assert_eq!(cluster.directories_of("t"), [0, 1]);
}

#[test]
fn a_move_between_cores_stays_within_the_directory() {
    let mut cluster = Cluster::with_directories(1);
    let [_, key] = cluster.create_pair(1);
    let move_to = |core| crate::controller::move_to_core(cluster.cx(), key, CoreId(core), false);
    assert_eq!(error_kind(move_to(1)), ControllerErrorKind::InvalidReplicaAssignment);
    let record = move_to(3).unwrap();
    cluster.apply(record.as_slice());
    assert_eq!(cluster.image.core_on(BROKER, cluster.state(key)), CoreId(3));
}
