//! Unclean leader elections.

use base::{LeaderEpoch, NodeId, Offset, PartitionKey};
use metadata::{BrokerSession, PartitionState};

use super::*;
use crate::controller::tests::membership::registration;

/// The reachable brokers and the log ends that they report.
struct Reachable<'a>(&'a [i32], &'a [(i32, EpochAndLogEnd)]);

impl Reachable<'_> {
    fn decide<T>(&self, decide: impl FnOnce(UncleanElectionInput<'_>) -> T) -> T {
        let reach = |_, node: NodeId| self.1.iter().find(|(id, _)| *id == node.0).map(|(_, reach)| *reach);
        decide(UncleanElectionInput { is_available: &|node| self.0.contains(&node.0), log_end: &reach })
    }
}

impl Cluster {
    /// A cluster in which broker 1, the only ISR member, is fenced, and brokers 2 and 3 have restarted.
    fn leaderless() -> (Cluster, PartitionKey) {
        let (mut cluster, key) = Cluster::with_three_brokers();
        cluster.fence(&registration(2, 1), &[1, 3]);
        cluster.fence(&registration(3, 1), &[1]);
        cluster.fence(&registration(1, 1), &[]);
        cluster.register(&registration(2, 2), false);
        cluster.register(&registration(3, 2), false);
        assert_eq!(cluster.leader_and_isr(key), (None, vec![1]));
        (cluster, key)
    }

    fn request_election(
        &mut self,
        requests: &[(&str, i32)],
        reachable: &Reachable<'_>,
    ) -> (Vec<Result<(), ControllerError>>, Vec<UncleanElectionResult>) {
        let requests: Vec<_> = requests.iter().map(|(name, index)| ((*name).into(), *index)).collect();
        let (decision, losses) = reachable.decide(|survivors| elect_unclean(self.cx(), &requests, survivors));
        self.apply(&decision.records);
        (decision.replies, losses)
    }
}

fn reach(epoch: i32, end: i64) -> EpochAndLogEnd {
    (LeaderEpoch(epoch), Offset(end))
}

#[test]
fn a_requested_unclean_election_makes_a_survivor_the_only_isr_member() {
    let (mut cluster, key) = Cluster::leaderless();
    let before = cluster.state(key).leader_epoch;
    let (replies, losses) =
        cluster.request_election(&[("t", 0), ("t", 0), ("t", 7)], &Reachable(&[2, 3], &[]));
    let replies: Vec<_> = replies.into_iter().map(|reply| reply.map_err(|refused| refused.kind)).collect();
    assert_eq!(
        replies,
        [
            Ok(()),
            Err(ControllerErrorKind::ElectionNotNeeded),
            Err(ControllerErrorKind::UnknownTopicOrPartition)
        ]
    );
    assert_eq!(cluster.leader_and_isr(key), (Some(2), vec![2]), "assignment order breaks the tie");
    let state = cluster.state(key);
    assert!(state.leader_epoch > before);
    assert_eq!(state.unclean_epoch, Some(state.leader_epoch), "the unclean epoch is recorded");
    assert_eq!((losses.len(), &losses[0].previous_isr[..]), (1, &[NodeId(1)][..]));
    // The former ISR member returns as a follower.
    cluster.register(&registration(1, 2), false);
    assert_eq!(cluster.leader_and_isr(key), (Some(2), vec![2]));
    cluster.fence(&registration(2, 2), &[1, 3]);
    let state = cluster.state(key);
    assert_eq!((state.leader, &state.isr[..]), (None, &[NodeId(2)][..]));
    assert!(state.unclean_epoch < Some(state.leader_epoch));
}

#[test]
fn the_replica_with_the_longest_log_is_elected() {
    for (log_ends, leader) in [
        (&[(2, reach(1, 90)), (3, reach(1, 91))][..], 3),
        // A later epoch outranks a higher log end offset.
        (&[(2, reach(2, 50)), (3, reach(1, 91))], 2),
        (&[(2, reach(1, 90)), (3, reach(1, 90))], 2),
        (&[(3, reach(-1, 0))], 3),
    ] {
        let (mut cluster, key) = Cluster::leaderless();
        let (_, losses) = cluster.request_election(&[("t", 0)], &Reachable(&[2, 3], log_ends));
        assert_eq!(cluster.leader_and_isr(key), (Some(leader), vec![leader]), "{log_ends:?}");
        assert!(losses[0].log_end.is_some());
    }
}

