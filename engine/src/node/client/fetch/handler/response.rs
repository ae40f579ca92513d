//! Encodes Fetch responses: full responses, and incremental responses within a fetch session.

use std::borrow::Cow;

use base::Instant;
use base::io::Runtime;
use metadata::security::Quota;
use storage::log::index::AbortedTxn;
use storage::shard::Isolation;
use uuid::Uuid;
use wire::fetch::{
    AbortedTransaction, EpochEndOffset, PartitionData, Request, ResponseEnd, ResponseStart, ResponseWriter,
};
use wire::{ApiKey, ErrorCode, LeaderIdAndEpoch, NodeEndpoint, Records, ResponseHeader, Writer};

use super::session_use;
use crate::node::client::connection::leases::ResponseLeases;
use crate::node::client::connection::reply::Reply;
use crate::node::client::error_versions::error_for_version;
use crate::node::client::errors;
use crate::node::client::fetch::planner::plan::{FetchScratch, FetchSessionMode};
use crate::node::client::fetch::planner::target::FetchTarget;
use crate::node::client::fetch::session::{Session, SessionError, TopicRef};
use crate::node::client::requests::common::call::ApiCall;
use crate::node::context::measure::stages::{ResponseTiming, Stage};
use crate::node::context::view::NodeAddress;

/// Queues the response with the records that were read, and records the latency of `read_stage`.
pub(crate) fn respond<R: Runtime>(
    call: &mut ApiCall<'_, R>,
    request: &Request<'_>,
    mode: FetchSessionMode,
    mut scratch: Box<FetchScratch<R>>,
    leases: ResponseLeases,
    (read_stage, read_started): (Stage, Instant),
) {
    let (arrived, since) = (call.out.arrived(), call.core.monotonic());
    let core = call.core;
    core.clocks.record(read_stage, read_started, since);
    let version = call.version();
    let holder = match session_use::finish(core, since, mode, &mut scratch) {
        Ok(holder) => holder,
        Err(error) => return respond_session_error(call, scratch, &error),
    };
    let session_id = if let FetchSessionMode::Incremental { id, .. } = holder { id } else { 0 };
    translate_leader_ids(call, version, &mut scratch.targets);
    let FetchScratch { targets, pieces, listed, .. } = &mut *scratch;
    let format = ResponseFormat { version, isolation: Isolation::from_level(request.isolation_level) };
    let end = ResponseEnd { node_endpoints: leader_endpoints(call, version, targets) };
    let mut writer: Writer = call.out.buffers().writer();
    let frame = writer.begin_frame();
    ResponseHeader { correlation_id: call.header.correlation_id }.encode(ApiKey::Fetch, version, &mut writer);
    let bytes: usize = targets.iter().map(|target| target.bytes).sum();
    call.session.throttle.charge_and_throttle(core, Quota::Fetch, bytes as f64);
    let throttle_time_ms = call.session.throttle.throttle_time_ms(core);
    let start = ResponseStart { session_id, throttle_time_ms, ..ResponseStart::default() };
    let encode =
        if matches!(mode, FetchSessionMode::Incremental { .. }) { encode_incremental } else { encode_full };
    session_use::with_session(core, holder, listed, |session| {
        encode(session, targets, format, &start, &end, &mut writer)
    })
    .expect("the session was looked up above");
    writer.end_frame(frame);
    let reply = if writer.splices().is_empty() {
        Reply::new(writer)
    } else {
        core.counters.fetch_bytes.add(bytes as u64);
        // The encoded response has one gap (splice) for each partition that has records, in partition order. Supply
        // the records for those gaps.
        let mut filled = targets.iter().filter(|t| t.bytes > 0);
        Reply::with_records(call.out.buffers(), writer, leases, |_| {
            let target = filled.next().expect("one partition per splice");
            core.context.traffic.add_fetched(target.key.topic, target.bytes as u64);
            pieces[target.pieces.clone()].iter()
        })
    };
    let timed = ResponseTiming { last: Stage::FetchSend, total: Stage::FetchTotal, arrived, since };
    call.out.reply(reply.timed(timed));
    recycle_scratch(call, scratch);
}

