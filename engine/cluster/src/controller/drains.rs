//! Keeps planned leader changes from losing records that were acknowledged with `acks=1`.
//!
//! A broker that plans to replace a running leader first asks it to *drain* the partition. The leader stops accepting
//! `acks=1` batches, and reports which replicas still lack acknowledged records. Any other replica may succeed it.
//!
//! A report holds for one partition epoch. The leader accepts such batches again only after that epoch has ended, so no
//! delay of a message or a commit can make a report wrong.

use std::collections::BTreeMap;

use base::{Bug, LeaderEpoch, NodeId, PartitionKey, planted};
use metadata::{Image, MetadataRecord, PartitionState};

/// A partition to drain, with its epochs in the requester's metadata.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DrainRequest {
    /// The partition.
    pub key: PartitionKey,
    /// The leader epoch that the planned change would end.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch for which the report must hold.
    pub partition_epoch: i32,
}

impl DrainRequest {
    /// The request for a partition in its current state.
    #[must_use]
    pub fn new(key: PartitionKey, state: &PartitionState) -> DrainRequest {
        DrainRequest { key, leader_epoch: state.leader_epoch, partition_epoch: state.partition_epoch }
    }

    /// The response that names these replicas.
    #[must_use]
    pub fn report(&self, lacking: Vec<NodeId>) -> DrainReport {
        DrainReport { key: self.key, partition_epoch: self.partition_epoch, lacking }
    }
}

/// A leader's response for one partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DrainReport {
    /// The partition.
    pub key: PartitionKey,
    /// The partition epoch of the request.
    pub partition_epoch: i32,
    /// The replicas that lack acknowledged records.
    pub lacking: Vec<NodeId>,
}

/// The latest report for each partition.
#[derive(Clone, Default, Debug)]
pub struct DrainReports(BTreeMap<PartitionKey, DrainReport>);

impl DrainReports {
    /// Stores a report, unless there is one for a later partition epoch.
    pub fn insert(&mut self, report: DrainReport) {
        if self.0.get(&report.key).is_none_or(|known| known.partition_epoch <= report.partition_epoch) {
            self.0.insert(report.key, report);
        }
    }

    /// Forgets the reports whose partition epoch has ended.
    pub fn retain_current(&mut self, image: &Image) {
        self.0.retain(|key, report| {
            image.partition(*key).is_some_and(|state| state.partition_epoch == report.partition_epoch)
        });
    }

    /// The replicas that lack acknowledged records, or `None` without a report for the partition's current state.
    #[must_use]
    pub fn lacking(&self, key: PartitionKey, state: &PartitionState) -> Option<&[NodeId]> {
        if planted(Bug::HandOverUnreplicatedAcks) {
            return Some(&[]);
        }

        let report = self.0.get(&key)?;
        (report.partition_epoch == state.partition_epoch).then_some(&report.lacking)
    }

    /// Whether `successor` can replace the partition's leader without a loss. A leader that has failed is not drained.
    #[must_use]
    pub fn may_succeed(&self, image: &Image, key: PartitionKey, successor: NodeId) -> bool {
        let Some(state) = image.partition(key) else { return true };
        let Some(leader) = state.leader else { return true };
        if leader == successor || !image.is_replica_online(leader, state) {
            return true;
        }

        self.lacking(key, state).is_some_and(|lacking| !lacking.contains(&successor))
    }

    /// The partition that must be drained further before `record` may be committed, if any.
    #[must_use]
    pub fn undrained(&self, image: &Image, record: &MetadataRecord) -> Option<PartitionKey> {
        let MetadataRecord::PartitionChanged { key, state } = record else { return None };
        let is_safe = match state.leader {
            Some(leader) => self.may_succeed(image, *key, leader),
            None => state.isr.iter().all(|member| self.may_succeed(image, *key, *member)),
        };

        (!is_safe).then_some(*key)
    }
}
