//! Builds the metadata for a broker whose quorum is permanently lost, either to recover the cluster or to run in
//! read-only mode.
//!
//! The lost quorum may have committed changes that the surviving broker never saw, and its voters may return.
//! Recovery therefore skips far ahead in every counter, so that the ordinary rules fence the old quorum. Its Raft
//! messages have stale terms and its partition leaders have stale epochs. A broker that still has the old metadata is
//! so far behind that it installs the survivor's snapshot.

use std::collections::BTreeSet;

use base::{LeaderEpoch, NodeId, ProducerId};
use metadata::{Ballot, Image, MetadataRecord, PartitionState, Position, ReplicaKey, VoterSet};

/// The number of Raft terms and leader epochs that a quorum recovery skips. It is small because clients see both as
/// 32-bit numbers.
const EPOCH_GAP: u64 = 100_000;

/// The number of metadata log indexes and producer IDs that a quorum recovery skips.
const ID_GAP: u64 = 1_000_000_000;

/// Returns whether a quorum recovery happened between two metadata indexes. A jump of half of `ID_GAP` counts,
/// because the surviving broker may have lagged behind the lost quorum.
#[must_use]
pub fn is_quorum_recovery(from: u64, to: u64) -> bool {
    to.saturating_sub(from) > ID_GAP / 2
}

/// Like [`is_quorum_recovery`], for two leader epochs of a partition.
#[must_use]
pub fn spans_quorum_recovery(from: LeaderEpoch, to: LeaderEpoch) -> bool {
    i64::from(to.0) - i64::from(from.0) > EPOCH_GAP as i64 / 2
}

/// Returns the names of the topics that `local` has and `other` lacks.
#[must_use]
pub fn dropped_topics<'a>(local: &'a Image, other: &Image) -> Vec<&'a str> {
    let dropped = local.topics().filter(|topic| other.topic_by_id(topic.id).is_none());
    dropped.map(|topic| topic.name.as_str()).collect()
}

/// Prepares the metadata that the restored sole voter `own` adopts in place of `local`. If that may discard changes
/// under which records were acknowledged, it skips ahead like a quorum recovery. The index makes the brokers accept
/// it, and the leader epochs make them set those records aside, even after a crash.
#[must_use]
pub fn prepare_adoption(local: &Image, own: NodeId, mut adopted: Image) -> Image {
    let Position { index, term } = adopted.position();
    let is_other_history = adopted.contradicts(local.mark());
    let has_replicas =
        local.topics().flat_map(|topic| &topic.partitions).any(|state| state.replicas.contains(&own));
    let is_at_risk = is_other_history && has_replicas || !dropped_topics(local, &adopted).is_empty();
    if !is_at_risk || is_quorum_recovery(local.position().index, index) {
        return adopted;
    }
    let is_unknown = |id| adopted.topic_by_id(id).is_none() && !adopted.was_deleted(id);
    if is_other_history || local.topics().any(|topic| is_unknown(topic.id)) {
        let original = adopted.clone();
        for (key, state) in original.topics().flat_map(|topic| topic.keyed()) {
            let Some(epoch) = state.leader_epoch.0.checked_add(EPOCH_GAP as i32) else { continue };
            let mut state = state.clone();
            state.leader_epoch = LeaderEpoch(epoch);
            state.partition_epoch += 1;
            adopted.override_partition(key, &state);
        }
    }
    adopted.advance(Position { index: index + ID_GAP, term });
    adopted
}

/// Why a data directory cannot recover its cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RecoveryRefused {
    /// The directory was never registered in a cluster. It belongs to a standalone broker, or to a replacement that
    /// has no data.
    #[error(
        "this data directory was never registered in a cluster: run the command on a surviving broker's directory"
    )]
    NotRegistered,
    /// The list of lost brokers names this broker itself, or an unknown broker.
    #[error("--lost names broker {}, which is not one of the other brokers of this cluster", .0.0)]
    NotAnotherBroker(NodeId),
    /// No lost brokers were named, and the directory lists no other voters. This can happen on an observer, which
    /// does not store the bootstrap voters.
    #[error("this data directory lists no other voters: name the lost brokers with --lost")]
    NoOtherVoters,
    /// Skipping ahead would overflow a partition's 32-bit leader epoch.
    #[error(
        "a partition's leader epoch is too close to its limit: copy the records out with server.read_only=true"
    )]
    EpochExhausted,
}

