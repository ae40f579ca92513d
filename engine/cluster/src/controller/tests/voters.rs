//! Selection of the metadata voters.

use base::NodeId;
use metadata::ReplicaKey;

use super::membership::registration;
use super::*;

fn key(node: i32, directory: u128) -> ReplicaKey {
    ReplicaKey { node: NodeId(node), directory: Uuid::from_u128(directory) }
}

fn keys(nodes: &[i32]) -> Vec<ReplicaKey> {
    nodes.iter().map(|node| key(*node, *node as u128)).collect()
}

fn of(nodes: std::ops::RangeInclusive<i32>) -> Cluster {
    let mut cluster = Cluster::new(&[("node.id", "1")]);
    nodes.for_each(|node| cluster.register(&registration(node, 1), false));
    cluster
}

/// Returns the voter set that should replace `voters`. Broker 1 is the Raft leader, and broker 9 is configured not to
/// vote.
fn next(cluster: &Cluster, voters: &[i32], ready: &[i32], lost: &[i32]) -> Option<Vec<ReplicaKey>> {
    let is_among = |nodes: &[i32], node: NodeId| nodes.contains(&node.0);
    let now = (&keys(voters)[..], NodeId(1));
    let candidate = |node| match node {
        NodeId(9) => VoterReadiness::Disabled,
        node if is_among(ready, node) => VoterReadiness::Ready,
        _ => VoterReadiness::NotReady,
    };
    next_voters(&cluster.image, now, candidate, |node| is_among(lost, node))
}

#[test]
fn quorum_grows_from_one_voter_directly_to_three() {
    assert_eq!(next(&of(1..=2), &[1], &[2], &[]), None);
    assert_eq!(next(&of(1..=3), &[1], &[2], &[]), None, "broker 3 has not caught up");
    assert_eq!(next(&of(1..=3), &[1], &[2, 3], &[]), Some(keys(&[1, 2, 3])));
    assert_eq!(next(&of(1..=5), &[1, 2, 3], &[4, 5], &[]), None, "three voters are enough");
    assert_eq!(next(&of(1..=5), &[1, 2, 3, 4, 5], &[], &[]), None, "five bootstrap voters are kept");
    assert_eq!(next(&of(1..=3), &[1, 2], &[3], &[]), Some(keys(&[1, 2, 3])));
}

#[test]
fn a_bootstrap_voter_stays_in_the_voter_set_before_it_has_registered() {
    assert_eq!(next(&of(1..=1), &[1, 2, 3], &[], &[]), None);
}

#[test]
fn a_lost_voter_stays_until_a_replacement_is_ready() {
    let cluster = of(1..=4);
    assert_eq!(next(&cluster, &[1, 2, 3], &[4], &[]), None);
    assert_eq!(next(&cluster, &[1, 2, 3], &[], &[3]), None);
    assert_eq!(next(&cluster, &[1, 2, 3], &[4], &[3]), Some(keys(&[1, 2, 4])));
}

#[test]
fn a_voter_with_a_replaced_disk_is_preferably_replaced_by_the_same_broker() {
    let mut cluster = of(1..=4);
    let mut other = registration(3, 2);
    other.session.directory = Uuid::from_u128(33);
    cluster.register(&other, false);
    assert_eq!(next(&cluster, &[1, 2, 3], &[], &[]), None, "the new directory has not caught up");
    assert_eq!(next(&cluster, &[1, 2, 3], &[3, 4], &[]), Some(vec![key(1, 1), key(2, 2), key(3, 33)]));
    assert_eq!(next(&cluster, &[1, 2, 3], &[4], &[]), Some(keys(&[1, 2, 4])));
}

#[test]
fn an_unregistered_voter_is_replaced_or_the_quorum_shrinks_to_one() {
    let left = |nodes, node| {
        let mut cluster = of(nodes);
        cluster.apply(&[MetadataRecord::BrokerUnregistered { node: NodeId(node) }]);
        cluster
    };
    assert_eq!(next(&left(1..=4, 3), &[1, 2, 3], &[4], &[3]), Some(keys(&[1, 2, 4])));
    assert_eq!(next(&left(1..=4, 3), &[1, 2, 3], &[], &[3]), None, "broker 4 has not caught up");
    assert_eq!(next(&left(1..=3, 3), &[1, 2, 3], &[], &[3]), Some(keys(&[1])));
    let mut cluster = left(1..=3, 3);
    cluster.register(&registration(9, 1), false);
    assert_eq!(next(&cluster, &[1, 2, 3], &[], &[3]), Some(keys(&[1])), "broker 9 may not vote");
}
