//! A partition's assignment to this broker, taken from the cluster metadata.

use base::{CoreId, LeaderEpoch, PartitionKey};
use metadata::config::TopicSettings;

/// This broker's replication role for a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Role {
    /// This broker has the only replica.
    #[default]
    SoleReplica,
    /// This broker is the leader and has followers. Consumers see only records that the whole ISR has.
    Leader,
    /// This broker is a follower and appends only batches that the leader sends.
    Follower,
}

/// A partition that the cluster metadata assigns to this broker.
#[derive(Clone, Debug)]
pub struct HostedPartition {
    /// The topic id and partition index.
    pub key: PartitionKey,
    /// The name of the topic, for log lines.
    pub topic_name: String,
    /// The core that owns the partition.
    pub core: CoreId,
    /// The partition's current leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The topic's settings.
    pub settings: TopicSettings,
}
