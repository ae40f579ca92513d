//! DescribeLogDirs (35): reports each log directory with its partition sizes and its volume's capacity.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use base::io::{Runtime, join_all_boxed};
use base::{CoreId, PartitionKey};
use cluster::controller::is_directory_cordoned;
use metadata::Operation;
use wire::ErrorCode;
use wire::describe_log_dirs::{DirPartition, DirTopic, LogDir, Request, Response};

use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::context::catalog::Catalog;
use crate::node::core::Core;
use crate::node::replication::moves::directory_queue::FutureReplica;

/// How long to wait for the capacity of one log directory, so that a hung disk does not block the description of the
/// other directories.
const CAPACITY_TIMEOUT: Duration = Duration::from_secs(5);

/// A replica's description, and the index of the directory under which it is listed.
struct ListedReplica {
    directory: usize,
    key: PartitionKey,
    description: DirPartition,
}

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    if let Err(code) = call.permit().cluster(Operation::Describe) {
        call.respond(&Response { error_code: code, ..Response::default() });
        return Ok(());
    }
    // Read the pending moves before the catalog, so that a move that completes between the two reads does not look
    // abandoned.
    let futures = Arc::new(future_replicas(call.core).await);
    let (core, catalog) = (call.core.clone(), call.core.catalog());
    let mut per_core: BTreeMap<CoreId, Vec<PartitionKey>> = BTreeMap::new();
    for key in requested_partitions(&catalog, &request) {
        if let Some(state) = catalog.image().partition(key).filter(|state| core.node.has_replica(state)) {
            per_core.entry(core.node.core_of(state)).or_default().push(key);
        }
    }
    let per_core = per_core.into_iter().map(|(id, keys)| (id, (keys, futures.clone())));
    let measured = core
        .context
        .call_each(&core, per_core, |core, (keys, futures)| async move { measure(&core, keys, &futures) })
        .await;
    let mut replicas: Vec<ListedReplica> = measured.into_iter().flatten().collect();
    replicas.sort_by_key(|replica| replica.key);
    let dirs = &core.node.log_dirs;
    let is_listed = |&index: &usize| {
        !dirs[index].is_metadata_only || replicas.iter().any(|replica| replica.directory == index)
    };
    let results = join_all_boxed(
        (0..dirs.len()).filter(is_listed).map(|index| describe(&core, &catalog, index, &replicas)),
    )
    .await;
    call.respond(&Response { results, ..Response::default() });
    Ok(())
}

async fn future_replicas<R: Runtime>(core: &Rc<Core<R>>) -> BTreeMap<PartitionKey, FutureReplica> {
    core.call(CoreId(0), |core| async move { core.directory_mover().future_replicas() }).await
}

/// Returns the requested partitions without duplicates. Clients add up the reported sizes, so a duplicate would be
/// counted twice.
fn requested_partitions(catalog: &Catalog, request: &Request<'_>) -> BTreeSet<PartitionKey> {
    let Some(requested) = &request.topics else {
        return catalog.topics().flat_map(|entry| entry.topic.keyed()).map(|(key, _)| key).collect();
    };
    let known =
        requested.iter().filter_map(|topic| Some((catalog.topic(topic.topic)?.topic.id, &topic.partitions)));
    known
        .flat_map(|(topic, indexes)| indexes.iter().map(move |&index| PartitionKey { topic, index }))
        .collect()
}

/// Describes the given replicas of this core. A replica that was deleted in the meantime is reported with size 0.
fn measure<R: Runtime>(
    core: &Core<R>,
    keys: Vec<PartitionKey>,
    futures: &BTreeMap<PartitionKey, FutureReplica>,
) -> Vec<ListedReplica> {
    let directory = core.node.log_dirs.index_of(core.id);
    let mut listed = Vec::new();
    for key in keys {
        let ends = core.shard.replica_log().replica_offsets(key);
        let description = DirPartition {
            partition_index: key.index,
            partition_size: core.shard.table().log_bytes(key).unwrap_or(0) as i64,
            offset_lag: ends.map_or(0, |ends| core.follower.lag(key, ends.log_end)),
            is_future_key: false,
        };
        listed.push(ListedReplica { directory, key, description });
        if let Some(future) = futures.get(&key)
            && let Some(target) = core.node.log_dirs.iter().position(|dir| dir.id == future.directory)
            && target != directory
        {
            let description = DirPartition {
                partition_index: key.index,
                partition_size: future.bytes as i64,
                offset_lag: ends.map_or(0, |ends| (ends.log_end.0 - future.end.max(ends.log_start).0).max(0)),
                is_future_key: true,
            };
            listed.push(ListedReplica { directory: target, key, description });
        }
    }
    listed
}

async fn describe<R: Runtime>(
    core: &Rc<Core<R>>,
    catalog: &Catalog,
    index: usize,
    replicas: &[ListedReplica],
) -> LogDir<'static> {
    let path = &core.node.log_dirs[index].path;
    let (log_dir, is_cordoned) =
        (Cow::Owned(path.clone()), is_directory_cordoned(catalog.image(), core.node.id, path));
    let Some((total_bytes, usable_bytes)) = capacity(core, index).await else {
        return LogDir {
            error_code: ErrorCode::KafkaStorageError,
            log_dir,
            is_cordoned,
            ..LogDir::default()
        };
    };
    let mut by_topic: BTreeMap<&str, Vec<DirPartition>> = BTreeMap::new();
    for replica in replicas.iter().filter(|replica| replica.directory == index) {
        if let Some(entry) = catalog.topic_by_id(replica.key.topic) {
            by_topic.entry(&entry.topic.name).or_default().push(replica.description.clone());
        }
    }
    let topics = by_topic
        .into_iter()
        .map(|(name, partitions)| DirTopic { name: Cow::Owned(name.to_owned()), partitions });
    LogDir { log_dir, topics: topics.collect(), total_bytes, usable_bytes, is_cordoned, ..LogDir::default() }
}

/// The total and usable bytes of a directory's volume, each -1 if unknown. `None` if the directory is offline.
async fn capacity<R: Runtime>(core: &Rc<Core<R>>, index: usize) -> Option<(i64, i64)> {
    let dirs = &core.node.log_dirs;
    for id in dirs.cores(index) {
        if core.context.call_shard(id, |shard| async move { shard.is_offline() }).await {
            return None;
        }
    }
    let query = core.call(dirs.cores(index).next()?, |core| async move {
        let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
        match core.runtime.run_with_timeout(CAPACITY_TIMEOUT, core.shard.space().disk_space()).await {
            Some(Ok(space)) => (bytes(space.total), bytes(space.free)),
            _ => (-1, -1),
        }
    });
    Some(query.await)
}
