//! The few facts from a partition's metadata that every batch needs.
//!
//! A partition's metadata spans five cache lines and several allocations. Three routes fit into one cache line.

use base::{CoreId, LeaderEpoch, NodeId};
use metadata::Partition;

use super::process::Node;

/// A partition as seen from this broker, in one metadata image.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartitionRoute {
    pub(crate) leader: Option<NodeId>,
    pub(crate) leader_epoch: LeaderEpoch,
    /// See [`Node::core_of`].
    pub(crate) core: CoreId,
    /// See [`Node::has_replica`].
    pub(crate) has_replica: bool,
    /// See [`Node::leads`].
    pub(crate) is_leader: bool,
    /// Whether the ISR satisfies `min.insync.replicas`.
    pub(crate) has_min_isr: bool,
    /// Whether it would still do so without this broker.
    pub(crate) has_min_isr_elsewhere: bool,
    /// Whether an `acks=all` write needs another broker.
    pub(crate) needs_followers: bool,
}

const _: () = assert!(size_of::<PartitionRoute>() <= 20);

impl PartitionRoute {
    pub(in crate::node) fn new(node: &Node, partition: &Partition, min_isr: usize) -> PartitionRoute {
        PartitionRoute {
            leader: partition.leader,
            leader_epoch: partition.leader_epoch,
            core: node.core_of(partition),
            has_replica: node.has_replica(partition),
            is_leader: node.leads(partition),
            has_min_isr: partition.isr.len() >= min_isr,
            has_min_isr_elsewhere: partition.isr.iter().filter(|other| **other != node.id).count() >= min_isr,
            needs_followers: partition.isr.len().max(min_isr) > 1,
        }
    }
}
