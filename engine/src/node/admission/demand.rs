//! Sums up the replication that a produce request causes.

use base::NodeId;
use metadata::Partition;
use smallvec::SmallVec;

use super::shared::Followers;

/// The bytes of a request that one follower lacks because it is outside the ISR.
#[derive(Clone, Copy, Debug)]
pub(super) struct LaggingDemand {
    pub(super) node: NodeId,
    pub(super) bytes: usize,
    /// Some of the bytes have no in-sync follower.
    pub(super) is_only_follower: bool,
}

/// The bytes and followers of one `acks=all` request.
#[derive(Debug, Default)]
pub(crate) struct ReplicationDemand {
    /// The bytes for partitions that have followers.
    pub(super) bytes: usize,
    /// The in-sync followers of all those partitions.
    pub(super) in_sync: Followers,
    /// The most in-sync followers of one partition.
    widest: usize,
    pub(super) lagging: SmallVec<[LaggingDemand; 2]>,
}

impl ReplicationDemand {
    /// Adds a batch, unless `leader` does not replicate its partition.
    #[inline]
    pub(crate) fn add(&mut self, leader: NodeId, partition: &Partition, bytes: usize) {
        if partition.replicas.len() == 1 || partition.leader != Some(leader) {
            return;
        }

        self.bytes += bytes;
        self.widest = self.widest.max(partition.isr.len().saturating_sub(1));
        for node in partition.isr.iter().filter(|node| **node != leader) {
            if let Err(at) = self.in_sync.binary_search(node) {
                self.in_sync.insert(at, *node);
            }
        }

        if partition.isr.len() < partition.replicas.len() {
            self.add_lagging(partition, bytes);
        }
    }

    fn add_lagging(&mut self, partition: &Partition, bytes: usize) {
        let is_only_follower = partition.isr.len() <= 1;
        for &node in partition.replicas.iter().filter(|node| !partition.isr.contains(node)) {
            match self.lagging.iter_mut().find(|lagging| lagging.node == node) {
                Some(lagging) => {
                    lagging.bytes += bytes;
                    lagging.is_only_follower |= is_only_follower;
                }
                None => self.lagging.push(LaggingDemand { node, bytes, is_only_follower }),
            }
        }
    }

    /// Whether no single partition has all the in-sync followers of the request.
    pub(super) fn has_mixed_followers(&self) -> bool {
        self.in_sync.len() > self.widest
    }
}
