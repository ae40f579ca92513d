//! ListOffsets (2): finds the earliest or latest offset, the record with the largest timestamp, or the first record
//! at or after a timestamp. Replication does not use this API, so the request's replica ID is ignored.
//!
//! For a tiered topic, the earliest offset and the searches cover both tiers, and three more special timestamps report
//! the boundaries between them (KIP-405, KIP-1005, KIP-1023).

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{CoreId, Instant, LeaderEpoch, Offset, PartitionKey};
use futures_util::{StreamExt, stream};
use metadata::Operation;
use storage::shard::{FetchError, TimedOffset};
use wire::list_offsets::{
    EARLIEST, EARLIEST_LOCAL, EARLIEST_PENDING_UPLOAD, LATEST, LATEST_TIERED, MAX_TIMESTAMP, Partition,
    PartitionResponse, Request, Response, Topic, TopicResponse,
};
use wire::{ApiKey, ErrorCode};

use crate::node::client::error_versions::error_for_version;
use crate::node::client::errors;
use crate::node::client::fetch::handler::resolve::check_epoch;
use crate::node::client::requests::common::call::{ApiCall, RequestError, RequestPacer};
use crate::node::client::requests::common::partition_lookup;
use crate::node::context::catalog::Catalog;
use crate::node::core::Core;

/// The number of tiered partitions that one request searches concurrently on one core.
const CONCURRENT_SEARCHES_MAX: usize = 8;

/// How long a request waits for the leader epochs of log start offsets that are in the bucket. The offsets themselves
/// are in the metadata, so they are returned without an epoch after that.
const EPOCH_WAIT_MAX: Duration = Duration::from_millis(500);

/// The options that apply to all partitions of a request.
#[derive(Clone, Copy)]
struct QueryOptions {
    committed: bool,
    /// When searches of the bucket time out.
    search_deadline: Instant,
    epoch_deadline: Instant,
}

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
    let occurrences = count_occurrences(&request.topics);

    let mut topics = Vec::with_capacity(request.topics.len());
    let mut per_core: BTreeMap<CoreId, Vec<OffsetQuery>> = BTreeMap::new();
    let mut pacer = RequestPacer::begin(call.core);
    for topic in &request.topics {
        let denied = permit.topic(Operation::Describe, topic.name).err();
        let occurrences = &occurrences[topic.name];
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for requested in &topic.partitions {
            let resolved = if occurrences[&requested.partition_index] > 1 {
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
    let requested = u64::try_from(request.timeout_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis);
    let timeout = requested.unwrap_or(catalog.broker().tiering.list_offsets_timeout);
    let now = call.core.monotonic();
    let options = QueryOptions {
        committed,
        search_deadline: now.after(timeout),
        epoch_deadline: now.after(timeout.min(EPOCH_WAIT_MAX)),
    };
    let run = move |core, queries| run_queries(core, queries, options);
    for ((topic, partition), result) in
        call.core.context.call_each(call.core, per_core, run).await.into_iter().flatten()
    {
        let error_code = error_for_version(ApiKey::ListOffsets, version, result.error_code);
        topics[topic].partitions[partition] = PartitionResponse { error_code, ..result };
    }
    call.respond(&Response { topics, ..Response::default() });
    Ok(())
}

/// Counts how often each partition is listed. The maps are nested so that a name is not compared per partition.
fn count_occurrences<'a>(topics: &[Topic<'a>]) -> BTreeMap<&'a str, BTreeMap<i32, u32>> {
    let mut occurrences: BTreeMap<&str, BTreeMap<i32, u32>> = BTreeMap::new();
    for topic in topics {
        let counts = occurrences.entry(topic.name).or_default();
        for partition in &topic.partitions {
            *counts.entry(partition.partition_index).or_default() += 1;
        }
    }
    occurrences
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
    if !is_supported_timestamp(requested.timestamp, version) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let (key, state) =
        partition_lookup::find_as_leader(core, catalog, topic.name, requested.partition_index)?;
    if let Some(code) = check_epoch(requested.current_leader_epoch, state.leader_epoch.0) {
        return Err(code);
    }
    Ok((core.node.core_of(state), key))
}

