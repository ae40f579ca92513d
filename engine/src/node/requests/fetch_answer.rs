//! The answer to a fetch: all that was asked for, or within a session what changed.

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

/// Answers with what was read, in the stage that began then.
pub(crate) fn give<R: Runtime>(
    call: &mut Call<'_, R>,
    request: &Request<'_>,
    footing: Footing,
    mut scratch: FetchScratch<R>,
    held: Held,
    (reading, began): (Stage, Instant),
) {
    let (arrived, since) = (call.out.arrived(), call.core.monotonic());
    let core = call.core;
    core.clocks.took(reading, began, since);
    let version = call.version();
    let told = match footing {
        Footing::Alone => Ok(0),
        Footing::Opens => Ok(fetch_session::open(core, since, version, request, &scratch.wants)),
        Footing::GoesOn { id, epoch } => {
            fetch_session::tell(core, id, epoch, &mut scratch.wants).map(|()| id)
        }
    };
    let session_id = match told {
        Ok(id) => id,
        Err(error) => return refuse(call, scratch, &error),
    };
    show_leaders(call, version, &mut scratch.wants);
    let FetchScratch { wants, pieces, .. } = &scratch;
    let shape = Shape { version };
    let end = ResponseEnd { node_endpoints: leaders(call, version, wants) };
    let mut writer: Writer = call.out.buffers().writer();
    let frame = writer.begin_frame();
    ResponseHeader { correlation_id: call.header.correlation_id }.encode(ApiKey::Fetch, version, &mut writer);
    let bytes: usize = wants.iter().map(|want| want.bytes).sum();
    call.session.throttle.take(core, Quota::Fetch, bytes as f64);
    let throttle_time_ms = call.session.throttle.rest_ms(core);
    let start = ResponseStart { session_id, throttle_time_ms, ..ResponseStart::default() };
    match footing {
        Footing::GoesOn { id, epoch } => {
            let mut sessions = core.fetch_sessions.borrow_mut();
            let session = sessions.answering(id, epoch).expect("it was there a moment ago");
            changed(session, wants, shape, &start, &end, &mut writer);
        }
        Footing::Alone | Footing::Opens => all(request, wants, shape, &start, &end, &mut writer),
    }
    writer.end_frame(frame);
    let reply = if writer.splices().is_empty() {
        Reply::new(writer)
    } else {
        core.counters.fetch_bytes.add(bytes as u64);
        // Splices were written in the order of the partitions that have records.
        let mut filled = wants.iter().filter(|w| w.bytes > 0);
        Reply::with_records(call.out.buffers(), writer, held, |_| {
            let want = filled.next().expect("one for each splice");
            pieces[want.pieces.clone()].iter()
        })
    };
    let timed = Timed { last: Stage::FetchSend, total: Stage::FetchTotal, arrived, since };
    call.out.reply(reply.timed(timed));
    keep(call, scratch);
}

/// How an answer is written.
#[derive(Clone, Copy)]
struct Shape {
    version: i16,
}

/// Whether a client of this version takes hints on where the leader is (KIP-951).
fn hints(version: i16) -> bool {
    version >= 16
}

/// Gives the leaders of misdirected partitions the ids that they have for the client.
fn show_leaders<R: Runtime>(call: &Call<'_, R>, version: i16, wants: &mut [Want]) {
    if hints(version) {
        let (view, this) = (call.view(), call.core.node.id.0);
        let ours = |w: &&mut Want| w.is_misdirected() && w.leader.leader_id == this;
        wants.iter_mut().filter(ours).for_each(|w| w.leader.leader_id = view.core(w.core));
    }
}

