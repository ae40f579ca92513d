//! The start offsets of a share group.

use std::collections::BTreeMap;

use wire::{ErrorCode, alter_share_group_offsets as alter, describe_share_group_offsets as describe};

use crate::{Client, ClientError, granted};

/// How far a share group has processed a partition.
#[derive(Clone, Copy, Debug)]
pub struct ShareProgress {
    /// The first unfinished offset.
    pub start_offset: i64,
    /// The number of unfinished records, or -1 if it is unknown.
    pub lag: i64,
}

impl ShareProgress {
    /// Returns whether the group has finished all records below `end`. The lag is checked too, because Kafka stores
    /// an advanced start offset only with the next acknowledgement.
    #[must_use]
    pub fn has_reached(self, end: i64) -> bool {
        self.start_offset >= end || self.lag == 0
    }
}

/// Progress by topic name and partition index.
pub type GroupProgress = BTreeMap<(String, i32), ShareProgress>;

/// Builds a DescribeShareGroupOffsets request for all of the group's partitions.
#[must_use]
pub fn progress_request(group_id: &str) -> describe::Request<'_> {
    describe::Request {
        groups: vec![describe::RequestGroup { group_id, topics: None }],
        ..Default::default()
    }
}

/// Returns the progress of each partition that has a start offset, or the first error in the response.
pub fn progress(response: &describe::Response<'_>) -> Result<GroupProgress, ErrorCode> {
    let mut found = GroupProgress::new();
    for group in &response.groups {
        if !matches!(group.error_code, ErrorCode::None | ErrorCode::GroupIdNotFound) {
            return Err(group.error_code);
        }
        for (topic, partition) in group.topics.iter().flat_map(|t| t.partitions.iter().map(move |p| (t, p))) {
            if partition.error_code.is_err() {
                return Err(partition.error_code);
            }
            if partition.start_offset >= 0 {
                let progress = ShareProgress { start_offset: partition.start_offset, lag: partition.lag };
                found.insert((topic.topic_name.to_string(), partition.partition_index), progress);
            }
        }
    }
    Ok(found)
}

/// Sets the start offsets of a new or empty group. Unlike changing `share.auto.offset.reset`, this needs only a consumer's
/// ACLs and leaves no setting behind. `client` must be connected to the coordinator.
pub fn set_start_offsets<'a>(
    client: &mut Client,
    group_id: &'a str,
    offsets: impl Iterator<Item = (&'a str, i32, i64)>,
) -> Result<(), ClientError> {
    let mut topics: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for (topic, partition_index, start_offset) in offsets {
        topics.entry(topic).or_default().push(alter::RequestPartition { partition_index, start_offset });
    }
    let topics =
        topics.into_iter().map(|(topic_name, partitions)| alter::RequestTopic { topic_name, partitions });
    let response: alter::Response<'_> =
        client.call(&alter::Request { group_id, topics: topics.collect() })?;
    let what = || format!("cannot set the start offsets of share group {group_id}");
    granted(what(), response.error_code, response.error_message)?;
    let mut partitions = response.responses.into_iter().flat_map(|topic| topic.partitions);
    partitions.try_for_each(|partition| granted(what(), partition.error_code, partition.error_message))
}
