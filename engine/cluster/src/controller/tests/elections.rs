//! Tests for eligible leader replicas, for elections that compare logs, and for the epoch checks on ISR changes.

use base::{LeaderEpoch, Offset, PartitionKey};

use super::membership::registration;
use super::*;

/// A broker ID, followed by the last leader epoch, the end offset and the high watermark of that broker's log.
type Log = (i32, i32, i64, i64);

fn with_elr(min_isr: usize) -> (Cluster, PartitionKey) {
    let (mut cluster, key) = Cluster::with_three_brokers();
    cluster.min_isr = min_isr;
    (cluster, key)
}

/// Brokers 3, 2 and 1 stop in that order.
fn stop_in_turn(cluster: &mut Cluster) {
    [3, 2, 1].into_iter().for_each(|node| cluster.fence(&registration(node, 1), &[1, 2, 3]));
}

/// Holds an election in which only the brokers of `logs` are reachable, and returns the leader.
fn elect(cluster: &mut Cluster, key: PartitionKey, logs: &[Log], is_overdue: bool) -> Option<i32> {
    let leader_epoch = cluster.state(key).leader_epoch;
    let report = |node: NodeId| {
        let &(_, epoch, end, committed) = logs.iter().find(|log| log.0 == node.0)?;
        let (last_epoch, log_end, high_watermark) = (LeaderEpoch(epoch), Offset(end), Offset(committed));
        Some(LogReport {
            leader_epoch,
            last_epoch,
            log_end,
            high_watermark,
            is_writable: true,
            is_corrupt: false,
        })
    };
    let is_up = |node| report(node).is_some();
    let input = ElectionInput { report: &report, is_connected: &is_up, may_lead: &is_up, is_overdue };
    cluster.apply(elect_longest_log(&cluster.image, key, input).as_slice());
    cluster.leader_and_isr(key).0
}

#[test]
fn the_replica_with_the_greatest_last_epoch_and_log_end_is_elected() {
    for (logs, isr) in [
        ([(1, 0, 5, 0), (2, 0, 9, 0), (3, 0, 9, 0)], vec![2, 3]),
        ([(1, 0, 9, 0), (2, 0, 9, 0), (3, 1, 7, 0)], vec![3]),
        ([(1, 0, 9, 9), (2, 0, 9, 0), (3, 0, 9, 0)], vec![1, 2, 3]),
        // Retention has deleted all records on brokers 2 and 3, so their logs are intact but have no last epoch.
        ([(1, 0, 5, 5), (2, -1, 9, 9), (3, -1, 9, 9)], vec![2, 3]),
    ] {
        let (mut cluster, key) = with_elr(2);
        (1..=3).for_each(|node| cluster.register(&registration(node, 2), false));
        elect(&mut cluster, key, &logs, false);
        assert_eq!(cluster.leader_and_isr(key), (Some(isr[0]), isr), "{logs:?}");
    }
}

#[test]
fn a_replica_that_missed_a_deletion_wins_only_if_it_has_later_records() {
    for (log_end, leader) in [(9, 1), (10, 2)] {
        let (mut cluster, key) = with_elr(2);
        [3, 2].into_iter().for_each(|node| cluster.fence(&registration(node, 1), &[1, 2, 3]));
        cluster.apply(deletion_record(&cluster.image, key, Offset(1)).as_slice());
        (1..=2).for_each(|node| cluster.register(&registration(node, 2), false));
        assert_eq!(elect(&mut cluster, key, &[(1, -1, 9, 9), (2, 0, log_end, 9)], true), Some(leader));
    }
}

#[test]
fn an_election_waits_for_unavailable_replicas_only_if_it_lacks_a_majority() {
    let logs = [(1, 0, 5, 5), (2, 0, 5, 5)];
    for (up, is_overdue, leader) in [(1, false, None), (1, true, Some(1)), (2, false, Some(1))] {
        let (mut cluster, key) = with_elr(2);
        cluster.register(&registration(1, 2), false);
        assert_eq!(elect(&mut cluster, key, &logs[..up], is_overdue), leader);
    }
}

#[test]
fn preferred_elections_fencing_and_reassignments_never_elect_a_restarted_replica() {
    let (mut cluster, key) = with_elr(2);
    cluster.register(&registration(2, 2), false);
    assert_eq!(preferred_leader_records(&cluster.image, |_| true), []);
    assert_eq!(elect_preferred(cluster.cx(), &[("t".into(), 0)]).records, []);
    cluster.fence(&registration(1, 1), &[2]);
    let reorder =
        ReassignPartition { topic: "t".into(), index: 0, replicas: Some([2, 1, 3].map(NodeId).into()) };
    cluster.apply(&reassign(cluster.cx(), &[reorder], true).records);
    assert_eq!(cluster.leader_and_isr(key), (None, vec![2, 1, 3]));
}

#[test]
fn a_later_epoch_does_not_make_an_out_of_sync_replica_a_candidate() {
    let (mut cluster, key) = with_elr(2);
    stop_in_turn(&mut cluster);
    assert_eq!(cluster.state(key).elr, [NodeId(2)]);
    assert_eq!(elect(&mut cluster, key, &[(2, 0, 9, 9), (3, 1, 12, 4)], true), Some(2));
}