/// Runs the offset lookups for the partitions of one core. Returns each result with its position in the response.
async fn run_queries<R: Runtime>(
    core: Rc<Core<R>>,
    queries: Vec<OffsetQuery>,
    options: QueryOptions,
) -> Vec<((usize, usize), PartitionResponse)> {
    let (mut results, mut pacer) = (Vec::with_capacity(queries.len()), RequestPacer::begin(&core));
    let mut tiered = Vec::new();
    for query in queries {
        if core.remote_reads.is_tiered(query.key) {
            tiered.push(query);
        } else {
            results.push(run_query(&core, query, options).await);
        }
        pacer.step().await;
    }
    // Each of these may take several round trips to the bucket.
    let searches = stream::iter(tiered).map(|query| run_query(&core, query, options));
    let mut searches = searches.buffer_unordered(CONCURRENT_SEARCHES_MAX);
    while let Some(result) = searches.next().await {
        results.push(result);
        pacer.step().await;
    }
    results
}

async fn run_query<R: Runtime>(
    core: &Core<R>,
    OffsetQuery { position, key, timestamp }: OffsetQuery,
    options: QueryOptions,
) -> ((usize, usize), PartitionResponse) {
    let result = match look_up(core, key, timestamp, options).await {
        Ok(Some(found)) => PartitionResponse {
            partition_index: key.index,
            timestamp: found.timestamp,
            offset: found.offset.0,
            leader_epoch: found.leader_epoch.0,
            ..Default::default()
        },
        Ok(None) => without_offset(key.index, ErrorCode::None),
        Err(FetchError::RemoteTimeout) => without_offset(key.index, ErrorCode::RequestTimedOut),
        Err(error) => without_offset(key.index, errors::from_fetch_error(&error)),
    };
    (position, result)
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
    options: QueryOptions,
) -> Result<Option<TimedOffset>, FetchError> {
    let committed = options.committed;
    if !core.shard.replica_log().high_watermark_reached_epoch_start(key) {
        return Err(FetchError::HighWatermarkUnknown);
    }
    let bounds = core.shard.bounds(key)?;
    let at = |offset| Ok(Some(TimedOffset { offset, timestamp: -1, leader_epoch: bounds.leader_epoch }));
    match time {
        LATEST if committed => at(bounds.last_stable),
        LATEST => at(bounds.high_watermark),
        EARLIEST | EARLIEST_LOCAL | LATEST_TIERED | EARLIEST_PENDING_UPLOAD => {
            let found = look_up_boundary(core, key, time, options.epoch_deadline).await?;
            Ok(found.map(|(offset, leader_epoch)| TimedOffset { offset, timestamp: -1, leader_epoch }))
        }
        time => {
            let found = match time {
                MAX_TIMESTAMP => Box::pin(core.fetch.max_timestamp(key, options.search_deadline)).await?,
                time => Box::pin(core.fetch.offset_for_time(key, time, options.search_deadline)).await?,
            };

            // A `read_committed` consumer cannot yet read at or beyond the last stable offset.
            Ok(found.filter(|found| !committed || found.offset < bounds.last_stable))
        }
    }
}

/// Returns the boundary of a tier that a special timestamp names, with the leader epoch of the record there.
async fn look_up_boundary<R: Runtime>(
    core: &Core<R>,
    key: PartitionKey,
    boundary: i64,
    epoch_deadline: Instant,
) -> Result<Option<(Offset, LeaderEpoch)>, FetchError> {
    let (tiers, log_start) = core.remote_reads.known_tiers(key)?;
    let uploaded = tiers.remote.map(|remote| remote.log);
    let offset = match boundary {
        EARLIEST => log_start,
        EARLIEST_LOCAL => tiers.local_start,
        LATEST_TIERED => return Ok(uploaded.map(|log| (log.end().plus(-1), log.last_epoch))),
        _ if tiers.is_tiered => uploaded.map_or(log_start, |log| log.end().max(log_start)),
        _ => return Ok(None),
    };
    let epoch = if offset < tiers.local_start {
        // A guessed epoch could make the consumer detect a truncation that did not happen.
        Box::pin(core.remote_reads.epoch_at(&tiers, offset, epoch_deadline)).await.unwrap_or(LeaderEpoch(-1))
    } else {
        core.shard.reader().epoch_at(key, offset).unwrap_or(core.shard.bounds(key)?.leader_epoch)
    };
    Ok(Some((offset, epoch)))
}
