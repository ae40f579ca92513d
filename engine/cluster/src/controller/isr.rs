//! ISR changes that a partition's leader requests, guarded by leader, partition and broker epochs (KIP-903).

use base::{Bug, LeaderEpoch, NodeId, PartitionKey, planted};
use metadata::{Image, MetadataRecord};
use uuid::Uuid;

use super::eligible::demote;
use super::membership::next_state;

/// A leader's request for a new ISR, with the epochs of the metadata that the request is based on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IsrChange {
    /// The partition.
    pub key: PartitionKey,
    /// The requester's leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// Followers whose log ends below the high watermark. They must not enter the ELR.
    pub incomplete: Vec<NodeId>,
    partition_epoch: Option<i32>,
    /// Each proposed ISR member with the incarnation of its broker, which serves as Kafka's broker epoch.
    isr: Vec<(NodeId, Option<Uuid>)>,
}

impl IsrChange {
    /// A request for `isr`, based on `image`.
    #[must_use]
    pub fn new(image: &Image, key: PartitionKey, leader_epoch: LeaderEpoch, isr: &[NodeId]) -> IsrChange {
        IsrChange {
            key,
            leader_epoch,
            incomplete: Vec::new(),
            partition_epoch: image.partition(key).map(|state| state.partition_epoch),
            isr: isr.iter().map(|&node| (node, image.incarnation(node))).collect(),
        }
    }

    /// Whether the partition has changed since the request was made.
    #[must_use]
    pub fn is_stale(&self, image: &Image) -> bool {
        image.partition(self.key).map(|state| state.partition_epoch) != self.partition_epoch
    }
}

/// Returns the records for those ISR changes from `leader` that are still current. Followers that are fenced, or have
/// restarted since the request, are left out of the new ISR.
#[must_use]
pub fn isr_records(image: &Image, leader: NodeId, changes: &[IsrChange]) -> Vec<MetadataRecord> {
    let granted = changes.iter().filter_map(|change| {
        let old = image.partition(change.key)?;
        let is_leader = old.leader == Some(leader) && old.leader_epoch == change.leader_epoch;
        let is_current = is_leader && !change.is_stale(image) || planted(Bug::AcceptStaleIsrChange);
        let is_member = |&node: &NodeId| {
            node == leader
                || image.is_replica_online(node, old) && change.isr.contains(&(node, image.incarnation(node)))
        };
        let isr: Vec<NodeId> = old.replicas.iter().copied().filter(is_member).collect();
        // A request for the unchanged ISR is still granted if the partition has an ELR. The leader sends such a
        // request to get the ELR cleared.
        let prunes = old.holds_high_watermark() && isr.len() == change.isr.len();
        if !is_current || isr == old.isr && !prunes {
            return None;
        }
        let mut state = next_state(old, isr, old.leader);
        assert_eq!(
            (state.leader, state.leader_epoch),
            (old.leader, old.leader_epoch),
            "an ISR change must not elect a leader"
        );
        change.incomplete.iter().for_each(|&node| demote(&mut state, node));
        Some(MetadataRecord::PartitionChanged { key: change.key, state })
    });
    granted.collect()
}
