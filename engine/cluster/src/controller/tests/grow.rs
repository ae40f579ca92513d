use base::CoreId;

use super::*;

const FIXED: &str = "__consumer_offsets";

fn wanted(name: &str, partitions: i32) -> NewPartitions {
    NewPartitions { name: name.into(), partitions, assignments: None }
}

fn placed(name: &str, partitions: i32, nodes: &[&[i32]]) -> NewPartitions {
    let assignments = nodes.iter().map(|n| n.iter().map(|&id| NodeId(id)).collect()).collect();
    NewPartitions { assignments: Some(assignments), ..wanted(name, partitions) }
}

fn grow(cluster: &mut Cluster, requests: &[NewPartitions]) -> Vec<Result<(), ControllerError>> {
    let decision = add_partitions(cluster.cx(), requests, &[FIXED], false);
    cluster.apply(&decision.records);
    decision.replies
}

#[test]
fn new_partitions_go_to_the_least_loaded_cores() {
    let mut cluster = Cluster::new(&[]);
    cluster.create_named("t", 1);
    cluster.create_named("u", 1);
    assert_eq!(grow(&mut cluster, &[wanted("t", 4), wanted("u", 2)]), [Ok(()), Ok(())]);
    let cores = |cluster: &Cluster, name: &str| -> Vec<CoreId> {
        cluster.image.topic(name).unwrap().partitions.iter().map(|p| p.core).collect()
    };
    assert_eq!(cores(&cluster, "t").len(), 4);
    assert_eq!(cores(&cluster, "t")[0], CoreId(0), "old partitions stay where they are");
    assert_eq!(cluster.partitions_per_core(), [3, 3]);
    assert_eq!(grow(&mut cluster, &[placed("t", 6, &[&[1], &[1]])]), [Ok(())]);
    assert_eq!(cores(&cluster, "t").len(), 6);
}

#[test]
fn the_partition_count_must_increase() {
    let mut cluster = Cluster::new(&[]);
    cluster.create_named("t", 3);
    for count in [3, 2, 0, -1, i32::MIN, 10_001, i32::MAX] {
        let reply = grow(&mut cluster, &[wanted("t", count)]).pop().unwrap();
        assert_eq!(error_kind(reply), ControllerErrorKind::InvalidPartitions, "{count}");
    }
    cluster.create_named(FIXED, 50);
    assert_eq!(
        error_kind(grow(&mut cluster, &[wanted(FIXED, 51)]).pop().unwrap()),
        ControllerErrorKind::InvalidPartitions
    );
    assert_eq!(
        error_kind(grow(&mut cluster, &[wanted("gone", 4)]).pop().unwrap()),
        ControllerErrorKind::UnknownTopicOrPartition
    );
    assert_eq!(cluster.image.topic("t").unwrap().partitions.len(), 3);
}

#[test]
fn each_new_partition_needs_an_assignment_to_existing_brokers() {
    let mut cluster = Cluster::new(&[]);
    cluster.create_named("t", 1);
    let bad: [&[&[i32]]; 6] =
        [&[], &[&[1]], &[&[1], &[1], &[1]], &[&[1], &[2]], &[&[1], &[]], &[&[1], &[1, 1]]];
    for nodes in bad {
        let reply = grow(&mut cluster, &[placed("t", 3, nodes)]).pop().unwrap();
        assert_eq!(error_kind(reply), ControllerErrorKind::InvalidReplicaAssignment, "{nodes:?}");
    }
    assert_eq!(cluster.image.topic("t").unwrap().partitions.len(), 1);
}

#[test]
fn topics_fail_independently_and_duplicates_are_rejected() {
    let mut cluster = Cluster::new(&[]);
    for name in ["a", "b", "c"] {
        cluster.create_named(name, 1);
    }
    let requests = [wanted("a", 2), wanted("b", 2), wanted("b", 3), wanted("c", 1), wanted("d", 2)];
    let kinds: Vec<_> = grow(&mut cluster, &requests).into_iter().map(|r| r.map_err(|e| e.kind)).collect();
    let twice = Err(ControllerErrorKind::InvalidRequest);
    assert_eq!(
        kinds,
        [
            Ok(()),
            twice,
            twice,
            Err(ControllerErrorKind::InvalidPartitions),
            Err(ControllerErrorKind::UnknownTopicOrPartition)
        ]
    );
    assert_eq!(cluster.image.topic("b").unwrap().partitions.len(), 1);
}

#[test]
fn adding_partitions_respects_request_and_core_limits() {
    let mut cluster = Cluster::new(&[]);
    for name in ["a", "b", "c"] {
        cluster.create_named(name, 1);
    }
    let requests = [wanted("a", 10_000), wanted("b", 10_000), wanted("c", 5)];
    let decision = add_partitions(cluster.cx(), &requests, &[FIXED], true);
    assert_eq!(decision.records, [], "only validated");
    assert_eq!(
        error_kind(decision.replies.into_iter().next_back().unwrap()),
        ControllerErrorKind::PolicyViolation
    );
    grow(&mut cluster, &requests);
    cluster.create_named("d", 10_000);
    cluster.create_named("e", 9_000);
    assert_eq!(
        error_kind(grow(&mut cluster, &[wanted("e", 10_000)]).pop().unwrap()),
        ControllerErrorKind::PolicyViolation
    );
}
