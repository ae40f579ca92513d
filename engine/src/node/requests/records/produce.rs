//! Produce (0): validates batches on the connection's core, appends each on the core that owns its partition, and
//! responds once they are durable.

use std::borrow::Cow;
use std::rc::Rc;

use base::io::Runtime;
use base::record::{BatchError, BatchHeader};
use base::{CoreId, Now, PartitionKey, TimeEstimate, TopicId, Verification};
use bytes::Bytes;
use metadata::Operation;
use metadata::security::Quota;
use storage::shard::{AppendError, Appended};
use uuid::Uuid;
use wire::produce::{
    BatchIndexAndErrorMessage, PartitionData, PartitionResponse, Request, ResponseWriter, TopicData,
};
use wire::{ApiKey, ErrorCode, Message, Reader, RequestHeader, ResponseHeader};

use super::produce_check::{ValidatedBatch, validate_inline, validate_offloaded};
use super::produce_hints::{LeaderHints, VERSION_WITH_HINTS};
use super::produce_remote::{RemoteAppends, RemotePart, log_append_time, timed};
use crate::node::admission::demand::ProduceDemand;
use crate::node::admission::permit::ProducePermit;
use crate::node::admission::state::HoldAbandoned;
use crate::node::catalog::{Catalog, TopicEntry};
use crate::node::connection::outbox::Outbox;
use crate::node::connection::piece::RecordBytes;
use crate::node::connection::reply::Reply;
use crate::node::core::Core;
use crate::node::errors;
use crate::node::mailbox::message::{CoreMessage, core_task};
use crate::node::measure::stages::Stage;
use crate::node::purgatory::produce::{Acks, ProduceAppends, ProduceCompletion};
use crate::node::replicas::sequence_gaps::BatchSequence;
use crate::node::requests::common::call::{ConnectionState, RequestError};
use crate::node::requests::common::permit::Permit;
use crate::node::transactions::admission::Admissions;

/// The bytes charged to the cross-core in-flight budget for notifying another core of a rejected batch. This covers
/// the batch header, the closure and the queue entry.
const REJECTION_MESSAGE_BYTES: usize = 256;

/// State shared by all partitions of one Produce request.
struct ProduceContext<'a, R: Runtime> {
    core: &'a Rc<Core<R>>,
    now: Now,
    /// How far the broker's clock (`now`) may be behind the true time, in milliseconds. The limit on future record
    /// timestamps is relaxed by this amount.
    later_max_ms: u64,
    version: i16,
    acks: i16,
    /// The request was abandoned while it was held back, so none of its batches is appended.
    is_expired: bool,
    /// Whether the producer has a transactional ID.
    in_transaction: bool,
    /// The transaction coordinator's verification result for each partition.
    admissions: Admissions,
}

/// The result for one batch: appended locally, to be forwarded to another core, or rejected.
enum BatchOutcome {
    Local {
        key: PartitionKey,
        appended: Appended,
        append_time: i64,
    },
    Remote {
        core: CoreId,
        key: PartitionKey,
        batch: Bytes,
        verification: Option<Verification>,
        append_time: i64,
    },
    Rejected {
        code: ErrorCode,
        error: Option<BatchError>,
    },
}

