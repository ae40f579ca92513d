//! Encodes Fetch responses: full responses, and incremental responses within a fetch session.

use std::borrow::Cow;

use uuid::Uuid;
use wire::fetch::{
    AbortedTransaction, EpochEndOffset, PartitionData, Request, ResponseEnd, ResponseStart, ResponseWriter,
};
use wire::{ApiKey, ErrorCode, LeaderIdAndEpoch, NodeEndpoint, Records, ResponseHeader, Writer};

use super::call::Call;
use super::fetch_footing::Footing;
use super::fetch_plan::{FetchScratch, Want};
use super::{errors, fetch_session};
use crate::base::Instant;
use crate::fetch::{Session, SessionError, TopicRef};
use crate::io::Runtime;
use crate::log::index::AbortedTxn;
use crate::node::connection::leases::Held;
use crate::node::connection::reply::Reply;
use crate::node::measure::stages::{Stage, Timed};
use crate::node::view::NodeAddress;
use crate::security::Quota;
use crate::shard::Isolation;

/// Queues the response with the records that were read, and records the latency of `read_stage`.
pub(crate) fn give<R: Runtime>(
    call: &mut Call<'_, R>,
    request: &Request<'_>,
    mode: Footing,
    mut scratch: FetchScratch<R>,
    leases: Held,
    (read_stage, read_started): (Stage, Instant),
) {
    let (arrived, since) = (call.out.arrived(), call.core.monotonic());
    let core = call.core;
    core.clocks.took(read_stage, read_started, since);
    let version = call.version();
    let session_result = match mode {
        Footing::Alone => Ok(0),
        Footing::Opens => Ok(fetch_session::open(core, since, version, request, &scratch.wants)),
        Footing::GoesOn { id, epoch } => {
            fetch_session::tell(core, id, epoch, &mut scratch.wants).map(|()| id)
        }
    };
    let session_id = match session_result {
        Ok(id) => id,
        Err(error) => return refuse(call, scratch, &error),
    };
    show_leaders(call, version, &mut scratch.wants);
    let FetchScratch { wants: targets, pieces, .. } = &scratch;
    let format = Shape { version };
    let end = ResponseEnd { node_endpoints: leaders(call, version, targets) };
    let mut writer: Writer = call.out.buffers().writer();
    let frame = writer.begin_frame();
    ResponseHeader { correlation_id: call.header.correlation_id }.encode(ApiKey::Fetch, version, &mut writer);
    let bytes: usize = targets.iter().map(|target| target.bytes).sum();
    call.session.throttle.take(core, Quota::Fetch, bytes as f64);
    let throttle_time_ms = call.session.throttle.rest_ms(core);
    let start = ResponseStart { session_id, throttle_time_ms, ..ResponseStart::default() };
    match mode {
        Footing::GoesOn { id, epoch } => {
            let mut sessions = core.fetch_sessions.borrow_mut();
            let session = sessions.answering(id, epoch).expect("the session was looked up above");
            changed(session, targets, format, &start, &end, &mut writer);
        }
        Footing::Alone | Footing::Opens => all(request, targets, format, &start, &end, &mut writer),
    }
    writer.end_frame(frame);
    let reply = if writer.splices().is_empty() {
        Reply::new(writer)
    } else {
        core.counters.fetch_bytes.add(bytes as u64);
        // Splices were written in the order of the partitions that have records.
        let mut filled = targets.iter().filter(|t| t.bytes > 0);
        Reply::with_records(call.out.buffers(), writer, leases, |_| {
            let target = filled.next().expect("one partition per splice");
            pieces[target.pieces.clone()].iter()
        })
    };
    let timed = Timed { last: Stage::FetchSend, total: Stage::FetchTotal, arrived, since };
    call.out.reply(reply.timed(timed));
    keep(call, scratch);
}

/// The parameters for encoding a response.
#[derive(Clone, Copy)]
struct Shape {
    version: i16,
}

/// Returns whether this version supports leader hints (KIP-951).
fn hints(version: i16) -> bool {
    version >= 16
}

/// Translates leader hints that point to this broker into the node IDs used on the client's listener. On the
/// core-direct listener, each core has its own ID.
fn show_leaders<R: Runtime>(call: &Call<'_, R>, version: i16, targets: &mut [Want]) {
    if hints(version) {
        let (view, broker_id) = (call.view(), call.core.node.id.0);
        let is_local = |t: &&mut Want| t.is_misdirected() && t.leader.leader_id == broker_id;
        targets.iter_mut().filter(is_local).for_each(|t| t.leader.leader_id = view.core(t.core));
    }
}

