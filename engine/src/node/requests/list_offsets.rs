//! ListOffsets (2): finds the earliest or latest offset, the record with the largest timestamp, or the first record
//! at or after a timestamp.

use std::borrow::Cow;
use std::rc::Rc;

use wire::ErrorCode;
use wire::list_offsets::{
    EARLIEST, EARLIEST_LOCAL, EARLIEST_PENDING_UPLOAD, LATEST, LATEST_TIERED, MAX_TIMESTAMP, Partition,
    PartitionResponse, Request, Response, Topic, TopicResponse,
};

use super::call::{ApiCall, RequestError, RequestPacer};
use super::fetch_resolve::check_epoch;
use super::partition_lookup;
use crate::base::PartitionKey;
use crate::io::Runtime;
use crate::metadata::Operation;
use crate::node::catalog::Catalog;
use crate::node::core::Core;
use crate::node::errors;
use crate::shard::{FetchError, TimedOffset};

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    if request.replica_id >= 0 {
        return Err(RequestError::FromReplica);
    }
    let catalog = call.core.catalog();
    let (committed, permit) = (request.isolation_level == 1, call.permit());
    let listed = request.topics.iter().flat_map(|t| t.partitions.iter().map(|p| (t.name, p.partition_index)));
    let repeated = partition_lookup::duplicates(listed);
    let mut topics = Vec::with_capacity(request.topics.len());
    let mut pacer = RequestPacer::begin(call.core);
    for topic in &request.topics {
        let denied = permit.topic(Operation::Describe, topic.name).err();
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for requested in &topic.partitions {
            partitions.push(if repeated.contains(&(topic.name, requested.partition_index)) {
                failed(requested.partition_index, ErrorCode::InvalidRequest)
            } else if let Some(code) = denied {
                failed(requested.partition_index, code)
            } else {
                offset(call.core, &catalog, version, topic, requested, committed).await
            });
            pacer.step().await;
        }
        topics.push(TopicResponse { name: Cow::Borrowed(topic.name), partitions });
    }
    call.respond(&Response { topics, ..Response::default() });
    Ok(())
}

fn failed(partition_index: i32, error_code: ErrorCode) -> PartitionResponse {
    PartitionResponse { partition_index, error_code, ..Default::default() }
}

async fn offset<R: Runtime>(
    core: &Rc<Core<R>>,
    catalog: &Catalog,
    version: i16,
    topic: &Topic<'_>,
    requested: &Partition,
    committed: bool,
) -> PartitionResponse {
    let index = requested.partition_index;
    let failed = |error_code| failed(index, error_code);
    let entry = catalog.topic(topic.name);
    let found = entry.and_then(|e| Some((e, e.topic.partitions.get(usize::try_from(index).ok()?)?)));
    let Some((entry, state)) = found else { return failed(ErrorCode::UnknownTopicOrPartition) };
    if state.leader != Some(core.node.id) {
        return failed(ErrorCode::NotLeaderOrFollower);
    }
    if let Some(code) = check_epoch(requested.current_leader_epoch, state.leader_epoch.0) {
        return failed(code);
    }
    if !is_supported_timestamp(requested.timestamp, version) {
        return failed(ErrorCode::UnsupportedVersion);
    }
    let key = PartitionKey { topic: entry.topic.id, index };
    let time = requested.timestamp;
    let lookup = move |core: Rc<Core<R>>| async move { look_up(&core, key, time, committed).await };
    match core.call(core.node.core_of(state), lookup).await {
        Ok(Some(found)) => PartitionResponse {
            partition_index: index,
            timestamp: found.timestamp,
            offset: found.offset.0,
            leader_epoch: found.leader_epoch.0,
            ..Default::default()
        },
        Ok(None) => failed(ErrorCode::None),
        Err(error) => failed(errors::from_fetch_error(&error)),
    }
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
            // The search skips corrupt ranges, and a consumer that seeks to its result would miss their records.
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
