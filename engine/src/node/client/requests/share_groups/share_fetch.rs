//! ShareFetch (78): acknowledges records and acquires more, long-polling until there are any.
//!
//! Records are read while the acknowledgements are being stored, and the response waits for both.

use std::collections::BTreeMap;
use std::time::Duration;

use base::PartitionKey;
use base::io::Runtime;
use coordinator::share::AcquiredRange;
use futures_util::future::join;
use metadata::security::Quota;
use wire::share_fetch::{
    AcknowledgementBatch, AcquiredRecords, PartitionData, Request, Response, TopicResponse,
};
use wire::{ErrorCode, Records};

use super::share_request::{
    PartitionResolver, ShareRequest, by_topic, check_member, error_fields, invalid_request, item_count,
    partition_key,
};
use crate::node::client::connection::leases::ResponseLeases;
use crate::node::client::connection::piece::RecordBytes;
use crate::node::client::connection::reply::Reply;
use crate::node::client::errors::ApiError;
use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::context::limits::{
    FETCH_SKIPPED_PER_READABLE_MAX, SHARE_FETCH_BYTES_MAX, SHARE_SESSION_PARTITIONS_MAX,
};
use crate::node::coordination::share_fetch_sessions::{FINAL_EPOCH, INITIAL_EPOCH, SessionPartition};
use crate::node::coordination::share_leader::acknowledge::AckResults;
use crate::node::coordination::share_leader::acquire::AcquireBudget;
use crate::node::coordination::share_leader::fetch::{FetchedRecords, ShareFetch};

/// The upper limit on a request's `max_wait_ms`.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// The longest delay of a SHARE_SESSION_LIMIT_REACHED response. Clients retry after that error at once, so the broker
/// delays it by `max_wait_ms`, up to this limit.
const REFUSAL_DELAY_MAX: Duration = Duration::from_millis(500);

/// The values of `ShareAcquireMode` (KIP-1206).
const BATCH_OPTIMIZED: i8 = 0;
const RECORD_LIMIT: i8 = 1;

/// The partitions that a response lists.
type ResponsePartitions = BTreeMap<PartitionKey, PartitionData<'static>>;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let forgotten = request.forgotten_topics_data.iter().map(|topic| topic.partitions.len());
    RequestError::check_item_counts(
        listed(&request).map(|(_, batches)| item_count(batches)).chain(forgotten),
    )?;
    call.core.counters.share_fetch_requests.add(1);
    if let Err(error) = start(&mut call, &request).await {
        let (error_code, error_message) = error_fields(Err(error));
        if error_code == ErrorCode::ShareSessionLimitReached {
            call.core.runtime.sleep(max_wait(&request).min(REFUSAL_DELAY_MAX)).await;
        }
        call.respond(&Response { error_code, error_message, ..Response::default() });
    }
    Ok(())
}

fn listed<'a>(request: &'a Request<'_>) -> impl Iterator<Item = (PartitionKey, &'a [AcknowledgementBatch])> {
    request.topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|p| (partition_key(topic.topic_id, p.partition_index), &p.acknowledgement_batches[..]))
    })
}

fn forgotten(request: &Request<'_>) -> impl Iterator<Item = PartitionKey> {
    let topics = request.forgotten_topics_data.iter();
    topics.flat_map(|topic| topic.partitions.iter().map(|&index| partition_key(topic.topic_id, index)))
}

fn max_wait(request: &Request<'_>) -> Duration {
    Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0)).min(WAIT_MAX)
}

