//! A partition's replicas, leader and epochs.

use base::{CoreId, LeaderEpoch, NodeId, Offset};
use uuid::Uuid;

use super::absent_replica::AbsentReplica;
use super::directories::{METADATA_DIRECTORY, ReplicaDirectory, UNCOMMITTED_DIRECTORY};
use super::move_intent::MoveIntent;

/// A partition's replicas and leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartitionState {
    /// The assigned brokers, the preferred leader first. During a reassignment, the target replicas come before those
    /// being removed.
    pub replicas: Vec<NodeId>,
    /// The replicas that have every acknowledged record.
    pub isr: Vec<NodeId>,
    /// Eligible leader replicas (KIP-966): they left the ISR, and the high watermark has not advanced since.
    pub elr: Vec<NodeId>,
    /// The last known ELR (KIP-966): replicas that would be in the ISR or ELR, but may have lost records.
    pub last_known_elr: Vec<NodeId>,
    /// Former members of the ISR, ELR or last known ELR whose directory is missing. Empty while the partition has a
    /// leader.
    pub absent: Vec<AbsentReplica>,
    /// The partition's leader, if it has one.
    pub leader: Option<NodeId>,
    /// Increases with every leader change, and whenever a replica is added.
    pub leader_epoch: LeaderEpoch,
    /// Increases with every change of this state. A change is accepted only if it is based on the current partition
    /// epoch (compare-and-set).
    pub partition_epoch: i32,
    /// The core number of the replicas that `cores` does not list. On each broker, the replica's core is its number
    /// modulo the core count of its log directory.
    pub core: CoreId,
    /// The brokers that use another core number, sorted by ID. An entry outlives its replica, so that a replica that
    /// is assigned again returns to the core that may still be deleting its earlier files.
    pub cores: Vec<(NodeId, CoreId)>,
    /// The log directories of the replicas. A replica that is not listed is in its broker's metadata directory.
    pub directories: Vec<ReplicaDirectory>,
    /// The reassignment in progress.
    pub reassignment: Option<Reassignment>,
    /// The latest leader epoch that began with an unclean election. High watermarks and replicas' log start offsets from
    /// earlier epochs are no longer valid.
    pub unclean_epoch: Option<LeaderEpoch>,
    /// The latest leader epoch that began with a *doubtful* election: one whose winner may have lost records without
    /// any replica noticing.
    pub doubtful_epoch: Option<LeaderEpoch>,
    /// The log start offset of the latest confirmed DeleteRecords. No leader serves records below it.
    pub log_start: Offset,
}

/// A change of a partition's replicas (KIP-455).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reassignment {
    /// The original replicas.
    pub from: Vec<NodeId>,
    /// The target replicas.
    pub to: Vec<NodeId>,
}

impl PartitionState {
    /// Creates the state of a new partition with the given replicas and core number. All replicas are in sync, and
    /// the first is the leader.
    #[must_use]
    pub fn new(replicas: Vec<NodeId>, core: CoreId) -> PartitionState {
        PartitionState {
            isr: replicas.clone(),
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            absent: Vec::new(),
            leader: replicas.first().copied(),
            replicas,
            leader_epoch: LeaderEpoch(0),
            partition_epoch: 0,
            core,
            cores: Vec::new(),
            directories: Vec::new(),
            reassignment: None,
            unclean_epoch: None,
            doubtful_epoch: None,
            log_start: Offset::ZERO,
        }
    }

    /// The core number of the replica on `node`.
    #[inline]
    #[must_use]
    pub fn core_number(&self, node: NodeId) -> CoreId {
        self.cores.iter().find(|(other, _)| *other == node).map_or(self.core, |(_, number)| *number)
    }

    /// Sets the core number of the replica on `node`, without affecting other brokers.
    pub fn set_core_number(&mut self, node: NodeId, number: CoreId) {
        self.cores.retain(|(other, _)| *other != node);
        if number != self.core {
            self.cores.push((node, number));
            self.cores.sort_unstable();
        }
    }

