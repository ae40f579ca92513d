//! The spread of leaders over brokers, maintenance mode and dedicated controllers.

use metadata::config::{AlterOp, MAINTENANCE};

use super::membership::registration;
use super::racks::{placed, with_racks};
use super::*;

fn leader_counts(cluster: &Cluster) -> Vec<usize> {
    cluster.image.brokers().map(|(node, _)| cluster.image.led_by(node)).collect()
}

fn alter_maintenance(cluster: &mut Cluster, target: AlterTarget, op: AlterOp) -> Result<(), ControllerError> {
    let alteration = Alteration::Incremental(vec![(MAINTENANCE.to_owned(), op)]);
    let mut decision = alter_configs(cluster.cx(), &[AlterConfigs { target, alteration }], false);
    cluster.apply(&decision.records);
    decision.replies.remove(0)
}

fn enable() -> AlterOp {
    AlterOp::Set("true".to_owned())
}

fn controller(node: i32) -> BrokerRegistration {
    let mut controller = registration(node, 2);
    controller.broker.endpoints.clear();
    controller
}

#[test]
fn a_new_topic_and_its_added_partitions_are_spread_evenly_after_a_broker_joins() {
    let mut cluster = with_racks(&["a"; 3]);
    placed(&mut cluster, "old", 48, 3);
    cluster.register(&registration(4, 1), false);
    placed(&mut cluster, "new", 10, 3);
    let grow = NewPartitions { name: "new".to_owned(), partitions: 12, assignments: None };
    cluster.apply(&add_partitions(cluster.cx(), &[grow], &[], false).records);
    assert_eq!(leader_counts(&cluster), [19, 19, 19, 3]);
}

#[test]
fn the_partitions_of_a_failed_broker_spread_over_all_survivors() {
    for (partitions, replicas) in [(60, 2), (60, 3), (1, 2), (1, 3), (3, 2), (5, 3)] {
        for failed in 1..=5 {
            let mut cluster = with_racks(&["a"; 5]);
            for topic in 0..60 / partitions {
                placed(&mut cluster, &format!("t{topic}"), partitions, replicas);
            }
            cluster.fence(&registration(failed, 1), &[1, 2, 3, 4, 5]);
            let mut counts = leader_counts(&cluster);
            counts.remove(failed as usize - 1);
            assert_eq!(counts, [15; 4], "{partitions} partitions per topic, {replicas} replicas");
        }
    }
}

#[test]
fn a_failover_spreads_partitions_that_have_the_same_replica_order() {
    let mut cluster = with_racks(&["a"; 3]);
    let assignments = (0..10).map(|index| (index, [1, 2, 3].map(NodeId).to_vec())).collect();
    cluster.create_one(CreateTopic { assignments, ..CreateTopic::with_defaults("t") }).unwrap();
    // Only broker 2 can take over topic "a". That must not skew how the leaders of topic "t" are spread.
    let assignments = (0..4).map(|index| (index, [1, 2].map(NodeId).to_vec())).collect();
    cluster.create_one(CreateTopic { assignments, ..CreateTopic::with_defaults("a") }).unwrap();
    cluster.fence(&registration(1, 1), &[2, 3]);
    assert_eq!(leader_counts(&cluster), [0, 4 + 5, 5]);
}

#[test]
fn a_broker_in_maintenance_leads_only_as_the_last_resort() {
    let mut cluster = with_racks(&["a"; 3]);
    alter_maintenance(&mut cluster, AlterTarget::Broker(NodeId(2)), enable()).unwrap();
    placed(&mut cluster, "t", 6, 3);
    assert_eq!(leader_counts(&cluster), [3, 0, 3]);
    assert_eq!(preferred_leader_records(&cluster.image, |_| true), []);
    let refused = elect_preferred(cluster.cx(), &[("t".into(), 1)]).replies.remove(0);
    assert_eq!(error_kind(refused), ControllerErrorKind::PreferredLeaderNotAvailable);
    cluster.fence(&registration(1, 1), &[2, 3]);
    assert_eq!(leader_counts(&cluster), [0, 0, 6]);
    cluster.fence(&registration(3, 1), &[2]);
    assert_eq!(leader_counts(&cluster), [0, 6, 0]);
}

#[test]
fn maintenance_mode_applies_only_to_a_registered_broker_and_ends_when_it_is_unregistered() {
    let mut cluster = with_racks(&["a"; 2]);
    for target in [AlterTarget::AllBrokers, AlterTarget::Broker(NodeId(3))] {
        assert_eq!(
            error_kind(alter_maintenance(&mut cluster, target, enable())),
            ControllerErrorKind::InvalidRequest
        );
    }
    cluster.fence(&registration(2, 1), &[1]);
    alter_maintenance(&mut cluster, AlterTarget::Broker(NodeId(2)), enable()).unwrap();
    cluster.apply(&unregister(&cluster.image, NodeId(2), &[NodeId(1)]).unwrap());
    assert!(!is_in_maintenance(&cluster.image, NodeId(2)));
}

#[test]
fn a_dedicated_controller_never_gets_replicas() {
    let mut cluster = with_racks(&["a"; 2]);
    cluster.register(&controller(3), false);
    placed(&mut cluster, "t", 6, 2);
    assert!(!has_replicas(&cluster.image, NodeId(3)));
    assert_eq!(raise_replication(cluster.cx(), "t", 3), None);
    let manual = CreateTopic { assignments: vec![(0, vec![NodeId(3)])], ..CreateTopic::with_defaults("u") };
    assert_eq!(error_kind(cluster.create_one(manual)), ControllerErrorKind::InvalidReplicaAssignment);
    let request = ReassignPartition { topic: "t".into(), index: 0, replicas: Some(vec![NodeId(3)]) };
    let refused = reassign(cluster.cx(), &[request], true).replies.remove(0);
    assert_eq!(error_kind(refused), ControllerErrorKind::InvalidReplicaAssignment);
    assert_eq!(
        register_records(&cluster.image, &controller(2), |_| false, |_| true),
        [],
        "broker 2 has replicas"
    );
}
