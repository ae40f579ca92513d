//! Builds dead letters on the core of their source partition, and appends them at the dead-letter topic's leader.

use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use base::io::{Runtime, Slice};
use base::record::{Stamp, TimestampType, restamp, stamp_append_time};
use base::{Offset, PartitionKey, ProducerEpoch, ProducerId};
use bytes::Bytes;
use coordinator::group::partition_of;
use coordinator::share::{
    DeadLetterBatch, DeadLetterBatchError, DeadLetterContext, DeadLetterProducer, DeadLetterRange,
    dead_letters_after,
};
use storage::log::producers::ProducerError;
use storage::shard::{AppendError, FetchError, Isolation, Shard};
use tiering::ConsumerId;
use wire::ErrorCode;

use super::stall::{DeadLetterError, DeadLetterStall};
use super::topic::find_or_create;
use crate::node::client::errors;
use crate::node::context::core_context::CoreContext;
use crate::node::context::mailbox::message::BatchChecks;
use crate::node::context::peers::queues::{PeerCore, PeerRpc};
use crate::node::context::peers::rpc_message::RpcMessage;
use crate::node::context::sync::local_lock::LocalLock;
use crate::node::control::quorum::client::QuorumClient;
use crate::node::replication::repair::state::ReplicaRepair;
use crate::node::replication::replicas::state::ReplicaManager;
use crate::node::tiering::remote_reads::state::RemoteReads;

/// The timeout for appending dead letters, which is a producer's default request timeout.
const APPEND_TIMEOUT: Duration = Duration::from_secs(30);

/// How much of the source partition one attempt reads.
const READ_BYTES: usize = 256 << 10;

/// How long one attempt waits for original records that are only in the bucket.
const REMOTE_READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The most writes in flight per core, each of which holds one batch in memory.
const WRITES_MAX: usize = 8;

/// What a share partition must do after an attempt to write dead letters.
pub(in crate::node) enum DeadLetterOutcome {
    /// Finish these records, whose dead letters were written or are no longer wanted.
    Archive(Vec<Range<Offset>>),
    /// Store a new round with this producer, then try again.
    BeginRound(DeadLetterProducer),
    /// Try again after a delay.
    Wait(DeadLetterStall),
}

/// Writes dead letters for the share partitions of one core.
pub(in crate::node) struct DeadLetterWriter<R: Runtime> {
    context: Rc<CoreContext<R>>,
    shard: Shard<R::Disk>,
    peers: Rc<PeerRpc<R>>,
    metadata: Rc<QuorumClient<R>>,
    replicas: Rc<ReplicaManager<R>>,
    repair: Rc<ReplicaRepair<R>>,
    remote_reads: Rc<RemoteReads<R>>,
    /// Locks that limit the number of concurrent writes. Each dead-letter topic always uses the same lock, so that a
    /// stalled topic cannot block all of them.
    writing: [LocalLock; WRITES_MAX],
    /// A lock that allows only one write at a time to hold original records in memory, because a batch can be very
    /// large once decompressed.
    copying: LocalLock,
}

impl<R: Runtime> DeadLetterWriter<R> {
    pub(in crate::node) fn new(
        context: &Rc<CoreContext<R>>,
        shard: &Shard<R::Disk>,
        peers: &Rc<PeerRpc<R>>,
        metadata: &Rc<QuorumClient<R>>,
        replicas: &Rc<ReplicaManager<R>>,
        repair: &Rc<ReplicaRepair<R>>,
        remote_reads: &Rc<RemoteReads<R>>,
    ) -> Rc<Self> {
        context.register(DeadLetterWriter {
            context: context.clone(),
            shard: shard.clone(),
            peers: peers.clone(),
            metadata: metadata.clone(),
            replicas: replicas.clone(),
            repair: repair.clone(),
            remote_reads: remote_reads.clone(),
            writing: Default::default(),
            copying: LocalLock::default(),
        })
    }

