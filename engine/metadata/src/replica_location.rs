//! Queries for the core and log directory of a replica, and for that directory's health.

use std::collections::BTreeMap;

use base::{CoreId, NodeId};
use uuid::Uuid;

use super::directories::{BrokerDirectory, DirectoryHealth, METADATA_DIRECTORY, locate};
use super::image::Image;
use super::partition_state::PartitionState;

impl Image {
    /// Returns the core of broker `node` that hosts the broker's replica of `partition`.
    #[must_use]
    pub fn core_on(&self, node: NodeId, partition: &PartitionState) -> CoreId {
        let core = self.locate_replica(node, partition).map_or(partition.core_number(node), |(_, core)| core);
        CoreId(core.0 % self.session(node).map_or(1, |session| session.cores))
    }

    /// Returns the number of partitions that each core of each registered broker leads. This scans all partitions.
    #[must_use]
    pub fn leads_by_core(&self) -> BTreeMap<NodeId, Vec<usize>> {
        let none = |(node, _)| (node, vec![0; self.session(node).map_or(1, |session| session.cores.into())]);
        let mut all: BTreeMap<NodeId, Vec<usize>> = self.brokers().map(none).collect();
        for partition in self.topics().flat_map(|topic| &topic.partitions) {
            if let Some((node, cores)) = partition.leader.and_then(|node| Some((node, all.get_mut(&node)?))) {
                cores[usize::from(self.core_on(node, partition).0)] += 1;
            }
        }
        all
    }

    /// Returns the registered log directory of the replica on `node`. Returns `None` if the broker has registered no
    /// directories, or has not opened the replica's directory.
    #[must_use]
    pub fn replica_directory(&self, node: NodeId, partition: &PartitionState) -> Option<&BrokerDirectory> {
        self.locate_replica(node, partition).map(|(index, _)| &self.directories(node)[index])
    }

    /// Returns the health of a replica's log directory, regardless of whether the broker is live.
    #[must_use]
    pub fn directory_health(&self, node: NodeId, partition: &PartitionState) -> DirectoryHealth {
        match self.replica_directory(node, partition) {
            Some(directory) => directory.health,
            None if partition.directory_on(node, &[]) == METADATA_DIRECTORY => DirectoryHealth::Healthy,
            None => DirectoryHealth::Offline,
        }
    }

    /// Whether a replica's directory has failed or was removed.
    #[must_use]
    pub fn is_directory_offline(&self, node: NodeId, partition: &PartitionState) -> bool {
        self.directory_health(node, partition) == DirectoryHealth::Offline
    }

    /// Whether a replica's directory was removed from its broker's configuration. Returns false while any of the
    /// broker's directories fails to open, because that directory could be the replica's.
    #[must_use]
    pub fn is_directory_removed(&self, node: NodeId, partition: &PartitionState) -> bool {
        self.is_directory_offline(node, partition)
            && self.replica_directory(node, partition).is_none()
            && self.directories(node).iter().all(|directory| directory.cores > 0)
    }

    /// Whether a broker has registered this data directory, or has replicas in it.
    #[must_use]
    pub fn knows_directory(&self, node: NodeId, id: Uuid) -> bool {
        self.directories(node).iter().any(|directory| directory.id == id && directory.cores > 0)
            || self.share(node).is_some_and(|share| share.directories.contains_key(&id))
    }

    /// Whether a broker has replicas in a directory that it has not opened.
    #[must_use]
    pub fn has_unopened_directory(&self, node: NodeId) -> bool {
        let is_open =
            |id| self.directories(node).iter().any(|directory| directory.id == id && directory.cores > 0);
        self.share(node).is_some_and(|share| !share.directories.keys().copied().all(is_open))
    }

    /// Whether a replica can lead or join the ISR: its broker is live and its directory is not offline.
    #[must_use]
    pub fn is_replica_online(&self, node: NodeId, partition: &PartitionState) -> bool {
        self.is_live(node) && !self.is_directory_offline(node, partition)
    }

    /// Whether a replica is online, and its directory is neither slow nor full.
    #[must_use]
    pub fn is_replica_healthy(&self, node: NodeId, partition: &PartitionState) -> bool {
        self.is_live(node) && self.directory_health(node, partition) == DirectoryHealth::Healthy
    }

    fn locate_replica(&self, node: NodeId, partition: &PartitionState) -> Option<(usize, CoreId)> {
        let directories = self.directories(node).iter().map(|directory| (directory.id, directory.cores));
        locate(directories, partition.directory_on(node, &[]), partition.core_number(node))
    }
}
