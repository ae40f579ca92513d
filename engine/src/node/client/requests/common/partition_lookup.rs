//! Resolves the partitions in a request by topic name and index.

use base::PartitionKey;
use base::io::Runtime;
use metadata::Partition;
use wire::ErrorCode;

use crate::node::context::catalog::Catalog;
use crate::node::core::Core;

/// Finds a partition regardless of its leader. Returns UNKNOWN_TOPIC_OR_PARTITION if it does not exist.
pub(crate) fn find<'a>(
    catalog: &'a Catalog,
    topic: &str,
    index: i32,
) -> Result<(PartitionKey, &'a Partition), ErrorCode> {
    let entry = catalog.topic(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let state = usize::try_from(index).ok().and_then(|i| entry.topic.partitions.get(i));
    let state = state.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    Ok((PartitionKey { topic: entry.topic.id, index }, state))
}

/// Finds a partition that this broker leads. Returns NOT_LEADER_OR_FOLLOWER if this broker is not the leader.
pub(crate) fn find_as_leader<'a, R: Runtime>(
    core: &Core<R>,
    catalog: &'a Catalog,
    topic: &str,
    index: i32,
) -> Result<(PartitionKey, &'a Partition), ErrorCode> {
    let found = find(catalog, topic, index)?;
    let leads = found.1.leader == Some(core.node.id)
        && !core.node.holds_offline(found.0)
        && !core.node.is_out_of_service(core.node.core_of(found.1));
    if leads { Ok(found) } else { Err(ErrorCode::NotLeaderOrFollower) }
}
