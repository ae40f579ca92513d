//! Produce (0): validates batches on the connection's core, appends each on the core that owns its partition, and
//! responds once they are durable.

use std::borrow::Cow;
use std::hash::BuildHasher;
use std::rc::Rc;

use base::io::Runtime;
use base::record::BatchError;
use base::{PartitionKey, TimeEstimate};
use metadata::Operation;
use metadata::security::Quota;
use rustc_hash::FxBuildHasher;
use storage::shard::{Appended, PREFETCH_PARTITIONS};
use wire::produce::{BatchIndexAndErrorMessage, PartitionResponse, Request, ResponseWriter, TopicData};
use wire::{ApiKey, ErrorCode, Message, Reader, RequestHeader, ResponseHeader, Writer};

use super::produce_append::{BatchOutcome, ProduceContext, ProduceTopic};
use super::produce_hints::{LeaderHints, VERSION_WITH_HINTS};
use super::produce_hold::{admit, find_topic};
use super::produce_remote::{RemoteAppends, RemotePart, log_append_time, timed};
use crate::node::client::admission::permit::ProducePermit;
use crate::node::client::connection::outbox::{Outbox, ResponseSlot};
use crate::node::client::connection::piece::RecordBytes;
use crate::node::client::connection::reply::Reply;
use crate::node::client::connection::sequence_gaps::{BatchSequence, Rejected};
use crate::node::client::purgatory::produce::{Acks, ProduceAppends, ProduceCompletion};
use crate::node::client::requests::common::call::{ConnectionState, RequestError};
use crate::node::client::requests::common::permit::Permit;
use crate::node::context::measure::stages::Stage;
use crate::node::coordination::transactions::admission::Admissions;
use crate::node::core::Core;

/// The outcomes of a request's batches.
struct ProduceOutcomes<'a> {
    local: ProduceAppends,
    remote: RemoteAppends<'a>,
    rejected: u64,
    /// Whether any batch is idempotent.
    has_sequences: bool,
    hints: LeaderHints,
}

pub(crate) async fn serve<R: Runtime>(
    core: &Rc<Core<R>>,
    header: &RequestHeader<'_>,
    mut body: Reader<'_>,
    out: &Rc<Outbox<RecordBytes<R>>>,
    session: &mut ConnectionState<R>,
) -> Result<(), RequestError> {
    let version = header.api_version;
    let bytes = body.remaining();
    let request = Request::decode(version, &mut body)?;

    let permit = Permit::of(core, &session.caller);
    // If the transactional ID is not authorized, every batch in the request is rejected.
    let id_denied =
        request.transactional_id.and_then(|id| permit.transactional_id(Operation::Write, id).err());
    core.counters.produce_requests.add(1);

    let admitted = admit(core, version, &request, out, session).await;
    let (is_expired, outstanding) = (admitted.is_err(), admitted.unwrap_or_default());
    let _in_progress = core.mover.gate.enter();

    let admissions = match request.transactional_id {
        // Boxed so that transaction verification does not enlarge every connection's future.
        Some(id) if id_denied.is_none() => {
            Box::pin(verify_transaction(core, &permit, id, version, &request)).await
        }
        _ => Admissions::default(),
    };
    let TimeEstimate { now, later_max_ms } = core.shard.clock().present(core.runtime.now());
    let (acks, in_transaction) = (request.acks, request.transactional_id.is_some());
    let context =
        ProduceContext { core, now, later_max_ms, version, acks, is_expired, in_transaction, admissions };
    core.clocks.record(Stage::ProduceParse, out.arrived(), now.mono);

    let slot = (acks != 0).then(|| out.reserve());
    let mut writer = out.buffers().writer();
    let frame = writer.begin_frame();
    ResponseHeader { correlation_id: header.correlation_id }.encode(ApiKey::Produce, version, &mut writer);
    let mut results = ResponseWriter::new(version, request.topic_data.len(), &mut writer);

    let catalog = core.catalog();
    let mut outcomes = ProduceOutcomes::new(Acks::from_request(acks, request.timeout_ms, now.mono));
    for data in &request.topic_data {
        let entry = find_topic(&catalog, version, &data);
        let name = entry.map_or(data.name, |entry| &entry.topic.name);
        // An unknown topic ID has no name to authorize, and its error cannot reveal one.
        let denied = match entry.is_none() && version >= 13 {
            true => None,
            false => id_denied.or(permit.topic(Operation::Write, name).err()),
        };
        let topic = context.check_topic(&data, entry.map(|entry| &**entry), denied);
        outcomes.append_topic(&context, session, out, &topic, &data, &mut results).await;
    }

    session.throttle.charge_and_throttle(core, Quota::Produce, bytes as f64);
    let throttle_time_ms = session.throttle.throttle_time_ms(core);
    let hints = std::mem::take(&mut outcomes.hints);
    let node_endpoints = hints.into_endpoints(core.node.view(session.listener), catalog.image());
    results.finish(&wire::produce::ResponseEnd { throttle_time_ms, node_endpoints });
    writer.end_frame(frame);

    if slot.is_none() || outcomes.has_sequences {
        session.affinity.pin();
    }
    outcomes.respond(&context, out, slot, writer, outstanding)
}