/// The outcome of a recovery, for the operator to confirm.
#[derive(Clone, Debug)]
pub struct QuorumRecovery {
    /// The broker that becomes the only voter. Other brokers are promoted to voters as they register.
    pub survivor: NodeId,
    /// The survivor's last metadata entry. Later changes are lost.
    pub last: Position,
    /// The brokers whose data is given up.
    pub lost: BTreeSet<NodeId>,
    /// The brokers that must not be running: the lost ones, and every other voter.
    pub replaced: BTreeSet<NodeId>,
    /// Partitions with both lost and surviving replicas, as `topic/partition`. Any of them may lose acknowledged
    /// records, because the lost quorum may have shrunk its ISR after `last`.
    pub at_risk: Vec<String>,
    /// The number of partitions that had a survivor in the ISR or ELR at `last`.
    pub in_sync: usize,
    /// Partitions whose surviving replicas were all out of sync at `last`.
    pub out_of_sync: Vec<String>,
    /// Partitions without a surviving replica.
    pub without_replica: Vec<String>,
    /// The metadata after the recovery.
    pub image: Image,
}

/// Plans a quorum recovery from the metadata and the Raft ballot that are stored on the surviving broker `own`. If
/// `lost` is empty, all other voters count as lost.
///
/// # Errors
/// See [`RecoveryRefused`].
pub fn plan_quorum_recovery(
    image: &Image,
    (ballot, founders): (Ballot, Vec<ReplicaKey>),
    own: ReplicaKey,
    lost: &[NodeId],
) -> Result<QuorumRecovery, RecoveryRefused> {
    let rank =
        image.sessions().position(|(node, session)| (node, session.directory) == (own.node, own.directory));
    // Each broker skips ahead by a different amount. If an operator recovers two survivors by mistake, one broker's
    // metadata is then far ahead and replaces the other's.
    let gaps = rank.ok_or(RecoveryRefused::NotRegistered)? as u64 + 1;
    if let Some(node) = lost.iter().find(|node| **node == own.node || image.broker(**node).is_none()) {
        return Err(RecoveryRefused::NotAnotherBroker(*node));
    }

    let voters = image.voters().map_or(founders, VoterSet::all);
    let mut replaced: BTreeSet<NodeId> = voters.iter().map(|voter| voter.node).collect();
    replaced.remove(&own.node);
    let lost: BTreeSet<NodeId> =
        if lost.is_empty() { replaced.clone() } else { lost.iter().copied().collect() };
    if lost.is_empty() {
        return Err(RecoveryRefused::NoOtherVoters);
    }

    // An observer may not know the voters, so any broker could be one.
    if voters.is_empty() {
        replaced.extend(image.sessions().map(|(node, _)| node).filter(|node| *node != own.node));
    }
    replaced.extend(&lost);

    let mut in_sync = 0;
    let mut at_risk = Vec::new();
    let mut out_of_sync = Vec::new();
    let mut without_replica = Vec::new();
    let mut records = image.to_records();
    for record in &mut records {
        match record {
            MetadataRecord::BrokerSession { session, .. } => session.is_fenced = true,
            MetadataRecord::PartitionCreated { key, state } => {
                let topic = image.topic_by_id(key.topic).expect("the record was made from this image");
                let name = || format!("{}/{}", topic.name, key.index);
                let has_lost_replica = state.replicas.iter().any(|node| lost.contains(node));
                let surviving = recover_partition(state, &lost, gaps * EPOCH_GAP)?;
                if has_lost_replica && surviving != Surviving::NoReplica {
                    at_risk.push(name());
                }
                match surviving {
                    Surviving::InSync => in_sync += 1,
                    Surviving::OutOfSync => out_of_sync.push(name()),
                    Surviving::NoReplica => without_replica.push(name()),
                }
            }
            _ => {}
        }
    }

    records.retain(|record| !matches!(record, MetadataRecord::VotersChanged { .. }));
    records.push(MetadataRecord::VotersChanged { set: VoterSet { voters: vec![own], outgoing: Vec::new() } });
    let first = image.next_producer_id();
    let next = ProducerId(first.0.saturating_add_unsigned(gaps * ID_GAP));
    records.push(MetadataRecord::ProducerIdsAllocated { node: own.node, first, next });

    let last = image.position();
    let position =
        Position { index: last.index + gaps * ID_GAP, term: last.term.max(ballot.term) + gaps * EPOCH_GAP };
    let image = rebuild(&records, position);
    Ok(QuorumRecovery {
        survivor: own.node,
        last,
        lost,
        replaced,
        at_risk,
        in_sync,
        out_of_sync,
        without_replica,
        image,
    })
}