#[test]
fn fenced_unreachable_and_departing_replicas_are_not_elected() {
    let (mut cluster, key) = Cluster::leaderless();
    cluster.fence(&registration(2, 2), &[3]);
    let none_left = |cluster: &mut Cluster, reachable: &[i32]| {
        let (mut replies, losses) = cluster.request_election(&[("t", 0)], &Reachable(reachable, &[]));
        assert_eq!(
            (error_kind(replies.remove(0)), losses),
            (ControllerErrorKind::EligibleLeadersNotAvailable, vec![])
        );
    };
    // Broker 2 is fenced and broker 3 is unreachable.
    none_left(&mut cluster, &[2]);
    let moves = metadata::Reassignment { from: vec![NodeId(3)], to: vec![NodeId(2)] };
    let old = cluster.state(key).clone();
    let partition_epoch = old.partition_epoch + 1;
    let state = PartitionState { reassignment: Some(moves), partition_epoch, ..old };
    cluster.apply(&[MetadataRecord::PartitionChanged { key, state }]);
    none_left(&mut cluster, &[2, 3]);
    cluster.register(&registration(2, 3), false);
    assert!(cluster.request_election(&[("t", 0)], &Reachable(&[2, 3], &[])).0[0].is_ok());
    assert_eq!(cluster.leader_and_isr(key), (Some(2), vec![2]));
}

#[test]
fn a_requested_unclean_election_prefers_a_live_isr_member() {
    let (mut cluster, key) = Cluster::with_three_brokers();
    (1..=3).for_each(|node| cluster.fence(&registration(node, 1), &[]));
    let session = BrokerSession { is_fenced: false, ..registration(3, 1).session };
    cluster.apply(&[MetadataRecord::BrokerSession { node: NodeId(3), session }]);
    let (replies, losses) = cluster.request_election(&[("t", 0)], &Reachable(&[], &[]));
    assert_eq!((replies, losses), (vec![Ok(())], vec![]));
    assert_eq!(cluster.leader_and_isr(key), (Some(3), vec![3]));
    assert_eq!(cluster.state(key).unclean_epoch, None);
    let (mut replies, _) = cluster.request_election(&[("t", 0)], &Reachable(&[3], &[]));
    assert_eq!(error_kind(replies.remove(0)), ControllerErrorKind::ElectionNotNeeded);
}

#[test]
fn an_automatic_unclean_election_needs_the_setting_and_a_lost_isr() {
    let (mut cluster, key) = Cluster::leaderless();
    let leaderless = |cluster: &Cluster, allows: bool, lost: &[i32], available: &[i32]| {
        let (is_lost, is_available) =
            (|node: NodeId| lost.contains(&node.0), |node: NodeId| available.contains(&node.0));
        automatic_unclean_candidates(&cluster.image, |_| allows, is_lost, is_available)
    };
    assert_eq!(leaderless(&cluster, false, &[1], &[2, 3]), []);
    assert_eq!(leaderless(&cluster, true, &[], &[2, 3]), [], "the ISR member may still return");
    assert_eq!(leaderless(&cluster, true, &[1], &[2]), [], "broker 3 may return with a longer log");
    assert_eq!(leaderless(&cluster, true, &[1, 2, 3], &[]), [], "no broker is live");
    assert_eq!(leaderless(&cluster, true, &[1, 3], &[2]), [(key, vec![NodeId(2)])]);
    assert_eq!(leaderless(&cluster, true, &[1], &[2, 3]), [(key, vec![NodeId(2), NodeId(3)])]);
    let elect = |cluster: &Cluster| {
        Reachable(&[2, 3], &[]).decide(|survivors| unclean_records(&cluster.image, &[key], survivors))
    };
    // The election is skipped if the ISR member has returned in the meantime.
    let mut other = Cluster::leaderless().0;
    other.register(&registration(1, 2), false);
    assert_eq!(elect(&other), (vec![], vec![]));
    let (records, losses) = elect(&cluster);
    assert_eq!(losses.len(), 1);
    cluster.apply(&records);
    assert_eq!(cluster.leader_and_isr(key), (Some(2), vec![2]));
    assert_eq!(leaderless(&cluster, true, &[1], &[2, 3]), []);
}
