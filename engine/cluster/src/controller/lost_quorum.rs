//! Metadata for a broker whose quorum is permanently lost, either to recover the cluster or to serve reads only.
//!
//! The lost quorum may have committed changes that the survivor never saw, and its voters may return. Recovery
//! therefore skips far ahead in every counter. The ordinary rules then fence the old history: its Raft messages have
//! stale terms, its partition leaders have stale epochs, and each broker that still holds it is so far behind that it
//! installs the survivor's snapshot.

use std::collections::BTreeSet;

use base::{LeaderEpoch, NodeId, ProducerId};
use metadata::{Ballot, Image, MetadataRecord, PartitionState, Position, ReplicaKey, VoterSet};

/// Skipped Raft terms and leader epochs. Clients see both as 32-bit numbers.
const EPOCH_GAP: u64 = 100_000;

/// Skipped log indexes and producer ids.
const ID_GAP: u64 = 1_000_000_000;

/// Whether a quorum recovery lies between two metadata indexes. The survivor may have lagged, so half of the gap
/// suffices.
#[must_use]
pub fn is_quorum_recovery(from: u64, to: u64) -> bool {
    to.saturating_sub(from) > ID_GAP / 2
}

/// Like [`is_quorum_recovery`], for two leader epochs of a partition.
#[must_use]
pub fn spans_quorum_recovery(from: LeaderEpoch, to: LeaderEpoch) -> bool {
    i64::from(to.0) - i64::from(from.0) > EPOCH_GAP as i64 / 2
}

/// Why a data directory cannot recover its cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RecoveryRefused {
    /// A standalone broker, or a replacement that has no data.
    #[error(
        "this data directory was never registered in a cluster: run the command on a surviving broker's directory"
    )]
    NotRegistered,
    /// A mistake in the list of lost brokers.
    #[error("--lost names broker {}, which is not one of the other brokers of this cluster", .0.0)]
    NotAnotherBroker(NodeId),
    /// An observer does not store the bootstrap voters.
    #[error("this data directory lists no other voters: name the lost brokers with --lost")]
    NoOtherVoters,
    /// The gap does not fit into 32 bits.
    #[error(
        "a partition's leader epoch is too close to its limit: copy the records out with server.read_only=true"
    )]
    EpochExhausted,
}

/// The outcome of a recovery, for the operator to confirm.
#[derive(Clone, Debug)]
pub struct QuorumRecovery {
    /// The broker that becomes the only voter. Other brokers get votes as they register.
    pub survivor: NodeId,
    /// The survivor's last metadata entry. Later changes are lost.
    pub last: Position,
    /// The brokers whose data is given up.
    pub lost: BTreeSet<NodeId>,
    /// The number of partitions with a survivor in the ISR or ELR.
    pub in_sync: usize,
    /// Partitions whose surviving replicas were all out of sync, as `topic/partition`.
    pub out_of_sync: Vec<String>,
    /// Partitions without a surviving replica.
    pub without_replica: Vec<String>,
    /// The metadata after the recovery.
    pub image: Image,
}

/// Plans a recovery from the metadata and the ballot stored on `own`. An empty `lost` means all other voters.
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
    // If two survivors are recovered by mistake, one history is far ahead and replaces the other.
    let gaps = rank.ok_or(RecoveryRefused::NotRegistered)? as u64 + 1;
    if let Some(node) = lost.iter().find(|node| **node == own.node || image.broker(**node).is_none()) {
        return Err(RecoveryRefused::NotAnotherBroker(*node));
    }
    let mut lost: BTreeSet<NodeId> = lost.iter().copied().collect();
    if lost.is_empty() {
        let voters = image.voters().map_or(founders, VoterSet::all);
        lost.extend(voters.iter().map(|voter| voter.node).filter(|node| *node != own.node));
    }
    if lost.is_empty() {
        return Err(RecoveryRefused::NoOtherVoters);
    }
    let (mut in_sync, mut out_of_sync, mut without_replica) = (0, Vec::new(), Vec::new());
    let mut records = image.to_records();
    for record in &mut records {
        match record {
            MetadataRecord::BrokerSession { session, .. } => session.is_fenced = true,
            MetadataRecord::PartitionCreated { key, state } => {
                let topic = image.topic_by_id(key.topic).expect("the record was made from this image");
                let name = || format!("{}/{}", topic.name, key.index);
                match recover_partition(state, &lost, gaps * EPOCH_GAP)? {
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
    Ok(QuorumRecovery { survivor: own.node, last, lost, in_sync, out_of_sync, without_replica, image })
}

/// The best replica that a partition has left.
#[derive(PartialEq, Eq, Debug)]
enum Surviving {
    InSync,
    OutOfSync,
    NoReplica,
}

/// Leaves the partition without a leader, and with its best surviving replicas as the candidates.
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
    // An empty directory is no survivor while the disk that it stands in for may return.
    let is_awaited = state.absent.iter().any(|replica| replicas.contains(&replica.last_run.node));
    if replicas.is_empty() || in_sync.is_empty() && is_awaited {
        return Ok(Surviving::NoReplica);
    }
    if replicas != state.replicas {
        // The ISR may have shrunk after the survivor's last entry, so the next election counts as unclean.
        state.unclean_epoch = Some(LeaderEpoch(next_epoch));
    }
    state.absent.retain(|replica| !lost.contains(&replica.last_run.node));
    let (candidates, best) =
        if in_sync.is_empty() { (replicas, Surviving::OutOfSync) } else { (in_sync, Surviving::InSync) };
    state.last_known_elr.retain(|node| !lost.contains(node) && !candidates.contains(node));
    (state.isr, state.elr) = (candidates, Vec::new());
    Ok(best)
}

/// The cluster as a read-only broker presents it: that broker alone, leading every partition that it has a replica of.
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
    fn only_survivors_remain_candidates_and_eligible_ones_come_first() {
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
