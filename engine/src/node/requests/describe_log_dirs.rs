//! DescribeLogDirs (35): reports the broker's single data directory, its partition sizes and its volume's capacity.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use wire::ErrorCode;
use wire::describe_log_dirs::{DirPartition, DirTopic, LogDir, Request, Response};

use super::call::{ApiCall, RequestError};
use crate::base::{CoreId, PartitionKey};
use crate::controller::is_cordoned;
use crate::io::Runtime;
use crate::metadata::Operation;
use crate::node::catalog::Catalog;
use crate::node::core::Core;

/// The (topic, partition) position of a result in the response.
type ResultPosition = (usize, usize);

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    RequestError::check_item_counts(request.topics.iter().flatten().map(|t| t.partitions.len()))?;
    if let Err(code) = call.permit().cluster(Operation::Describe) {
        call.respond(&Response { error_code: code, ..Response::default() });
        return Ok(());
    }
    let catalog = call.core.catalog();
    let mut topics: Vec<DirTopic<'_>> = Vec::new();
    let mut per_core: BTreeMap<CoreId, Vec<(PartitionKey, ResultPosition)>> = BTreeMap::new();
    match &request.topics {
        None => {
            for topic in catalog.image().topics() {
                let all = 0..topic.partitions.len() as i32;
                add_topic(call.core, &catalog, &topic.name, all, &mut topics, &mut per_core);
            }
        }
        Some(requested) => {
            // Skip duplicates, because clients sum the sizes.
            let mut seen = BTreeSet::new();
            for topic in requested {
                let unique = topic.partitions.iter().copied().filter(|&p| seen.insert((topic.topic, p)));
                add_topic(call.core, &catalog, topic.topic, unique, &mut topics, &mut per_core);
            }
        }
    }
    let mut offline = false;
    for core in (0..call.core.node.cores).map(CoreId) {
        let positions = per_core.remove(&core).unwrap_or_default();
        let (sizes, failed) =
            call.core.call(core, move |core| async move { measure(&core, &positions) }).await;
        for ((topic, partition), bytes, lag) in sizes {
            let entry = &mut topics[topic].partitions[partition];
            (entry.partition_size, entry.offset_lag) = (bytes as i64, lag);
        }
        offline |= failed;
    }
    let directory = &call.core.node.data_dir;
    // The protocol uses -1 for an unknown capacity.
    let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    let space = call.core.shard.space().disk_space().await;
    let (total_bytes, usable_bytes) = space.map_or((-1, -1), |space| (bytes(space.total), bytes(space.free)));
    let log_dir = Cow::Borrowed(directory.as_str());
    let is_cordoned = is_cordoned(catalog.image(), call.core.node.id);
    let result = if offline {
        LogDir { error_code: ErrorCode::KafkaStorageError, log_dir, is_cordoned, ..LogDir::default() }
    } else {
        topics.retain(|t| !t.partitions.is_empty());
        LogDir { log_dir, topics, total_bytes, usable_bytes, is_cordoned, ..LogDir::default() }
    };
    call.respond(&Response { results: vec![result], ..Response::default() });
    Ok(())
}

/// Adds a result for each of the given partitions that exists and has a replica on this broker.
fn add_topic<R: Runtime>(
    core: &Core<R>,
    catalog: &Catalog,
    name: &str,
    indexes: impl Iterator<Item = i32>,
    topics: &mut Vec<DirTopic<'_>>,
    per_core: &mut BTreeMap<CoreId, Vec<(PartitionKey, ResultPosition)>>,
) {
    let Some(entry) = catalog.topic(name) else { return };
    let mut partitions = Vec::new();
    for index in indexes {
        let state = usize::try_from(index).ok().and_then(|i| entry.topic.partitions.get(i));
        let Some(state) = state.filter(|state| core.node.has_replica(state)) else { continue };
        let key = PartitionKey { topic: entry.topic.id, index };
        per_core.entry(core.node.core_of(state)).or_default().push((key, (topics.len(), partitions.len())));
        partitions.push(DirPartition { partition_index: index, ..DirPartition::default() });
    }
    topics.push(DirTopic { name: Cow::Owned(name.to_owned()), partitions });
}

/// Returns the size and offset lag of partitions on this core, and whether the core's journal has failed. A partition
/// that was deleted in the meantime has size 0.
fn measure<R: Runtime>(
    core: &Core<R>,
    positions: &[(PartitionKey, ResultPosition)],
) -> (Vec<(ResultPosition, u64, i64)>, bool) {
    let measure_partition = |&(key, position): &(PartitionKey, ResultPosition)| {
        let lag = core
            .shard
            .replica_log()
            .replica_offsets(key)
            .map_or(0, |ends| core.follower.lag(key, ends.log_end));
        (position, core.shard.table().log_bytes(key).unwrap_or(0), lag)
    };
    (positions.iter().map(measure_partition).collect(), core.shard.is_offline())
}