impl<'a> ProduceOutcomes<'a> {
    fn new(acks: Acks) -> Self {
        ProduceOutcomes {
            local: ProduceAppends::new(acks),
            remote: RemoteAppends::default(),
            rejected: 0,
            has_sequences: false,
            hints: LeaderHints::default(),
        }
    }

    /// Handles the batches for one topic, and encodes their results.
    async fn append_topic<R: Runtime>(
        &mut self,
        context: &ProduceContext<'_, R>,
        session: &ConnectionState<R>,
        out: &Outbox<RecordBytes<R>>,
        topic: &ProduceTopic<'_>,
        data: &TopicData<'a>,
        results: &mut ResponseWriter<'_>,
    ) {
        let topic_hash = FxBuildHasher.hash_one((data.name, data.topic_id));
        results.topic(data.name, data.topic_id, data.partition_data.len());

        let mut upcoming = data.partition_data.iter();
        for (position, partition) in data.partition_data.iter().enumerate() {
            if position.is_multiple_of(PREFETCH_PARTITIONS)
                && let Some((entry, _)) = topic.known
            {
                context.core.shard.table().prefetch_appends(upcoming.by_ref().map(|next| {
                    let key = PartitionKey { topic: entry.topic.id, index: next.index };
                    (key, next.records.as_bytes().unwrap_or_default())
                }));
            }

            let (index, batch) = (partition.index, partition.records.as_bytes().unwrap_or_default());
            let route = FxBuildHasher.hash_one((topic_hash, index));
            let sequence = BatchSequence::of(route, batch);
            self.has_sequences |= sequence.is_some();

            let predecessor = out.predecessor_of(route, sequence);
            let result = match context.append(topic, index, batch, predecessor).await {
                BatchOutcome::Local { key, appended, append_time } => {
                    self.local.add(key, &appended, results.position(), sequence);
                    accepted(index, &appended, append_time)
                }
                BatchOutcome::Remote { batch, append_time } => {
                    let forwarded = sequence.map(|sequence| out.track_forwarded(sequence));
                    self.remote
                        .add(batch, RemotePart { position: results.position(), append_time, forwarded });
                    PartitionResponse { index, ..PartitionResponse::default() }
                }
                BatchOutcome::Rejected { code, error } => {
                    self.rejected += 1;
                    if code == ErrorCode::CorruptMessage {
                        out.sequence_gaps.note_corrupt(route);
                    }
                    let code = out.reject_batch(sequence, code, Rejected::OnArrival);
                    let mut result = error_response(index, code, error.as_ref());
                    if let Some((entry, _)) = topic.known.filter(|_| context.version >= VERSION_WITH_HINTS) {
                        self.hints.add(context.core.node.view(session.listener), &entry.topic, &mut result);
                    }
                    result
                }
            };
            results.partition(&result);
        }
    }