fn validate(request: &Request<'_>) -> Result<(), ApiError> {
    if request.share_session_epoch == INITIAL_EPOCH && listed(request).any(|(_, batches)| !batches.is_empty())
    {
        return Err(invalid_request("A request that opens a share session cannot acknowledge records."));
    }
    if request.is_renew_ack
        && [request.max_wait_ms, request.min_bytes, request.max_bytes, request.max_records] != [0; 4]
    {
        return Err(invalid_request(
            "MaxWaitMs, MinBytes, MaxBytes and MaxRecords must be 0 if IsRenewAck is set.",
        ));
    }
    if !matches!(request.share_acquire_mode, BATCH_OPTIMIZED | RECORD_LIMIT) {
        return Err(invalid_request("ShareAcquireMode must be 0 or 1."));
    }
    Ok(())
}

async fn start<R: Runtime>(call: &mut ApiCall<'_, R>, request: &Request<'_>) -> Result<(), ApiError> {
    let member = check_member(&call.permit(), request.group_id, request.member_id)?;
    validate(request)?;
    let mut share = ShareRequest::begin(call, member, request.share_session_epoch).await?;
    let targets = match update_session(&share, request) {
        Ok(targets) => targets,
        Err(error) => {
            share.core.share.close_session(&share.session).await;
            return Err(error);
        }
    };

    let mut resolver = PartitionResolver::new(call);
    if is_wide_and_unreadable(&resolver, &targets) {
        share.make_final();
    }

    let acks = resolver
        .acknowledgements(listed(request).filter(|(_, batches)| !batches.is_empty()), request.is_renew_ack);
    let (mut fetch, mut partitions) = (fetch_limits(call, request), ResponsePartitions::new());
    let is_fetching = request.share_session_epoch != FINAL_EPOCH
        && request.max_records > 0
        && request.max_bytes > 0
        && !call.session.throttle.withholds_records(call.core);
    for target in targets.into_iter().filter(|_| is_fetching) {
        match resolver.core_of(target.key) {
            Ok(core) => fetch.partitions.push((core, target)),
            Err(code) => partitions.entry(target.key).or_default().error_code = code,
        }
        if request.share_session_epoch == INITIAL_EPOCH {
            partitions.entry(target.key).or_default();
        }
    }
    if partitions.values().any(|partition| partition.error_code == ErrorCode::NotLeaderOrFollower) {
        fetch.wait = Duration::ZERO;
    }
    let out = call.out.clone();
    share.spawn(call, async move |share: &mut ShareRequest<R>| {
        let (acknowledged, fetched) =
            join(share.acknowledge(acks), share.core.share.fetch(&share.session, fetch, &out)).await;
        reply(share, with_acknowledgements(partitions, acknowledged), fetched)
    });
    Ok(())
}

/// Applies the request's partitions to its session, charges their memory and returns all partitions of the session.
fn update_session<R: Runtime>(
    share: &ShareRequest<R>,
    request: &Request<'_>,
) -> Result<Vec<SessionPartition>, ApiError> {
    let targets =
        share.session.update(listed(request).map(|(key, _)| key), forgotten(request)).map_err(|code| {
            (code, format!("A share session can have at most {SHARE_SESSION_PARTITIONS_MAX} partitions."))
        })?;

    if request.share_session_epoch != FINAL_EPOCH && !share.core.share.charge_session(&share.session) {
        share.core.counters.fetch_over_budget.add(1);
        let message = "The broker's memory for fetches and share sessions is exhausted.";
        return Err((ErrorCode::ShareSessionLimitReached, message.to_owned()));
    }
    Ok(targets)
}

/// Returns whether a session would only hold memory that other consumers need. Its client still gets the error of each
/// partition, and then opens a new session.
fn is_wide_and_unreadable(resolver: &PartitionResolver<'_>, targets: &[SessionPartition]) -> bool {
    let mut topics = targets.chunk_by(|a, b| a.key.topic == b.key.topic);
    targets.len() > FETCH_SKIPPED_PER_READABLE_MAX
        && !topics.any(|topic| resolver.is_readable(topic[0].key.topic))
}