/// Classifies a partition by the best replica that survived the loss of the quorum.
#[derive(PartialEq, Eq, Debug)]
enum Surviving {
    InSync,
    OutOfSync,
    NoReplica,
}

/// Removes the partition's leader, and makes its best surviving replicas the candidates for the next election.
fn recover_partition(
    state: &mut PartitionState,
    lost: &BTreeSet<NodeId>,
    epoch_gap: u64,
) -> Result<Surviving, RecoveryRefused> {
    let next_epoch = i32::try_from(epoch_gap).ok().and_then(|gap| state.leader_epoch.0.checked_add(gap));
    let next_epoch = next_epoch.ok_or(RecoveryRefused::EpochExhausted)?;
    (state.leader, state.leader_epoch) = (None, LeaderEpoch(next_epoch - 1));
    let surviving = |nodes: &[NodeId]| -> Vec<NodeId> {
        nodes.iter().copied().filter(|node| !lost.contains(node)).collect()
    };
    let (replicas, in_sync) = (surviving(&state.replicas), surviving(&Vec::from_iter(state.eligible())));
    // A replica whose directory was replaced by an empty one does not count as surviving, because its original disk
    // may still return.
    let is_awaited = state.absent.iter().any(|replica| replicas.contains(&replica.last_run.node));
    if replicas.is_empty() || in_sync.is_empty() && is_awaited {
        return Ok(Surviving::NoReplica);
    }
    if replicas != state.replicas {
        // The lost quorum may have shrunk the ISR after the last metadata entry that this broker has, so record the
        // next election as unclean.
        state.unclean_epoch = Some(LeaderEpoch(next_epoch));
    }
    state.absent.retain(|replica| !lost.contains(&replica.last_run.node));
    let (candidates, best) =
        if in_sync.is_empty() { (replicas, Surviving::OutOfSync) } else { (in_sync, Surviving::InSync) };
    state.last_known_elr.retain(|node| !lost.contains(node) && !candidates.contains(node));
    (state.isr, state.elr) = (candidates, Vec::new());
    Ok(best)
}

/// Returns the metadata that a broker in read-only mode serves. It lists only that broker, as the leader of every
/// partition for which it has a replica.
#[must_use]
pub fn read_only_image(image: &Image, own: NodeId) -> Image {
    let mut records = image.to_records();
    records.retain_mut(|record| match record {
        MetadataRecord::BrokerSession { .. } | MetadataRecord::BrokerAddress { .. } => false,
        MetadataRecord::BrokerRegistered { node, .. } => *node == own,
        MetadataRecord::PartitionCreated { state, .. } => {
            state.leader = state.replicas.contains(&own).then_some(own);
            if state.leader.is_some() {
                (state.replicas, state.isr, state.reassignment) = (vec![own], vec![own], None);
                (state.elr, state.last_known_elr) = (Vec::new(), Vec::new());
            }
            true
        }
        _ => true,
    });
    rebuild(&records, image.position())
}

fn rebuild(records: &[MetadataRecord], position: Position) -> Image {
    let mut image = Image::default();
    records.iter().try_for_each(|record| image.apply(record)).expect("the records come from a valid image");
    image.advance(position);
    image
}

#[cfg(test)]
mod tests {
    use base::CoreId;

    use super::*;

    #[test]
    fn only_surviving_replicas_remain_candidates_and_isr_or_elr_members_are_preferred() {
        let nodes = |ids: &[i32]| -> Vec<NodeId> { ids.iter().copied().map(NodeId).collect() };
        for (elr, candidates, best) in
            [(&[2, 3][..], &[3][..], Surviving::InSync), (&[2], &[3, 4], Surviving::OutOfSync)]
        {
            let mut state = PartitionState::new(nodes(&[1, 2, 3, 4, 5]), CoreId(0));
            (state.isr, state.elr, state.last_known_elr) = (nodes(&[1]), nodes(elr), nodes(&[5]));
            assert_eq!(recover_partition(&mut state, &[1, 2, 5].map(NodeId).into(), EPOCH_GAP), Ok(best));
            assert_eq!(state.isr, nodes(candidates));
            assert!(!state.holds_high_watermark());
        }
    }
}
