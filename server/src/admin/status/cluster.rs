//! The state of the whole cluster: this broker's metadata, combined with the reports of all brokers.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::NodeId;
use metadata::{Image, Partition, Topic};

use super::report::{BrokerReport, GroupReport, TopicTotals};

/// The input of every admin page.
pub(crate) struct ClusterStatus {
    pub(crate) cluster_id: String,
    pub(crate) image: Image,
    /// The broker that serves the page.
    pub(crate) own: NodeId,
    pub(crate) controller: Option<NodeId>,
    pub(crate) voters: Vec<NodeId>,
    pub(crate) topics: Vec<TopicView>,
    /// The reports of the brokers that responded.
    pub(crate) reports: BTreeMap<NodeId, BrokerReport>,
}

/// A topic with the effective settings that the pages need.
pub(crate) struct TopicView {
    pub(crate) topic: Arc<Topic>,
    pub(crate) min_isr: usize,
    pub(crate) is_internal: bool,
    pub(crate) is_relaxed: bool,
    pub(crate) is_tiered: bool,
}

/// The state of a partition's replication, worst first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum PartitionHealth {
    Offline,
    UnderMinIsr,
    UnderReplicated,
    Healthy,
}

impl TopicView {
    pub(crate) fn health_of(&self, partition: &Partition) -> PartitionHealth {
        match (partition.isr.len(), partition.replication_factor()) {
            _ if partition.leader.is_none() => PartitionHealth::Offline,
            (in_sync, replicas) if in_sync >= replicas => PartitionHealth::Healthy,
            (in_sync, _) if in_sync < self.min_isr => PartitionHealth::UnderMinIsr,
            _ => PartitionHealth::UnderReplicated,
        }
    }

    /// The health of each partition.
    pub(crate) fn health(&self) -> impl Iterator<Item = PartitionHealth> {
        self.topic.partitions.iter().map(|partition| self.health_of(partition))
    }

    pub(crate) fn worst_health(&self) -> PartitionHealth {
        self.health().min().unwrap_or(PartitionHealth::Healthy)
    }
}

impl ClusterStatus {
    pub(crate) fn count_partitions(&self, health: PartitionHealth) -> usize {
        self.topics.iter().flat_map(TopicView::health).filter(|other| *other == health).count()
    }

    pub(crate) fn topic_totals(&self, name: &str) -> TopicTotals {
        let parts = self.reports.values().filter_map(|report| report.topics.get(name));
        parts.fold(TopicTotals::default(), |sum, part| TopicTotals {
            led: sum.led + part.led,
            records: sum.records + part.records,
            bytes: sum.bytes + part.bytes,
            remote_bytes: sum.remote_bytes + part.remote_bytes,
            upload_lag_bytes: sum.upload_lag_bytes + part.upload_lag_bytes,
            upload_lag_seconds: sum.upload_lag_seconds.max(part.upload_lag_seconds),
        })
    }

    /// Returns each group with its coordinator. Reports from fenced brokers are skipped, because such a broker may
    /// not know that it is no longer the coordinator.
    pub(crate) fn groups(&self) -> BTreeMap<&str, (NodeId, &GroupReport)> {
        let live = self.reports.iter().filter(|(node, _)| self.image.is_live(**node));
        live.flat_map(|(&node, report)| {
            report.groups.iter().map(move |(name, group)| (name.as_str(), (node, group)))
        })
        .collect()
    }
}