    /// Writes one batch of dead letters for a partition on this core. If they belong to a round, `position` holds its
    /// producer and their first sequence number. A new round follows that of `last_producer`.
    pub(in crate::node) async fn write(
        self: &Rc<Self>,
        group: &str,
        source: PartitionKey,
        pending: &[DeadLetterRange],
        position: Option<(DeadLetterProducer, i32)>,
        last_producer: Option<DeadLetterProducer>,
    ) -> DeadLetterOutcome {
        let Some(first) = pending.first() else { return DeadLetterOutcome::Archive(Vec::new()) };
        let metadata = self.context.catalog().image().position();
        let config = self.context.catalog().share_config(group);
        let Some(topic) = config.dead_letter_topic else { return self.discard(group, source, pending) };

        // Wait for the bucket before taking the locks, which the dead letters of other partitions need too.
        if config.dead_letter_copies {
            Box::pin(self.remote_reads.prefetch(source, first.offsets.start, REMOTE_READ_TIMEOUT)).await;
        }

        let _writing = self.writing[partition_of(&topic, WRITES_MAX as i32) as usize].lock().await;
        let written =
            Box::pin(self.write_batch(group, source, pending, position, last_producer, &topic)).await;
        written.unwrap_or_else(|error| DeadLetterOutcome::Wait(DeadLetterStall { topic, error, metadata }))
    }