/// Returns the endpoints of the leaders that appear in leader hints.
fn leaders<R: Runtime>(call: &Call<'_, R>, version: i16, targets: &[Want]) -> Vec<NodeEndpoint<'static>> {
    if !hints(version) || !targets.iter().any(Want::is_misdirected) {
        return Vec::new();
    }
    let catalog = call.core.catalog();
    let nodes = call.view().nodes(catalog.image());
    let is_hinted = |id| targets.iter().any(|t| t.is_misdirected() && t.leader.leader_id == id);
    let endpoint = |b: NodeAddress| NodeEndpoint {
        node_id: b.id,
        host: Cow::Owned(b.host),
        port: b.port.into(),
        rack: b.rack.map(Cow::Owned),
    };
    nodes.into_iter().filter(|b| is_hinted(b.id)).map(endpoint).collect()
}

/// Responds with a fetch session error.
pub(crate) fn refuse<R: Runtime>(call: &mut Call<'_, R>, scratch: FetchScratch<R>, error: &SessionError) {
    give_nothing(call, scratch, errors::of_session(error));
}

/// Queues a response with no partitions and no session ID.
pub(crate) fn give_nothing<R: Runtime>(
    call: &mut Call<'_, R>,
    scratch: FetchScratch<R>,
    error_code: wire::ErrorCode,
) {
    let (version, arrived, since) = (call.version(), call.out.arrived(), call.core.monotonic());
    let mut writer: Writer = call.out.buffers().writer();
    let frame = writer.begin_frame();
    ResponseHeader { correlation_id: call.header.correlation_id }.encode(ApiKey::Fetch, version, &mut writer);
    let start = ResponseStart {
        error_code,
        throttle_time_ms: call.session.throttle.rest_ms(call.core),
        ..ResponseStart::default()
    };
    ResponseWriter::new(version, &start, 0, &mut writer).finish(&ResponseEnd::default());
    writer.end_frame(frame);
    let timed = Timed { last: Stage::FetchSend, total: Stage::FetchTotal, arrived, since };
    call.out.reply(Reply::new(writer).timed(timed));
    keep(call, scratch);
}

/// Returns the scratch buffers to the connection for its next fetch.
fn keep<R: Runtime>(call: &mut Call<'_, R>, mut scratch: FetchScratch<R>) {
    scratch.clear();
    call.session.fetch = scratch;
}

/// Encodes a full response, which lists each requested partition once.
fn all(
    request: &Request<'_>,
    targets: &[Want],
    format: Shape,
    start: &ResponseStart,
    end: &ResponseEnd<'_>,
    writer: &mut Writer,
) {
    // A request that closed its session by forgetting the last partition has no partitions to return.
    let topic_count = if targets.is_empty() { 0 } else { request.topics.len() };
    let rows = || {
        request.topics.iter().take(topic_count).scan(targets, |rest, topic| {
            let (row, tail) = rest.split_at(topic.partitions.len());
            *rest = tail;
            Some((topic, row.iter().filter(|target| target.told)))
        })
    };
    let rows = || rows().filter(|(_, row)| row.clone().next().is_some());
    let mut body = ResponseWriter::new(format.version, start, rows().count(), writer);
    for (topic, row) in rows() {
        body.topic(topic.topic, topic.topic_id, row.clone().count());
        row.for_each(|target| body.partition(&partition(target, format)));
    }
    body.finish(end);
}

/// Encodes an incremental response, which lists only changed partitions, in session order. Adjacent partitions of the
/// same topic share one topic entry.
fn changed(
    session: &Session,
    targets: &[Want],
    format: Shape,
    start: &ResponseStart,
    end: &ResponseEnd<'_>,
    writer: &mut Writer,
) {
    let included = || targets.iter().filter(|t| t.told);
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
        match session.topic(topic) {
            TopicRef::Name(name) => body.topic(name, Uuid::nil(), row),
            TopicRef::Id(id) => body.topic("", id.0, row),
        }
        rest.by_ref().take(row).for_each(|target| body.partition(&partition(target, format)));
    }
    body.finish(end);
}

fn partition(target: &Want, format: Shape) -> PartitionData<'static> {
    let aborted =
        |txn: &AbortedTxn| AbortedTransaction { producer_id: txn.producer, first_offset: txn.first.0 };
    let is_committed = target.isolation == Isolation::ReadCommitted;
    let aborted = is_committed.then(|| target.aborted.iter().map(aborted).collect());
    let Some(bounds) = target.bounds.filter(|_| target.error.is_none()) else {
        return PartitionData {
            partition_index: target.key.index,
            error_code: target.error.unwrap_or(ErrorCode::KafkaStorageError),
            high_watermark: -1,
            aborted_transactions: None,
            current_leader: if hints(format.version) && target.is_misdirected() {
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
        log_start_offset: bounds.log_start.0,
        aborted_transactions: aborted,
        preferred_read_replica: target.nearer.filter(|_| diverging.is_none()).map_or(-1, |node| node.0),
        diverging_epoch: diverging.unwrap_or_default(),
        records: if target.bytes > 0 { Records::Splice { bytes: target.bytes } } else { Records::default() },
        ..PartitionData::default()
    }
}