/// The parameters for encoding a response.
#[derive(Clone, Copy)]
struct ResponseFormat {
    version: i16,
    isolation: Isolation,
}

/// Returns whether this version supports leader hints (KIP-951).
fn supports_leader_hints(version: i16) -> bool {
    version >= 16
}

/// Translates leader hints that point to this broker into the node IDs used on the client's listener. On the
/// core-direct listener, each core has its own ID.
fn translate_leader_ids<R: Runtime>(call: &ApiCall<'_, R>, version: i16, targets: &mut [FetchTarget]) {
    if supports_leader_hints(version) {
        let (view, broker_id) = (call.view(), call.core.node.id.0);
        let is_local = |t: &&mut FetchTarget| t.needs_leader_hint() && t.leader.leader_id == broker_id;
        targets.iter_mut().filter(is_local).for_each(|t| t.leader.leader_id = view.core(t.core));
    }
}

/// Returns the endpoints of the leaders that appear in leader hints.
fn leader_endpoints<R: Runtime>(
    call: &ApiCall<'_, R>,
    version: i16,
    targets: &[FetchTarget],
) -> Vec<NodeEndpoint<'static>> {
    if !supports_leader_hints(version) || !targets.iter().any(FetchTarget::needs_leader_hint) {
        return Vec::new();
    }
    let catalog = call.core.catalog();
    let nodes = call.view().nodes(catalog.image());
    let is_hinted = |id| targets.iter().any(|t| t.needs_leader_hint() && t.leader.leader_id == id);
    nodes.into_iter().filter(|b| is_hinted(b.id)).map(endpoint).collect()
}

pub(crate) fn endpoint(node: NodeAddress) -> NodeEndpoint<'static> {
    NodeEndpoint {
        node_id: node.id,
        host: Cow::Owned(node.host),
        port: node.port.into(),
        rack: node.rack.map(Cow::Owned),
    }
}

/// Responds with a fetch session error.
pub(crate) fn respond_session_error<R: Runtime>(
    call: &mut ApiCall<'_, R>,
    scratch: Box<FetchScratch<R>>,
    error: &SessionError,
) {
    respond_empty(call, scratch, errors::from_session_error(error));
}

/// Queues a response with no partitions and no session ID.
pub(crate) fn respond_empty<R: Runtime>(
    call: &mut ApiCall<'_, R>,
    scratch: Box<FetchScratch<R>>,
    error_code: wire::ErrorCode,
) {
    let (version, arrived, since) = (call.version(), call.out.arrived(), call.core.monotonic());
    let mut writer: Writer = call.out.buffers().writer();
    let frame = writer.begin_frame();
    ResponseHeader { correlation_id: call.header.correlation_id }.encode(ApiKey::Fetch, version, &mut writer);
    let start = ResponseStart {
        error_code,
        throttle_time_ms: call.session.throttle.throttle_time_ms(call.core),
        ..ResponseStart::default()
    };
    ResponseWriter::new(version, &start, 0, &mut writer).finish(&ResponseEnd::default());
    writer.end_frame(frame);
    let timed = ResponseTiming { last: Stage::FetchSend, total: Stage::FetchTotal, arrived, since };
    call.out.reply(Reply::new(writer).timed(timed));
    recycle_scratch(call, scratch);
}

/// Returns the scratch buffers to the connection for its next fetch.
fn recycle_scratch<R: Runtime>(call: &mut ApiCall<'_, R>, mut scratch: Box<FetchScratch<R>>) {
    scratch.clear();
    let core = call.core;
    call.session.fetch.get_or_insert_with(|| core.fetch.retained.register()).put(scratch);
}