    /// Forwards the batches for other cores, and arranges for the response to be sent once all batches can be
    /// acknowledged. A request with `acks=0` has no `slot`.
    fn respond<R: Runtime>(
        self,
        context: &ProduceContext<'_, R>,
        out: &Rc<Outbox<RecordBytes<R>>>,
        slot: Option<ResponseSlot>,
        writer: Writer,
        permit: Option<ProducePermit>,
    ) -> Result<(), RequestError> {
        let ProduceOutcomes { local, remote, rejected, .. } = self;
        let (core, now) = (context.core, context.core.monotonic());
        core.counters.produce_errors.add(rejected);
        core.clocks.record(Stage::ProduceAppend, context.now.mono, now);

        if !remote.is_empty() {
            remote.send(core, out, slot, context.version, writer, &local, rejected > 0, permit);
            return Ok(());
        }

        let Some(slot) = slot else {
            out.buffers().recycle_writer(writer);
            if let Some(permit) = permit.filter(|_| !local.is_empty()) {
                core.replicas.acknowledge(&local, now, ProduceCompletion::NoReply(permit));
            }
            return if rejected == 0 { Ok(()) } else { Err(RequestError::AcksZeroFailed) };
        };

        let reply = Reply::new(writer).timed(timed(out.arrived(), now));
        if local.is_empty() {
            out.complete(slot, reply);
        } else {
            core.replicas.acknowledge(
                &local,
                now,
                ProduceCompletion::Reply(out.clone(), slot, reply, permit),
            );
        }
        Ok(())
    }
}

/// Asks the coordinator of transactional ID `id` whether the request's partitions belong to its transaction.
async fn verify_transaction<R: Runtime>(
    core: &Core<R>,
    permit: &Permit,
    id: &str,
    version: i16,
    request: &Request<'_>,
) -> Admissions {
    let may_write = |topic: &str| permit.topic(Operation::Write, topic).is_ok();
    core.transactions.admit_transactional_batches(&core.catalog(), id, version, request, may_write).await
}

fn accepted(index: i32, appended: &Appended, append_time: i64) -> PartitionResponse<'static> {
    PartitionResponse {
        index,
        base_offset: appended.base_offset.0,
        log_append_time_ms: log_append_time(appended, append_time),
        log_start_offset: appended.log_start.0,
        ..PartitionResponse::default()
    }
}

fn error_response(index: i32, code: ErrorCode, error: Option<&BatchError>) -> PartitionResponse<'static> {
    let record_errors = error.map(BatchError::records).unwrap_or_default();
    let message = |position: usize| match error {
        Some(BatchError::Keyless { .. }) => {
            Some(Cow::Borrowed("Compacted topic cannot accept message without key"))
        }
        Some(BatchError::Timestamps { records }) => {
            let timestamp = records.get(position)?.timestamp;
            Some(Cow::Owned(format!("timestamp {timestamp} is outside the range allowed for the topic")))
        }
        _ => None,
    };
    PartitionResponse {
        index,
        error_code: code,
        base_offset: -1,
        record_errors: record_errors
            .into_iter()
            .enumerate()
            .map(|(position, batch_index)| BatchIndexAndErrorMessage {
                batch_index,
                batch_index_error_message: message(position),
            })
            .collect(),
        error_message: match code {
            ErrorCode::PolicyViolation => {
                Some(Cow::Borrowed("too many transactions are open in the partition"))
            }
            ErrorCode::InvalidConfig => Some(Cow::Borrowed(
                "the topic is durable, but the broker's log directory cannot keep a flush; see disk.allow_volatile",
            )),
            _ => error.map(|e| Cow::Owned(e.to_string())),
        },
        ..PartitionResponse::default()
    }
}
