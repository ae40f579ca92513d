//! Takes a corrupt replica out of service so that it can be rebuilt from an intact one.

use base::{LeaderEpoch, NodeId, PartitionKey};
use metadata::{Image, MetadataRecord};

use super::eligible::exclude;
use super::last_copy::mark_doubtful;
use super::membership::next_state;

/// A corrupt replica and the intact replica that is the source of its rebuild.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplicaRebuild {
    /// The partition.
    pub key: PartitionKey,
    /// The leader epoch in which the source replica's log was verified as intact.
    pub epoch: LeaderEpoch,
    /// The broker that will discard its log.
    pub corrupt: NodeId,
    /// The broker whose log is intact.
    pub source: NodeId,
}

impl ReplicaRebuild {
    /// Returns the leader epoch after the rebuild starts. The epoch is bumped even if the leader stays the same, so
    /// that the leader forgets the corrupt replica's log end offset and in-flight ISR changes are rejected.
    #[must_use]
    pub fn next_epoch(&self) -> LeaderEpoch {
        LeaderEpoch(self.epoch.0 + 1)
    }

    /// Returns the record that makes the source replica the leader and prevents the corrupt replica from being
    /// elected. Returns `None` if the rebuild must wait.
    #[must_use]
    pub fn record(&self, image: &Image, min_insync_replicas: usize) -> Option<MetadataRecord> {
        let old = image.partition(self.key).filter(|old| old.leader_epoch == self.epoch)?;
        let isr: Vec<NodeId> = old.isr.iter().copied().filter(|&node| node != self.corrupt).collect();
        // A corrupt follower blocks no consumer, so it stays in the ISR until enough other replicas are in sync.
        // Leaving earlier would stop the producers.
        let required = min_insync_replicas.min(old.replication_factor() - 1).min(old.isr.len());
        let follower_may_leave = old.leader == Some(self.source) && isr.len() >= required;
        let may_leave = old.leader == Some(self.corrupt) || follower_may_leave;
        if !may_leave || !isr.contains(&self.source) || !image.is_replica_online(self.source, old) {
            return None;
        }
        let mut state = next_state(old, isr, Some(self.source));
        exclude(&mut state, self.corrupt);
        state.leader_epoch = self.next_epoch();
        Some(MetadataRecord::PartitionChanged { key: self.key, state })
    }

    /// Returns the record with which a corrupt leader that is alone in the ISR hands over to a source in the ELR, or
    /// `None` in any other state. The old leader keeps its log, so it enters the ELR.
    #[must_use]
    pub fn elr_handover_record(&self, image: &Image) -> Option<MetadataRecord> {
        let old = image.partition(self.key).filter(|old| old.leader_epoch == self.epoch)?;
        let leads_alone = old.leader == Some(self.corrupt) && old.isr == [self.corrupt];
        let may_lead = old.elr.contains(&self.source) && image.is_replica_online(self.source, old);
        if !leads_alone || !may_lead {
            return None;
        }
        let mut state = next_state(old, vec![self.source], Some(self.source));
        state.leader_epoch = self.next_epoch();
        // The shorter log wins, so the other replicas must set aside the records that they truncate.
        mark_doubtful(&mut state);
        Some(MetadataRecord::PartitionChanged { key: self.key, state })
    }
}