/// Encodes a full response, which lists each requested partition once. Idle partitions have no target.
fn encode_full(
    session: &Session,
    targets: &[FetchTarget],
    format: ResponseFormat,
    start: &ResponseStart,
    end: &ResponseEnd<'_>,
    writer: &mut Writer,
) {
    let rows = || session.rows().chunk_by(|a, b| session.topic_of(*a) == session.topic_of(*b));
    let mut body = ResponseWriter::new(format.version, start, rows().count(), writer);
    let mut targets = targets.iter().peekable();
    for row in rows() {
        begin_topic(&mut body, session.topic(session.topic_of(row[0])), row.len());
        for &slot in row {
            if let Some(target) = targets.next_if(|target| target.slot == slot) {
                body.partition(&partition_data(target, format));
            } else {
                let (index, offsets) = session.reported(slot);
                body.idle_partition(index, offsets, format.isolation == Isolation::ReadCommitted);
            }
        }
    }
    assert!(targets.next().is_none(), "the targets must be in request order");
    body.finish(end);
}

fn begin_topic(body: &mut ResponseWriter<'_>, topic: TopicRef<'_>, partitions: usize) {
    match topic {
        TopicRef::Name(name) => body.topic(name, Uuid::nil(), partitions),
        TopicRef::Id(id) => body.topic("", id.0, partitions),
    }
}

/// Encodes an incremental response, which lists only changed partitions, in session order. Adjacent partitions of the
/// same topic share one topic entry.
fn encode_incremental(
    session: &Session,
    targets: &[FetchTarget],
    format: ResponseFormat,
    start: &ResponseStart,
    end: &ResponseEnd<'_>,
    writer: &mut Writer,
) {
    let included = || targets.iter().filter(|t| t.in_response);
    let mut rows = 0;
    let mut last = None;
    for target in included() {
        rows += usize::from(last != Some(target.topic));
        last = Some(target.topic);
    }
    let mut body = ResponseWriter::new(format.version, start, rows, writer);
    let mut rest = included().peekable();
    while let Some(first) = rest.peek() {
        let topic = first.topic;
        let row = rest.clone().take_while(|t| t.topic == topic).count();
        begin_topic(&mut body, session.topic(topic), row);
        rest.by_ref().take(row).for_each(|target| body.partition(&partition_data(target, format)));
    }
    body.finish(end);
}

fn partition_data(target: &FetchTarget, format: ResponseFormat) -> PartitionData<'static> {
    let aborted =
        |txn: &AbortedTxn| AbortedTransaction { producer_id: txn.producer, first_offset: txn.first.0 };
    let is_committed = target.isolation == Isolation::ReadCommitted;
    let aborted = is_committed.then(|| target.aborted.iter().map(aborted).collect());
    let Some(bounds) = target.bounds.filter(|_| target.error.is_none()) else {
        let code = target.error.unwrap_or(ErrorCode::KafkaStorageError);
        return PartitionData {
            partition_index: target.key.index,
            error_code: error_for_version(ApiKey::Fetch, format.version, code),
            high_watermark: -1,
            aborted_transactions: None,
            current_leader: if supports_leader_hints(format.version) && target.needs_leader_hint() {
                target.leader.clone()
            } else {
                LeaderIdAndEpoch::default()
            },
            ..PartitionData::default()
        };
    };
    let diverging = target.diverging.map(|end| EpochEndOffset { epoch: end.epoch.0, end_offset: end.end.0 });
    PartitionData {
        partition_index: target.key.index,
        high_watermark: bounds.high_watermark.0,
        last_stable_offset: bounds.last_stable.0,
        log_start_offset: target.log_start(&bounds).0,
        aborted_transactions: aborted,
        preferred_read_replica: target
            .preferred_replica
            .filter(|_| diverging.is_none())
            .map_or(-1, |node| node.0),
        diverging_epoch: diverging.unwrap_or_default(),
        records: if target.bytes > 0 { Records::Splice { bytes: target.bytes } } else { Records::default() },
        ..PartitionData::default()
    }
}
