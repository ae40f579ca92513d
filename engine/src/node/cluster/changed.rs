//! Each change of a leader or of in-sync replicas is a line in the log of the broker that decided on it, with its cause.

use crate::base::NodeId;
use crate::metadata::{Image, MetadataRecord};

/// Lines of one change; the others are counted. Core 0 writes them, and has the next change to make.
const LINES_MAX: usize = 1000;

/// Why the cluster changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(in crate::node) enum Cause {
    #[error("a client asked for it")]
    Asked,
    #[error("broker {} has started", .0.0)]
    Registers(NodeId),
    #[error("broker {} stops", .0.0)]
    Stops(NodeId),
    #[error("broker {} is out of reach, or cannot write", .0.0)]
    Fenced(NodeId),
    #[error("broker {} cannot write it", .0.0)]
    Unwritable(NodeId),
    #[error("broker {} lost records", .0.0)]
    DataLoss(NodeId),
    #[error("the disk of broker {} is slow or full", .0.0)]
    Slow(NodeId),
    #[error("the replica on broker {} is corrupt", .0.0)]
    Corrupt(NodeId),
    #[error("a follower has caught up, or fallen behind")]
    Followers,
    #[error("it had no leader")]
    Unled,
    #[error("its preferred leader is back")]
    Preferred,
    #[error("its replicas move")]
    Moves,
    #[error("an unclean election")]
    Unclean,
}

/// Says what these records, which are committed, have changed of `before`.
pub(in crate::node) fn tell(before: &Image, records: &[MetadataRecord], cause: Cause) {
    let mut changes = records.iter().filter_map(|record| {
        let MetadataRecord::PartitionChanged { key, state: new } = record else { return None };
        let old = before.partition(*key).filter(|old| (old.leader, &old.isr) != (new.leader, &new.isr))?;
        Some((before.topic_by_id(key.topic)?, key.index, old, new))
    });
    let numbers = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect::<Vec<_>>();
    for (topic, partition, old, new) in changes.by_ref().take(LINES_MAX) {
        tracing::info!(
            topic = topic.name,
            partition,
            leader = new.leader.map_or(-1, |node| node.0),
            epoch = new.leader_epoch.0,
            in_sync = ?numbers(&new.isr),
            leader_before = old.leader.map_or(-1, |node| node.0),
            in_sync_before = ?numbers(&old.isr),
            %cause,
            "a partition has another leader, or other replicas in sync"
        );
    }
    let more = changes.count();
    if more > 0 {
        tracing::info!(more, %cause, "more partitions have another leader, or other replicas in sync");
    }
}
