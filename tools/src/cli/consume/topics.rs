//! Resolves the topics to consume, and tracks which partitions were added since the start.

use std::collections::HashMap;

use client::metadata::{NamedPartition, TopicInfo};
use client::{ClientError, refused};
use commands::cluster::Cluster;
use commands::pattern::Pattern;
use wire::ErrorCode;

/// Returns the topics that currently match these names and patterns. A literal name must exist.
pub(super) fn look(cluster: &mut Cluster, wanted: &[Pattern]) -> Result<Vec<TopicInfo>, ClientError> {
    let names =
        || wanted.iter().filter(|pattern| !pattern.is_open()).map(|pattern| pattern.text().to_owned());
    if wanted.iter().all(|pattern| !pattern.is_open()) {
        return cluster.existing(&names().collect::<Vec<_>>());
    }
    let mut found = cluster.topics(None)?;
    found.retain(|t| wanted.iter().any(|pattern| pattern.takes(&t.name)));
    match names().find(|name| found.iter().all(|t| t.name != *name)) {
        Some(name) => {
            Err(refused(format!("describe topic {name}"), ErrorCode::UnknownTopicOrPartition, None))
        }
        None => Ok(found),
    }
}

/// Each topic's partition count when the command started. Partitions added later are read from their beginning
/// regardless of the start offset, so that no new record is missed.
pub(super) struct InitialPartitions(HashMap<String, usize>);

impl InitialPartitions {
    pub(super) fn of(topics: &[TopicInfo]) -> InitialPartitions {
        InitialPartitions(topics.iter().map(|t| (t.name.clone(), t.partitions.len())).collect())
    }

    /// Returns whether a partition existed when the command started.
    pub(super) fn had(&self, (topic, partition): &NamedPartition) -> bool {
        let count = self.0.get(topic).copied().unwrap_or(0);
        usize::try_from(*partition).is_ok_and(|partition| partition < count)
    }
}