impl BatchOutcome {
    fn rejected(code: ErrorCode) -> BatchOutcome {
        BatchOutcome::Rejected { code, error: None }
    }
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
            let may_write = |topic: &str| permit.topic(Operation::Write, topic).is_ok();
            Box::pin(core.transactions.admit_transactional_batches(
                &core.catalog(),
                id,
                version,
                &request,
                may_write,
            ))
            .await
        }
        _ => Admissions::default(),
    };
    let TimeEstimate { now, later_max_ms } = core.shard.clock().present(core.runtime.now());
    let in_transaction = request.transactional_id.is_some();
    let context = ProduceContext {
        core,
        now,
        later_max_ms,
        version,
        acks: request.acks,
        is_expired,
        in_transaction,
        admissions,
    };
    let arrived = out.arrived();
    core.clocks.record(Stage::ProduceParse, arrived, context.now.mono);
    let slot = (request.acks != 0).then(|| out.reserve());
    if slot.is_none() {
        session.affinity.pin();
    }
    let catalog = core.catalog();

    let mut writer = out.buffers().writer();
    let frame = writer.begin_frame();
    ResponseHeader { correlation_id: header.correlation_id }.encode(ApiKey::Produce, version, &mut writer);
    let mut results = ResponseWriter::new(version, request.topic_data.len(), &mut writer);
    let mut local_appends =
        ProduceAppends::new(Acks::from_request(request.acks, request.timeout_ms, context.now.mono));
    let mut rejected = 0;
    let mut remote = RemoteAppends::default();
    let mut hints = LeaderHints::default();
    for topic in &request.topic_data {
        let entry = find_topic(&catalog, version, &topic);
        results.topic(topic.name, topic.topic_id, topic.partition_data.len());
        let name = entry.map_or(topic.name, |entry| &entry.topic.name);
        // Skip authorization for an unknown topic ID. There is no topic name to check, and the error cannot reveal
        // one.
        let topic_denied = match entry.is_none() && version >= 13 {
            true => None,
            false => id_denied.or(permit.topic(Operation::Write, name).err()),
        };
        for partition in &topic.partition_data {
            let route = (session.peer, topic.name, topic.topic_id, partition.index);
            let sequence = partition.records.as_bytes().and_then(|batch| BatchSequence::of(route, batch));
            let gap_error = core.replicas.sequence_gaps.on_arrival(sequence);

            let outcome = match topic_denied {
                Some(code) => BatchOutcome::rejected(code),
                None => context.append(entry, topic.name, topic.topic_id, &partition, gap_error).await,
            };
            let result = match outcome {
                BatchOutcome::Local { key, appended, append_time } => {
                    local_appends.add(key, &appended, results.position(), sequence);
                    accepted(partition.index, &appended, append_time)
                }
                BatchOutcome::Remote { core: owner, key, batch, verification, append_time } => {
                    let part = RemotePart { position: results.position(), append_time, sequence };
                    remote.add(core, owner, (key, batch, verification), part).await;
                    PartitionResponse { index: partition.index, ..PartitionResponse::default() }
                }
                BatchOutcome::Rejected { code, error } => {
                    rejected += 1;
                    let code = core.replicas.sequence_gaps.reject(sequence, code);
                    let mut result = error_response(partition.index, code, error.as_ref());
                    if let Some(entry) = entry.filter(|_| version >= VERSION_WITH_HINTS) {
                        hints.add(core.node.view(session.listener), &entry.topic, &mut result);
                    }
                    result
                }
            };
            results.partition(&result);
        }
    }
    session.throttle.charge_and_throttle(core, Quota::Produce, bytes as f64);
    let throttle_time_ms = session.throttle.throttle_time_ms(core);
    let node_endpoints = hints.into_endpoints(core.node.view(session.listener), catalog.image());
    results.finish(&wire::produce::ResponseEnd { throttle_time_ms, node_endpoints });
    writer.end_frame(frame);
    core.counters.produce_errors.add(rejected);
    let appended = core.monotonic();
    core.clocks.record(Stage::ProduceAppend, context.now.mono, appended);

    if !remote.is_empty() {
        remote.send(core, out, slot, version, writer, &local_appends, rejected > 0, outstanding);
        return Ok(());
    }
    let Some(slot) = slot else {
        out.buffers().recycle_writer(writer);
        if let Some(permit) = outstanding.filter(|_| !local_appends.is_empty()) {
            core.replicas.acknowledge(&local_appends, appended, ProduceCompletion::NoReply(permit));
        }
        return if rejected == 0 { Ok(()) } else { Err(RequestError::AcksZeroFailed) };
    };
    let reply = Reply::new(writer).timed(timed(arrived, appended));
    if local_appends.is_empty() {
        out.complete(slot, reply);
    } else {
        core.replicas.acknowledge(
            &local_appends,
            appended,
            ProduceCompletion::Reply(out.clone(), slot, reply, outstanding),
        );
    }
    Ok(())
}

fn find_topic<'a>(catalog: &'a Catalog, version: i16, topic: &TopicData<'_>) -> Option<&'a Rc<TopicEntry>> {
    if version >= 13 { catalog.topic_by_id(TopicId(topic.topic_id)) } else { catalog.topic(topic.name) }
}