    /// Finishes the waiting records of a group whose dead-letter topic was unset.
    fn discard(&self, group: &str, source: PartitionKey, pending: &[DeadLetterRange]) -> DeadLetterOutcome {
        let offsets: Vec<_> = pending.iter().map(|range| range.offsets.clone()).collect();
        let records = record_count(&offsets);
        self.context.counters.share_dead_letters_dropped.add(records);

        if let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic()) {
            tracing::warn!(
                group,
                topic = self.context.topic_name(source),
                partition = source.index,
                records,
                suppressed,
                "discarded waiting dead letters, because the group's errors.deadletterqueue.topic.name was unset"
            );
        }
        DeadLetterOutcome::Archive(offsets)
    }

    /// Logs why a share partition's dead letters are waiting, subject to the rate limit.
    pub(in crate::node) fn log_stall(&self, group: &str, source: PartitionKey, stall: &DeadLetterStall) {
        let limiter = &self.context.log_limiter;
        let now = self.context.monotonic();
        let topic = || self.context.topic_name(source);
        let partition = source.index;
        let dead_letter_topic = stall.topic.as_str();

        match &stall.error {
            DeadLetterError::Retriable(reason) => {
                let Some(suppressed) = limiter.admit(now) else { return };
                tracing::warn!(
                    group,
                    topic = topic(),
                    partition,
                    dead_letter_topic,
                    suppressed,
                    "failed to write dead letters; retrying: {reason}"
                );
            }
            DeadLetterError::Misconfigured(reason) => {
                let Some(suppressed) = limiter.admit(now) else { return };
                tracing::error!(
                    group,
                    topic = topic(),
                    partition,
                    dead_letter_topic,
                    suppressed,
                    "dead letters are waiting for their topic, and will block the queue: {reason}"
                );
            }
        }
    }

    async fn write_batch(
        self: &Rc<Self>,
        group: &str,
        source: PartitionKey,
        pending: &[DeadLetterRange],
        position: Option<(DeadLetterProducer, i32)>,
        last_producer: Option<DeadLetterProducer>,
        dead_letter_topic: &str,
    ) -> Result<DeadLetterOutcome, DeadLetterError> {
        let entry = find_or_create(&self.context, &self.metadata, dead_letter_topic).await?;
        let index = position.map_or(source.index, |(producer, _)| producer.partition)
            % entry.topic.partitions.len() as i32;
        let Some((producer, sequence)) = position else {
            return self.next_round(last_producer, index).await;
        };

        let retriable = |code: ErrorCode| DeadLetterError::Retriable(code.name().to_owned());
        let context = DeadLetterContext {
            group: group.to_owned(),
            topic: self.context.topic_name(source).ok_or_else(|| retriable(ErrorCode::UnknownTopicId))?,
            partition: source.index,
            now: self.context.now().wall,
            message_bytes_max: entry.settings.max_message_bytes as usize,
            segment_bytes: entry.settings.segment_bytes as usize,
        };
        let batch = if self.context.catalog().share_config(group).dead_letter_copies {
            let built = self.build_with_copies(context, source, pending.to_vec()).await;
            built.map_err(|error| {
                DeadLetterError::Retriable(format!("the original record is unavailable: {error}"))
            })?
        } else {
            DeadLetterBatch::build(&context, pending, &[])
        };
        let mut batch = batch.map_err(|error| DeadLetterError::Misconfigured(error.to_string()))?;

        let producer = Some((producer.id, producer.epoch, sequence));
        restamp(&mut batch.bytes, &Stamp { base_timestamp: self.context.now().wall.0, producer });
        if entry.settings.timestamp_type == TimestampType::LogAppendTime {
            stamp_append_time(&mut batch.bytes, self.context.now().wall);
        }
        match self.append(PartitionKey { topic: entry.topic.id, index }, batch.bytes.into()).await {
            ErrorCode::None => {
                self.context.counters.share_dead_letters.add(record_count(&batch.offsets));
                Ok(DeadLetterOutcome::Archive(batch.offsets))
            }
            // The round cannot continue, because the topic or the share state was replaced or has lost records. A
            // former leader also gets here, but cannot store a new round.
            ErrorCode::OutOfOrderSequenceNumber | ErrorCode::InvalidProducerEpoch => {
                self.next_round(last_producer, index).await
            }
            code => Err(retriable(code)),
        }
    }

    /// Chooses an unused producer ID and epoch for a round.
    async fn next_round(
        &self,
        last: Option<DeadLetterProducer>,
        partition: i32,
    ) -> Result<DeadLetterOutcome, DeadLetterError> {
        let (id, epoch) = match last.filter(|last| last.epoch.0 < i16::MAX) {
            Some(last) => (last.id, last.epoch.0 + 1),
            None => {
                let id = self.metadata.allocate_producer_id().await;
                (ProducerId(id.map_err(|error| DeadLetterError::Retriable(error.to_string()))?), 0)
            }
        };
        Ok(DeadLetterOutcome::BeginRound(DeadLetterProducer { id, epoch: ProducerEpoch(epoch), partition }))
    }

    /// Reads the batches for which the local log has returned `error`, if the bucket has them.
    fn read_from_bucket(
        &self,
        at: (PartitionKey, Offset),
        error: FetchError,
    ) -> Result<Slice<Bytes>, FetchError> {
        let isolation = Isolation::ReadUncommitted;
        let span = self.remote_reads.span_after(&error, at, isolation).ok_or(error)?;
        let read =
            self.remote_reads.try_read(ConsumerId::default(), at, span, isolation, (READ_BYTES, true))?;
        read.and_then(|mut fetched| fetched.slices.pop()).ok_or(FetchError::RemoteTimeout)
    }

    async fn build_with_copies(
        &self,
        context: DeadLetterContext,
        source: PartitionKey,
        mut pending: Vec<DeadLetterRange>,
    ) -> Result<Result<DeadLetterBatch, DeadLetterBatchError>, FetchError> {
        let _copying = self.copying.lock().await;
        let (first, mut originals) = (pending[0].offsets.start, Vec::new());
        match self.shard.read(source, first, READ_BYTES, true).await {
            Ok(fetched) if fetched.next <= first => return Err(FetchError::HighWatermarkUnknown),
            // Compaction has removed these offsets.
            Ok(fetched) if fetched.bytes == 0 => keep_below(&mut pending, fetched.next),
            Ok(fetched) => fetched.slices.iter().for_each(|slice| originals.extend_from_slice(slice)),
            Err(error) => match self.read_from_bucket((source, first), error) {
                Ok(batches) => originals.extend_from_slice(&batches),
                Err(FetchError::OutOfRange(both_tiers)) if first < both_tiers.log_start => {
                    keep_below(&mut pending, both_tiers.log_start)
                }
                Err(FetchError::Quarantined(range))
                    if first < range.end && !self.repair.expects_repair(source, &range) =>
                {
                    keep_below(&mut pending, range.end)
                }
                Err(error) => return Err(error),
            },
        }
        let batch = self
            .context
            .runtime
            .run_offloaded(move || DeadLetterBatch::build(&context, &pending, &originals))
            .await;
        if batch.as_ref().is_ok_and(|batch| batch.without_copy > 0)
            && let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic())
        {
            tracing::warn!(
                topic = self.context.topic_name(source),
                partition = source.index,
                suppressed,
                "writing dead letters with headers only, because the original records were deleted or are corrupt"
            );
        }
        Ok(batch)
    }

    async fn append(self: &Rc<Self>, key: PartitionKey, batch: Bytes) -> ErrorCode {
        let leader = self.context.catalog().image().partition(key).and_then(|state| state.leader);
        let Some(leader) = leader.filter(|leader| *leader != self.context.node.id) else {
            return self.append_on_this_broker(key, batch).await;
        };
        let build = move |request_id| RpcMessage::AppendDeadLetters { request_id, key, batch };
        match self.peers.query(leader, APPEND_TIMEOUT, build).await {
            Some(RpcMessage::AppendDeadLettersResponse { code, .. }) => code,
            _ => ErrorCode::NetworkException,
        }
    }

    /// Appends the dead letters that another broker has forwarded.
    pub(in crate::node) async fn handle_append(
        self: Rc<Self>,
        from: PeerCore,
        request_id: u64,
        key: PartitionKey,
        batch: Bytes,
    ) {
        let code = self.append_on_this_broker(key, batch).await;
        let response = RpcMessage::AppendDeadLettersResponse { request_id, code };
        self.peers.respond(from, APPEND_TIMEOUT, response.encode()).await;
    }

    async fn append_on_this_broker(self: &Rc<Self>, key: PartitionKey, batch: Bytes) -> ErrorCode {
        let node = &self.context.node;
        let core = self
            .context
            .catalog()
            .image()
            .partition(key)
            .filter(|state| node.leads(state))
            .map(|state| node.core_of(state));
        let Some(core) = core else { return ErrorCode::NotLeaderOrFollower };
        let append = move |writer: Rc<Self>| async move {
            let committed =
                writer.context.runtime.run_with_timeout(APPEND_TIMEOUT, writer.commit(key, batch)).await;
            committed.unwrap_or(ErrorCode::RequestTimedOut)
        };
        self.context.call(self, core, append).await
    }

    /// Appends a batch with the guarantees of `acks=all`, except for the dead letters that the log already has.
    async fn commit(&self, key: PartitionKey, mut batch: Bytes) -> ErrorCode {
        let appended = loop {
            if self.replicas.is_under_min_isr(key) {
                return ErrorCode::NotEnoughReplicas;
            }
            match self.replicas.append_produced(self.context.now(), key, &batch, BatchChecks::default()) {
                Ok(appended) => break appended,
                Err(AppendError::Backpressure) => self.shard.wait_for_capacity().await,
                Err(AppendError::Producer(ProducerError::Old { .. })) => return ErrorCode::None,
                Err(AppendError::Producer(ProducerError::OutOfOrder { last, got, .. })) if got <= last => {
                    let Some(rest) = dead_letters_after(&batch, last) else {
                        let is_committed = self.shard.replica_log().until_log_committed(key).await;
                        return if is_committed { ErrorCode::None } else { ErrorCode::NotLeaderOrFollower };
                    };
                    batch = rest.into();
                }
                Err(error) => return errors::from_append_error(&error),
            }
        };
        if self.shard.until_durable(appended.ticket).await.is_err() {
            return ErrorCode::KafkaStorageError;
        }
        let is_committed =
            self.shard.replica_log().until_committed(key, appended.leader_epoch, appended.end).await;
        if is_committed { ErrorCode::None } else { ErrorCode::NotLeaderOrFollower }
    }
}

/// Limits the pending ranges to the offsets below `end`, whose original records cannot be read. Later offsets are
/// left for another attempt, so that their dead letters still include the original records.
fn keep_below(pending: &mut [DeadLetterRange], end: Offset) {
    pending.iter_mut().for_each(|range| range.offsets.end = range.offsets.end.min(end));
}

fn record_count(ranges: &[Range<Offset>]) -> u64 {
    ranges.iter().map(|range| range.end.0.abs_diff(range.start.0)).sum()
}
