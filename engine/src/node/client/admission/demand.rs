//! Sums up the writes and the replication that a produce request waits for.

use base::NodeId;
use metadata::Partition;
use smallvec::SmallVec;

use super::shared::{Followers, PathKey};
use crate::node::context::catalog::TopicEntry;
use crate::node::context::process::Node;

/// The bytes of a request that one follower lacks because it is outside the ISR.
#[derive(Clone, Copy, Debug)]
pub(super) struct LaggingDemand {
    pub(super) node: NodeId,
    pub(super) bytes: usize,
    /// Some of the bytes have no in-sync follower.
    pub(super) is_only_follower: bool,
}

/// The bytes of one request, and their path.
#[derive(Debug, Default)]
pub(crate) struct ProduceDemand {
    /// The bytes for partitions that this broker leads.
    pub(super) bytes: usize,
    /// The journals of the partitions that wait for no follower.
    journals: Option<PathKey>,
    /// The in-sync followers for which the request waits.
    pub(super) in_sync: Followers,
    /// The most in-sync followers of one partition.
    widest: usize,
    pub(super) lagging: SmallVec<[LaggingDemand; 2]>,
}

impl ProduceDemand {
    /// Adds a batch, unless it is going to be rejected.
    #[inline]
    pub(crate) fn add(
        &mut self,
        node: &Node,
        topic: &TopicEntry,
        partition: &Partition,
        acks: i16,
        bytes: usize,
    ) {
        let is_acks_all = acks == -1;
        if partition.leader != Some(node.id) || is_acks_all && !topic.has_enough_in_sync(partition) {
            return;
        }

        self.bytes += bytes;
        if is_acks_all {
            self.add_followers(node.id, partition, bytes);
        }

        if self.in_sync.is_empty() {
            let own = PathKey::Journals {
                directory: node.directory_of(partition),
                is_relaxed: topic.settings.is_relaxed(),
            };
            let is_mixed = self.journals.as_ref().is_some_and(|earlier| *earlier != own);
            self.journals = Some(if is_mixed { PathKey::MixedJournals } else { own });
        }
    }

    /// Returns `None` if the request appends nothing.
    #[inline]
    pub(super) fn path(&self) -> Option<PathKey> {
        if self.in_sync.is_empty() {
            self.journals.clone()
        } else {
            Some(PathKey::Followers(self.in_sync.clone()))
        }
    }

    #[inline]
    fn add_followers(&mut self, leader: NodeId, partition: &Partition, bytes: usize) {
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
