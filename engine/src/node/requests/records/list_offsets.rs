//! ListOffsets (2): finds the earliest or latest offset, the record with the largest timestamp, or the first record
//! at or after a timestamp. Replication does not use this API, so the request's replica ID is ignored.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::rc::Rc;

use base::io::Runtime;
use base::{CoreId, PartitionKey};
use metadata::Operation;
use storage::shard::{FetchError, TimedOffset};
use wire::ErrorCode;
use wire::list_offsets::{
    EARLIEST, EARLIEST_LOCAL, EARLIEST_PENDING_UPLOAD, LATEST, LATEST_TIERED, MAX_TIMESTAMP, Partition,
    PartitionResponse, Request, Response, Topic, TopicResponse,
};

use super::fetch_resolve::check_epoch;
use crate::node::catalog::Catalog;
use crate::node::core::Core;
use crate::node::errors;
use crate::node::requests::common::call::{ApiCall, RequestError, RequestPacer};
use crate::node::requests::common::partition_lookup;

/// One partition's offset lookup, to be run on the core that owns the partition.
struct OffsetQuery {
    /// The (topic, partition) position of the result in the response.
    position: (usize, usize),
    key: PartitionKey,
    timestamp: i64,
}

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    let catalog = call.core.catalog();
    let (committed, permit) = (request.isolation_level == 1, call.permit());
    let listed = request.topics.iter().flat_map(|t| t.partitions.iter().map(|p| (t.name, p.partition_index)));
    let repeated = partition_lookup::duplicates(listed);
    let mut topics = Vec::with_capacity(request.topics.len());
    let mut per_core: BTreeMap<CoreId, Vec<OffsetQuery>> = BTreeMap::new();
    let mut pacer = RequestPacer::begin(call.core);
    for topic in &request.topics {
        let denied = permit.topic(Operation::Describe, topic.name).err();
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for requested in &topic.partitions {
            let resolved = if repeated.contains(&(topic.name, requested.partition_index)) {
                Err(ErrorCode::InvalidRequest)
            } else {
                denied.map_or_else(|| resolve(call.core, &catalog, version, topic, requested), Err)
            };
            if let Ok((owner, key)) = resolved {
                let (position, timestamp) = ((topics.len(), partitions.len()), requested.timestamp);
                per_core.entry(owner).or_default().push(OffsetQuery { position, key, timestamp });
            }
            partitions
                .push(without_offset(requested.partition_index, resolved.err().unwrap_or(ErrorCode::None)));
            pacer.step().await;
        }
        topics.push(TopicResponse { name: Cow::Borrowed(topic.name), partitions });
    }
    let run = move |core, queries| run_queries(core, queries, committed);
    for ((topic, partition), result) in
        call.core.context.call_each(call.core, per_core, run).await.into_iter().flatten()
    {
        topics[topic].partitions[partition] = result;
    }
    call.respond(&Response { topics, ..Response::default() });
    Ok(())
}

fn without_offset(partition_index: i32, error_code: ErrorCode) -> PartitionResponse {
    PartitionResponse { partition_index, error_code, ..Default::default() }
}

/// Validates a requested partition, and returns its core and key.
fn resolve<R: Runtime>(
    core: &Core<R>,
    catalog: &Catalog,
    version: i16,
    topic: &Topic<'_>,
    requested: &Partition,
) -> Result<(CoreId, PartitionKey), ErrorCode> {
    let (key, state) =
        partition_lookup::find_as_leader(core, catalog, topic.name, requested.partition_index)?;
    if let Some(code) = check_epoch(requested.current_leader_epoch, state.leader_epoch.0) {
        return Err(code);
    }
    if !is_supported_timestamp(requested.timestamp, version) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    Ok((core.node.core_of(state), key))
}

/// Runs the offset lookups for the partitions of one core. Returns each result with its position in the response.
async fn run_queries<R: Runtime>(
    core: Rc<Core<R>>,
    queries: Vec<OffsetQuery>,
    committed: bool,
) -> Vec<((usize, usize), PartitionResponse)> {
    let (mut results, mut pacer) = (Vec::with_capacity(queries.len()), RequestPacer::begin(&core));
    for OffsetQuery { position, key, timestamp } in queries {
        let result = match look_up(&core, key, timestamp, committed).await {
            Ok(Some(found)) => PartitionResponse {
                partition_index: key.index,
                timestamp: found.timestamp,
                offset: found.offset.0,
                leader_epoch: found.leader_epoch.0,
                ..Default::default()
            },
            Ok(None) => without_offset(key.index, ErrorCode::None),
            Err(error) => without_offset(key.index, errors::from_fetch_error(&error)),
        };
        results.push((position, result));
        pacer.step().await;
    }
    results
}

/// Returns whether `timestamp` is a real timestamp or a special value that this version supports.
fn is_supported_timestamp(timestamp: i64, version: i16) -> bool {
    match timestamp {
        LATEST | EARLIEST => true,
        MAX_TIMESTAMP => version >= 7,
        EARLIEST_LOCAL => version >= 8,
        LATEST_TIERED => version >= 9,
        EARLIEST_PENDING_UPLOAD => version >= 11,
        time => time >= 0,
    }
}

async fn look_up<R: Runtime>(
    core: &Core<R>,
    key: PartitionKey,
    time: i64,
    committed: bool,
) -> Result<Option<TimedOffset>, FetchError> {
    if !core.shard.replica_log().high_watermark_reached_epoch_start(key) {
        return Err(FetchError::HighWatermarkUnknown);
    }
    let bounds = core.shard.bounds(key)?;
    let at = |offset| Ok(Some(TimedOffset { offset, timestamp: -1, leader_epoch: bounds.leader_epoch }));
    match time {
        LATEST if committed => at(bounds.last_stable),
        LATEST => at(bounds.high_watermark),
        EARLIEST | EARLIEST_LOCAL => {
            let leader_epoch =
                core.shard.reader().epoch_at(key, bounds.log_start).unwrap_or(bounds.leader_epoch);
            Ok(Some(TimedOffset { offset: bounds.log_start, timestamp: -1, leader_epoch }))
        }
        // There is no tiered storage, so no offset is uploaded or pending upload.
        LATEST_TIERED | EARLIEST_PENDING_UPLOAD => Ok(None),
        time => {
            let found = match time {
                MAX_TIMESTAMP => core.shard.reader().max_timestamp(key).await?,
                time => core.shard.reader().offset_for_time(key, time).await?,
            };
            // Fail if a corrupt range that awaits repair may hold a better match. The search skips such ranges, so a
            // consumer that seeks to the result would miss their records.
            for range in core.shard.scrubber().corrupt_ranges(key) {
                let may_match = time == MAX_TIMESTAMP || found.is_none_or(|found| range.first < found.offset);
                if may_match && core.repair.expects_repair(key, &range) {
                    return Err(FetchError::Repairing(range));
                }
            }
            // A `read_committed` consumer cannot yet read at or beyond the last stable offset.
            Ok(found.filter(|found| !committed || found.offset < bounds.last_stable))
        }
    }
}