/// A standalone broker has no ISR or quorum to protect, so its requests wait only for memory.
fn demand_of<R: Runtime>(core: &Core<R>, version: i16, request: &Request<'_>) -> ProduceDemand {
    let (catalog, mut demand) = (core.catalog(), ProduceDemand::default());
    if !core.node.has_peers(catalog.image()) {
        return demand;
    }

    for topic in &request.topic_data {
        let Some(entry) = find_topic(&catalog, version, &topic) else { continue };
        for data in &topic.partition_data {
            if let Some(partition) =
                usize::try_from(data.index).ok().and_then(|i| entry.topic.partitions.get(i))
            {
                let bytes = data.records.as_bytes().map_or(0, <[u8]>::len);
                demand.add(&core.node, entry, partition, request.acks, bytes);
            }
        }
    }
    demand
}

/// Waits until the request's path has capacity for it, and none of its partitions is moving to another core.
async fn admit<R: Runtime>(
    core: &Core<R>,
    version: i16,
    request: &Request<'_>,
    out: &Outbox<RecordBytes<R>>,
    session: &mut ConnectionState<R>,
) -> Result<Option<ProducePermit>, HoldAbandoned> {
    let is_written = |key| writes_to(core, request, key);
    let mut has_waited = false;
    loop {
        let demand = demand_of(core, version, request);
        let admitted = core
            .admission
            .admit(&demand, &mut session.produced, request.timeout_ms, || out.is_closed())
            .await;
        // A producer with `acks=0` would not retry a rejected request.
        let admitted = if request.acks == 0 { admitted.or(Ok(None)) } else { admitted };
        if !core.mover.holds(is_written) {
            return admitted;
        }

        // Leave the admitted capacity to other partitions during the move, but only once, so that moves cannot starve
        // the request. An abandoned request waits too, so that its rejection is recorded on the partition's new core.
        let kept = (has_waited || admitted.is_err()).then_some(admitted);
        has_waited = true;
        out.flush();
        Box::pin(core.mover.until_released(is_written)).await;
        if let Some(admitted) = kept {
            return admitted;
        }
    }
}

fn writes_to<R: Runtime>(core: &Core<R>, request: &Request<'_>, key: PartitionKey) -> bool {
    let catalog = core.catalog();
    let name = catalog.topic_by_id(key.topic).map(|entry| entry.topic.name.as_str());
    request.topic_data.iter().any(|topic| {
        (topic.topic_id == key.topic.0 || Some(topic.name) == name)
            && topic.partition_data.iter().any(|partition| partition.index == key.index)
    })
}

