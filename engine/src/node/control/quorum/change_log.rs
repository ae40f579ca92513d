//! Logs each leader or ISR change with its cause. The broker that initiated a change logs it.

use base::NodeId;
use cluster::controller::metadata_version;
use metadata::{Image, METADATA_VERSION_CURRENT, MetadataRecord};

/// The most partitions logged per metadata change; the rest are only counted. Logging delays the next change on core 0.
const LINES_MAX: usize = 1000;

/// The cause of a metadata change, as it appears in the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(in crate::node) enum ChangeCause {
    #[error("requested by a client")]
    Requested,
    #[error("broker {} has started", .0.0)]
    Registration(NodeId),
    #[error("broker {} is shutting down", .0.0)]
    Shutdown(NodeId),
    #[error("broker {} is in maintenance mode", .0.0)]
    Maintenance(NodeId),
    #[error("broker {} is unreachable or cannot write", .0.0)]
    Fenced(NodeId),
    #[error("broker {} cannot write the partition", .0.0)]
    Unwritable(NodeId),
    #[error("broker {} lost records", .0.0)]
    DataLoss(NodeId),
    #[error("broker {} is slow, or its disk is full", .0.0)]
    DegradedDisk(NodeId),
    #[error("a log directory of broker {} changed state", .0.0)]
    LogDirectory(NodeId),
    #[error("the replica on broker {} is corrupt", .0.0)]
    Corrupt(NodeId),
    #[error("a follower caught up or is lagging")]
    IsrUpdate,
    #[error("records that fit on no follower have expired")]
    ExpiredTail,
    #[error("the partition had no leader")]
    Leaderless,
    #[error("preferred leader election")]
    Preferred,
    #[error("a planned leader change was given up")]
    AbandonedDrain,
    #[error("partition reassignment")]
    Reassignment,
    #[error("unclean leader election")]
    Unclean,
}

/// Logs the leader and ISR changes that the committed `records` made to the image `before`.
pub(in crate::node) fn log_partition_changes(before: &Image, records: &[MetadataRecord], cause: ChangeCause) {
    let mut changes = records.iter().filter_map(|record| {
        let MetadataRecord::PartitionChanged { key, state: new } = record else { return None };
        let old = before.partition(*key).filter(|old| (old.leader, &old.isr) != (new.leader, &new.isr))?;
        Some((before.topic_by_id(key.topic)?, key.index, old, new))
    });
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect::<Vec<_>>();
    for (topic, partition, old, new) in changes.by_ref().take(LINES_MAX) {
        tracing::info!(
            topic = topic.name,
            partition,
            leader = new.leader.map_or(-1, |node| node.0),
            epoch = new.leader_epoch.0,
            in_sync = ?ids(&new.isr),
            leader_before = old.leader.map_or(-1, |node| node.0),
            in_sync_before = ?ids(&old.isr),
            %cause,
            "partition leader or ISR changed"
        );
    }
    let more = changes.count();
    if more > 0 {
        tracing::info!(more, %cause, "leader or ISR changed for more partitions, which are not logged individually");
    }
}

/// Logs that the metadata `before` has been migrated.
pub(in crate::node) fn log_migration(before: &Image) {
    tracing::info!(
        from = metadata_version(before),
        to = METADATA_VERSION_CURRENT,
        "migrated the metadata; releases before 0.3.0 may no longer open it"
    );
}
