//! Asks the partition leaders why a share group's dead letters are waiting.

use std::collections::{BTreeMap, BTreeSet};

use client::ClientError;
use client::metadata::TopicInfo;
use wire::describe_share_group_offsets::{Request, RequestGroup, RequestTopic, Response};

use crate::cluster::Cluster;

/// A partition whose dead letters cannot be written.
pub(super) struct DeadLetterStall {
    pub(super) topic: String,
    pub(super) partition: i32,
    /// The number of waiting records.
    pub(super) records: i64,
    /// The leader's description of the failure.
    pub(super) reason: String,
}

/// Returns the stalls among `partitions`, sorted by topic and partition. Kafka reports none.
pub(super) fn stalls(
    cluster: &mut Cluster,
    group_id: &str,
    topics: &[TopicInfo],
    partitions: &BTreeSet<(&str, i32)>,
) -> Result<Vec<DeadLetterStall>, ClientError> {
    let mut by_leader: BTreeMap<i32, BTreeMap<&str, Vec<i32>>> = BTreeMap::new();
    for topic in topics {
        for partition in &topic.partitions {
            if partition.leader >= 0 && partitions.contains(&(topic.name.as_str(), partition.index)) {
                by_leader
                    .entry(partition.leader)
                    .or_default()
                    .entry(&topic.name)
                    .or_default()
                    .push(partition.index);
            }
        }
    }

    let mut stalls = Vec::new();
    for (leader, led) in by_leader {
        let topics = led.into_iter().map(|(topic_name, partitions)| RequestTopic { topic_name, partitions });
        let groups = vec![RequestGroup { group_id, topics: Some(topics.collect()) }];
        let response: Response<'_> =
            cluster.node(leader)?.call(&Request { groups, ringlog_dead_letter_stalls: true })?;

        // Ignore the group's error code. A broker without the extension reports that it is not the coordinator.
        for stall in response.groups.into_iter().flat_map(|group| group.ringlog_dead_letter_stalls) {
            stalls.push(DeadLetterStall {
                topic: stall.topic_name.into_owned(),
                partition: stall.partition_index,
                records: stall.records,
                reason: stall.reason.into_owned(),
            });
        }
    }

    stalls.sort_by(|a, b| a.topic.cmp(&b.topic).then(a.partition.cmp(&b.partition)));
    Ok(stalls)
}