impl<R: Runtime> ProduceContext<'_, R> {
    /// `gap_error` is the error of the producer's previous batch, if that batch has not been retried yet.
    async fn append(
        &self,
        entry: Option<&Rc<TopicEntry>>,
        name: &str,
        id: Uuid,
        data: &PartitionData<'_>,
        gap_error: Option<ErrorCode>,
    ) -> BatchOutcome {
        if !matches!(self.acks, -1..=1) {
            return BatchOutcome::rejected(ErrorCode::InvalidRequiredAcks);
        }
        let unknown =
            if self.version >= 13 { ErrorCode::UnknownTopicId } else { ErrorCode::UnknownTopicOrPartition };
        let batch = data.records.as_bytes().unwrap_or_default();
        let requested = (name, id, data.index);
        // The metadata may be stale, so this broker may lead the partition when the producer's next batch arrives.
        let reject_without_replica = |code: ErrorCode| {
            self.core.shard.appender().record_early_rejection(self.now.mono, requested, batch);
            BatchOutcome::rejected(code)
        };
        let Some(entry) = entry else { return reject_without_replica(unknown) };
        debug_assert!(
            self.version < 13 || entry.topic.id.0 == id,
            "catalog returned a topic with a different ID"
        );
        if entry.internal {
            // Clients must not produce to internal topics, because the coordinators rebuild their state from those
            // logs.
            return BatchOutcome::rejected(ErrorCode::InvalidTopicException);
        }
        let partition = usize::try_from(data.index).ok().and_then(|i| entry.topic.partitions.get(i));
        let Some(partition) = partition else {
            return reject_without_replica(ErrorCode::UnknownTopicOrPartition);
        };
        let key = PartitionKey { topic: entry.topic.id, index: data.index };
        let owner = self.core.node.core_of(partition);
        let is_leader = partition.leader == Some(self.core.node.id);
        if !is_leader && !self.core.node.has_replica(partition) {
            return reject_without_replica(ErrorCode::NotLeaderOrFollower);
        }
        if let Some(header) = self.core.shard.appender().take_early_rejection(self.now.mono, requested, batch)
        {
            Box::pin(self.record_rejected_header(owner, key, header)).await;
        }
        if !is_leader || self.acks == -1 && !entry.has_enough_in_sync(partition) {
            // Boxed because this path is rare.
            Box::pin(self.record_rejection(owner, key, batch)).await;
            let code = if is_leader { ErrorCode::NotEnoughReplicas } else { ErrorCode::NotLeaderOrFollower };
            return BatchOutcome::rejected(code);
        }
        if let Some(code) = self.is_expired.then_some(ErrorCode::RequestTimedOut).or(gap_error) {
            Box::pin(self.record_rejection(owner, key, batch)).await;
            return BatchOutcome::rejected(code);
        }
        let settings = &entry.settings;
        let mut limits = settings.limits(self.version, self.now.wall);
        limits.in_transaction = self.in_transaction;
        limits.timestamp_after_max_ms = limits.timestamp_after_max_ms.saturating_add(self.later_max_ms);
        let (checked, now) = match validate_inline(&self.core.inspector, settings, &limits, batch) {
            Ok(checked) => (checked, self.now),
            // Boxed so that this rare path does not enlarge every connection's future.
            Err(offload) => {
                let checked =
                    Box::pin(validate_offloaded(self.core, settings, &limits, batch, offload)).await;
                (checked, self.core.now())
            }
        };
        let ValidatedBatch { batch, append_time } = match checked {
            Ok(checked) => checked,
            Err(error) => {
                return BatchOutcome::Rejected { code: errors::from_batch_error(&error), error: Some(error) };
            }
        };
        let verification = match self.admissions.get(key, &batch) {
            Some(Ok(verification)) => *verification,
            Some(Err(code)) => {
                Box::pin(self.record_rejection(owner, key, &batch)).await;
                return BatchOutcome::rejected(*code);
            }
            None => None,
        };
        self.core.counters.produce_batches.add(1);
        self.core.counters.produce_bytes.add(batch.len() as u64);
        if owner != self.core.id {
            let batch = match batch {
                Cow::Borrowed(batch) => {
                    self.core.counters.record_bytes_copied.add(batch.len() as u64);
                    Bytes::copy_from_slice(batch)
                }
                Cow::Owned(batch) => Bytes::from(batch),
            };
            return BatchOutcome::Remote { core: owner, key, batch, verification, append_time };
        }
        match self.append_local(now, key, &batch, verification).await {
            Ok(appended) => BatchOutcome::Local { key, appended, append_time },
            Err(error) => {
                if let Some(owner) = self.core.replicas.new_owner(key) {
                    Box::pin(self.record_rejection(owner, key, &batch)).await;
                }
                BatchOutcome::rejected(errors::from_append_error(&error))
            }
        }
    }

    /// Notifies the partition's core that an idempotent batch was rejected, before the producer's later batches
    /// arrive there. This keeps those batches from being appended ahead of the retry.
    async fn record_rejection(&self, owner: CoreId, key: PartitionKey, batch: &[u8]) {
        if let Some(&header) = BatchHeader::peek(batch).filter(|header| header.producer_id() >= 0) {
            self.record_rejected_header(owner, key, header).await;
        }
    }

    async fn record_rejected_header(&self, owner: CoreId, key: PartitionKey, header: BatchHeader) {
        if owner == self.core.id {
            return self.core.shard.appender().record_rejected_batch(key, &header);
        }
        let from = self.core.id;
        let task = move |core: &Rc<Core<R>>| {
            core.shard.appender().record_rejected_batch(key, &header);
            core.context.mailbox.send(from, CoreMessage::Credit(REJECTION_MESSAGE_BYTES));
        };
        self.core.context.mailbox.until_space(owner).await;
        self.core.context.mailbox.send_counted(owner, REJECTION_MESSAGE_BYTES, core_task(task));
    }

    /// Appends a batch on this core. Under backpressure the connection waits here, which preserves request order.
    async fn append_local(
        &self,
        now: Now,
        key: PartitionKey,
        batch: &[u8],
        verification: Option<Verification>,
    ) -> Result<Appended, AppendError> {
        loop {
            match self.core.replicas.append_produced(now, key, batch, verification) {
                Err(AppendError::Backpressure) => {
                    self.core.counters.produce_waits.add(1);
                    self.core.shard.wait_for_capacity().await;
                }
                other => return other,
            }
        }
    }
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
            _ => error.map(|e| Cow::Owned(e.to_string())),
        },
        ..PartitionResponse::default()
    }
}