/// Creates a `ShareFetch` with the request's size, record and time limits. The caller adds the partitions.
fn fetch_limits<R: Runtime>(call: &ApiCall<'_, R>, request: &Request<'_>) -> ShareFetch {
    let size = |value: i32| usize::try_from(value).unwrap_or(0);
    // Limit the response to the bytes that the fetch quota allows in one second, so that throttle times stay well
    // below client timeouts.
    let quota = call.session.throttle.rate(Quota::Fetch).map_or(usize::MAX, |rate| rate as usize);
    let broker_limit = (call.core.catalog().broker().fetch_bytes_max as usize).min(SHARE_FETCH_BYTES_MAX);
    let bytes = size(request.max_bytes).min(broker_limit).min(quota);
    let record_limit = request.share_acquire_mode == RECORD_LIMIT;
    let batch_size = if record_limit { 0 } else { size(request.batch_size) };
    ShareFetch {
        partitions: Vec::new(),
        wait: max_wait(request),
        bytes_min: size(request.min_bytes).min(bytes).min(call.core.copy_budget.response_bytes_max()) as u64,
        budget: AcquireBudget {
            records: size(request.max_records),
            bytes,
            record_limit,
            batch_size,
            is_first: true,
            is_slow: call.out.is_slow(),
            reserved: 0,
            refused_batch: None,
        },
    }
}

fn with_acknowledgements(mut partitions: ResponsePartitions, results: AckResults) -> ResponsePartitions {
    for (key, result) in results {
        let partition = partitions.entry(key).or_default();
        (partition.acknowledge_error_code, partition.acknowledge_error_message) = error_fields(result);
    }
    partitions
}

fn acquired_records(range: &AcquiredRange) -> AcquiredRecords {
    AcquiredRecords {
        first_offset: range.offsets.start.0,
        last_offset: range.offsets.end.0 - 1,
        delivery_count: range.delivery_count,
    }
}

fn reply<R: Runtime>(
    share: &mut ShareRequest<R>,
    mut partitions: ResponsePartitions,
    fetched: FetchedRecords<R>,
) -> Reply<RecordBytes<R>> {
    let (mut splices, mut pieces, mut bytes) = (Vec::new(), &fetched.selected.pieces[..], 0);
    for (key, result) in fetched.partitions {
        let partition = partitions.entry(key).or_default();
        match result {
            Err(code) => partition.error_code = code,
            Ok(acquired) => {
                partition.records = Records::Splice { bytes: acquired.bytes };
                partition.acquired_records = acquired.ranges.iter().map(acquired_records).collect();
                splices.push((key, &pieces[..acquired.pieces]));
                pieces = &pieces[acquired.pieces..];
                bytes += acquired.bytes as u64;
                share.core.context.traffic.add_fetched(key.topic, acquired.bytes as u64);
            }
        }
    }
    splices.sort_unstable_by_key(|(key, _)| *key);
    share.core.counters.fetch_bytes.add(bytes);
    share.throttle.charge_and_throttle(&share.core, Quota::Fetch, bytes as f64);
    let response = response(share, partitions);
    let leases = ResponseLeases { log: fetched.selected.lease, copies: fetched.copies };
    Reply::with_records(&share.core.buffers, share.encode(&response), leases, |index| splices[index].1.iter())
}

fn response<R: Runtime>(
    share: &mut ShareRequest<R>,
    mut partitions: ResponsePartitions,
) -> Response<'static> {
    for (key, partition) in &mut partitions {
        partition.partition_index = key.index;
        partition.current_leader =
            share.leader_hint(*key, &[partition.error_code, partition.acknowledge_error_code]);
    }
    Response {
        throttle_time_ms: share.throttle.throttle_time_ms(&share.core),
        acquisition_lock_timeout_ms: share.lock_timeout_ms(),
        responses: by_topic(partitions)
            .map(|(topic_id, partitions)| TopicResponse { topic_id, partitions })
            .collect(),
        node_endpoints: share.leader_endpoints(),
        ..Response::default()
    }
}