    /// The recorded log directory of the replica on `node`.
    #[must_use]
    #[inline]
    pub fn directory_entry(&self, node: NodeId) -> Option<&ReplicaDirectory> {
        self.directories.iter().find(|replica| replica.node == node)
    }

    /// Returns the log directory of the replica on `node`. If the replica's last move is among the `abandoned` moves,
    /// returns that move's source directory.
    #[must_use]
    #[inline]
    pub fn directory_on(&self, node: NodeId, abandoned: &[MoveIntent]) -> Uuid {
        let Some(entry) = self.directory_entry(node) else { return METADATA_DIRECTORY };
        abandoned
            .iter()
            .find(|intent| intent.id == entry.move_id)
            .map_or(entry.directory, |intent| intent.source)
    }

    /// Whether the replica on `node` is marked with [`UNCOMMITTED_DIRECTORY`], because its files are in a different
    /// directory than the committed metadata says.
    #[must_use]
    pub fn has_uncommitted_directory(&self, node: NodeId) -> bool {
        self.directory_entry(node).is_some_and(|entry| entry.move_id == UNCOMMITTED_DIRECTORY)
    }

    /// Records the log directory of the replica on `node`.
    pub fn set_directory(&mut self, node: NodeId, directory: Uuid, move_id: u64) {
        self.directories.retain(|replica| replica.node != node);
        self.directories.push(ReplicaDirectory { node, directory, move_id });
        self.forget_absent(node);
    }

    /// Removes the replica on `node` from `absent`, so that the partition no longer waits for that replica's missing
    /// directory.
    pub fn forget_absent(&mut self, node: NodeId) {
        self.absent.retain(|replica| replica.last_run.node != node);
    }

    /// The replicas that should have every committed record: the ISR and the ELR.
    pub fn eligible(&self) -> impl Iterator<Item = NodeId> {
        self.isr.iter().chain(&self.elr).copied()
    }

    /// Whether a replica is in the ISR or the ELR.
    #[must_use]
    pub fn is_eligible(&self, node: NodeId) -> bool {
        self.eligible().any(|other| other == node)
    }

    /// Whether the high watermark must not advance, because replicas outside the ISR (in the ELR or last known ELR)
    /// can be elected.
    #[must_use]
    pub fn holds_high_watermark(&self) -> bool {
        !self.elr.is_empty() || !self.last_known_elr.is_empty()
    }

    /// Records that the current leader epoch begins with an unclean election.
    pub fn mark_unclean(&mut self) {
        self.unclean_epoch = Some(self.leader_epoch);
        self.elr.clear();
        self.last_known_elr.clear();
    }

    /// Returns the latest leader epoch whose leader may have lost records, because it won an unclean or doubtful
    /// election.
    #[must_use]
    pub fn last_risky_election(&self) -> Option<LeaderEpoch> {
        self.unclean_epoch.max(self.doubtful_epoch)
    }

    /// Returns the replicas that the reassignment in progress is adding.
    #[must_use]
    pub fn adding(&self) -> Vec<NodeId> {
        self.reassignment.as_ref().map_or(Vec::new(), |r| without(&r.to, &r.from))
    }

    /// Returns the replicas that the reassignment in progress will remove.
    #[must_use]
    pub fn removing(&self) -> Vec<NodeId> {
        self.reassignment.as_ref().map_or(Vec::new(), |r| without(&r.from, &r.to))
    }

    /// The number of replicas, excluding those that a reassignment is adding.
    #[must_use]
    #[inline]
    pub fn replication_factor(&self) -> usize {
        self.reassignment.as_ref().map_or(self.replicas.len(), |r| r.from.len())
    }
}

fn without(nodes: &[NodeId], others: &[NodeId]) -> Vec<NodeId> {
    nodes.iter().copied().filter(|node| !others.contains(node)).collect()
}