#[test]
fn a_replica_that_lacks_committed_records_never_leads_while_an_eligible_replica_is_down() {
    let (mut cluster, key) = with_elr(2);
    stop_in_turn(&mut cluster);
    assert_eq!(elect(&mut cluster, key, &[(1, 0, 3, 3), (3, 0, 6, 6)], true), None);
    assert_eq!(cluster.state(key).last_known_elr, [NodeId(1)]);
    assert_eq!(elect(&mut cluster, key, &[(1, 0, 3, 3), (2, 0, 9, 9), (3, 0, 6, 6)], false), Some(2));
}

#[test]
fn an_election_waits_for_all_replicas_if_each_may_have_lost_records() {
    let (mut cluster, key) = with_elr(2);
    (1..=3).for_each(|node| cluster.register(&registration(node, 2), true));
    let logs = [(1, 0, 3, 0), (3, 0, 3, 0), (2, 0, 9, 0)];
    assert_eq!(elect(&mut cluster, key, &logs[..2], true), None);
    assert_eq!(automatic_unclean_candidates(&cluster.image, |_| true, |_| false, |_| true), []);
    assert_eq!(elect(&mut cluster, key, &logs, false), Some(2));
}

#[test]
fn a_log_from_before_an_unclean_election_does_not_win_against_the_isr() {
    let (mut cluster, key) = with_elr(1);
    [3, 2].into_iter().for_each(|node| cluster.fence(&registration(node, 1), &[1]));
    cluster.apply(accept_loss_record(&cluster.image, key, LeaderEpoch(0)).as_slice());
    cluster.register(&registration(1, 2), false);
    assert_eq!(elect(&mut cluster, key, &[(1, 1, 4, 4), (2, -1, 9, 9)], true), Some(1));
}

#[test]
fn an_isr_change_does_not_add_a_follower_that_restarted_after_the_request() {
    let (mut cluster, key) = with_elr(2);
    cluster.fence(&registration(3, 1), &[1, 2]);
    cluster.register(&registration(3, 2), false);
    let expand = [IsrChange::new(&cluster.image, key, LeaderEpoch(0), &[1, 2, 3].map(NodeId))];
    assert_eq!(isr_records(&cluster.image, NodeId(1), &expand).len(), 1);
    cluster.register(&registration(3, 3), true);
    assert_eq!(isr_records(&cluster.image, NodeId(1), &expand), []);
}

#[test]
fn a_stale_isr_change_does_not_undo_a_later_partition_change() {
    let (mut cluster, key) = with_elr(2);
    let shrink = [IsrChange::new(&cluster.image, key, LeaderEpoch(0), &[1, 2].map(NodeId))];
    cluster.fence(&registration(2, 1), &[1, 3]);
    cluster.register(&registration(2, 1), false);
    assert_eq!(isr_records(&cluster.image, NodeId(1), &shrink), []);
}

fn rebuild(cluster: &Cluster, key: PartitionKey, corrupt: i32, source: i32) -> Option<MetadataRecord> {
    let rebuild =
        ReplicaRebuild { key, epoch: LeaderEpoch(0), corrupt: NodeId(corrupt), source: NodeId(source) };
    rebuild.record(&cluster.image, cluster.min_isr)
}

#[test]
fn a_replica_that_is_being_rebuilt_cannot_be_elected() {
    let (mut cluster, key) = with_elr(2);
    cluster.fence(&registration(3, 1), &[1, 2]);
    assert_eq!(rebuild(&cluster, key, 1, 3), None, "the source is out of sync");
    assert_eq!(rebuild(&cluster, key, 2, 1), None, "a follower keeps the ISR at its minimum");
    cluster.apply(rebuild(&cluster, key, 1, 2).as_slice());
    assert_eq!(cluster.leader_and_isr(key), (Some(2), vec![2]));
    assert!(cluster.state(key).elr.is_empty() && cluster.state(key).last_known_elr.is_empty());
}

#[test]
fn a_follower_is_rebuilt_only_from_the_leader_and_only_in_the_verified_leader_epoch() {
    let (mut cluster, key) = with_elr(1);
    assert_eq!(rebuild(&cluster, key, 2, 3), None);
    cluster.apply(rebuild(&cluster, key, 2, 1).as_slice());
    assert_eq!(cluster.leader_and_isr(key), (Some(1), vec![1, 3]));
    assert_eq!(rebuild(&cluster, key, 3, 1), None);
}

#[test]
fn a_migration_does_not_make_a_restarted_replica_trusted() {
    let (mut cluster, key) = Cluster::with_three_brokers();
    cluster.min_isr = 2;
    cluster.apply(&[MetadataRecord::FeatureSet { name: metadata::METADATA_VERSION.to_owned(), level: 10 }]);
    cluster.register(&registration(1, 2), false);
    cluster.apply(&migration_records(&cluster.image));
    assert_eq!(elect(&mut cluster, key, &[(1, 0, 5, 5)], true), Some(1));
    assert!(cluster.state(key).doubtful_epoch.is_some());
}