/// Where those leaders are that misdirected partitions name.
fn leaders<R: Runtime>(call: &Call<'_, R>, version: i16, wants: &[Want]) -> Vec<NodeEndpoint<'static>> {
    if !hints(version) || !wants.iter().any(Want::is_misdirected) {
        return Vec::new();
    }
    let catalog = call.core.catalog();
    let nodes = call.view().nodes(catalog.image());
    let named = |id| wants.iter().any(|w| w.is_misdirected() && w.leader.leader_id == id);
    let endpoint = |b: NodeAddress| NodeEndpoint {
        node_id: b.id,
        host: Cow::Owned(b.host),
        port: b.port.into(),
        rack: b.rack.map(Cow::Owned),
    };
    nodes.into_iter().filter(|b| named(b.id)).map(endpoint).collect()
}

/// Answers a request that does not fit its session.
pub(crate) fn refuse<R: Runtime>(call: &mut Call<'_, R>, scratch: FetchScratch<R>, error: &SessionError) {
    give_nothing(call, scratch, errors::of_session(error));
}

/// Answers without partitions, and without a session.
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

/// Gives the connection its memory back.
fn keep<R: Runtime>(call: &mut Call<'_, R>, mut scratch: FetchScratch<R>) {
    scratch.clear();
    call.session.fetch = scratch;
}

/// Every partition of the request, each once.
fn all(
    request: &Request<'_>,
    wants: &[Want],
    shape: Shape,
    start: &ResponseStart,
    end: &ResponseEnd<'_>,
    writer: &mut Writer,
) {
    // A request that closed its session by forgetting its last partition asks for nothing any more.
    let asked = if wants.is_empty() { 0 } else { request.topics.len() };
    let rows = || {
        request.topics.iter().take(asked).scan(wants, |rest, topic| {
            let (row, behind) = rest.split_at(topic.partitions.len());
            *rest = behind;
            Some((topic, row.iter().filter(|want| want.told)))
        })
    };
    let rows = || rows().filter(|(_, row)| row.clone().next().is_some());
    let mut body = ResponseWriter::new(shape.version, start, rows().count(), writer);
    for (topic, row) in rows() {
        body.topic(topic.topic, topic.topic_id, row.clone().count());
        row.for_each(|want| body.partition(&partition(want, shape)));
    }
    body.finish(end);
}

/// The partitions that the client does not know all about, in the session's order. Neighbours of one
/// topic share its entry.
fn changed(
    session: &Session,
    wants: &[Want],
    shape: Shape,
    start: &ResponseStart,
    end: &ResponseEnd<'_>,
    writer: &mut Writer,
) {
    let told = || wants.iter().filter(|w| w.told);
    let mut rows = 0;
    let mut last = None;
    for want in told() {
        rows += usize::from(last != Some(want.topic));
        last = Some(want.topic);
    }
    let mut body = ResponseWriter::new(shape.version, start, rows, writer);
    let mut rest = told().peekable();
    while let Some(first) = rest.peek() {
        let topic = first.topic;
        let row = rest.clone().take_while(|w| w.topic == topic).count();
        match session.topic(topic) {
            TopicRef::Name(name) => body.topic(name, Uuid::nil(), row),
            TopicRef::Id(id) => body.topic("", id.0, row),
        }
        rest.by_ref().take(row).for_each(|want| body.partition(&partition(want, shape)));
    }
    body.finish(end);
}

fn partition(want: &Want, shape: Shape) -> PartitionData<'static> {
    let aborted =
        |txn: &AbortedTxn| AbortedTransaction { producer_id: txn.producer, first_offset: txn.first.0 };
    let is_committed = want.isolation == Isolation::ReadCommitted;
    let aborted = is_committed.then(|| want.aborted.iter().map(aborted).collect());
    let Some(bounds) = want.bounds.filter(|_| want.error.is_none()) else {
        return PartitionData {
            partition_index: want.key.index,
            error_code: want.error.unwrap_or(ErrorCode::KafkaStorageError),
            high_watermark: -1,
            aborted_transactions: None,
            current_leader: if hints(shape.version) && want.is_misdirected() {
                want.leader.clone()
            } else {
                LeaderIdAndEpoch::default()
            },
            ..PartitionData::default()
        };
    };
    let diverging = want.diverging.map(|end| EpochEndOffset { epoch: end.epoch.0, end_offset: end.end.0 });
    PartitionData {
        partition_index: want.key.index,
        high_watermark: bounds.high_watermark.0,
        last_stable_offset: bounds.last_stable.0,
        log_start_offset: bounds.log_start.0,
        aborted_transactions: aborted,
        preferred_read_replica: want.nearer.filter(|_| diverging.is_none()).map_or(-1, |node| node.0),
        diverging_epoch: diverging.unwrap_or_default(),
        records: if want.bytes > 0 { Records::Splice { bytes: want.bytes } } else { Records::default() },
        ..PartitionData::default()
    }
}
