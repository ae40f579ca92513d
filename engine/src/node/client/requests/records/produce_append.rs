//! Decides the outcome of each batch of a Produce request, and appends those whose partition is on this core.

use std::rc::Rc;

use base::io::Runtime;
use base::record::{BatchError, BatchHeader, Limits};
use base::{CoreId, Now, PartitionKey};
use storage::shard::{AppendError, Appended};
use wire::ErrorCode;
use wire::produce::TopicData;

use super::produce_check::{ValidatedBatch, validate_inline, validate_offloaded};
use super::produce_remote::RemoteBatch;
use crate::node::client::connection::sequence_gaps::Predecessor;
use crate::node::client::errors;
use crate::node::context::catalog::TopicEntry;
use crate::node::context::mailbox::message::{BatchChecks, CoreMessage, core_task};
use crate::node::context::partition_route::PartitionRoute;
use crate::node::coordination::transactions::admission::Admissions;
use crate::node::core::Core;

/// The bytes charged to the cross-core in-flight budget for notifying another core of a rejected batch. This covers
/// the batch header, the closure and the queue entry.
const REJECTION_MESSAGE_BYTES: usize = 256;

/// State shared by all partitions of one Produce request.
pub(super) struct ProduceContext<'a, R: Runtime> {
    pub(super) core: &'a Rc<Core<R>>,
    pub(super) now: Now,
    /// How far the broker's clock (`now`) may be behind the true time, in milliseconds. The limit on future record
    /// timestamps is relaxed by this amount.
    pub(super) later_max_ms: u64,
    pub(super) version: i16,
    pub(super) acks: i16,
    /// The request was abandoned while it was held back, so none of its batches is appended.
    pub(super) is_expired: bool,
    /// Whether the producer has a transactional ID.
    pub(super) in_transaction: bool,
    /// The transaction coordinator's verification result for each partition.
    pub(super) admissions: Admissions,
}

/// State shared by the batches for one topic.
pub(super) struct ProduceTopic<'a> {
    /// The topic and the limits for its batches, or `None` if the topic is unknown.
    pub(super) known: Option<(&'a TopicEntry, Limits)>,
    /// A permanent error for all batches.
    error: Option<ErrorCode>,
}

/// The result for one batch: appended locally, to be forwarded to another core, or rejected.
pub(super) enum BatchOutcome<'a> {
    Local { key: PartitionKey, appended: Appended, append_time: i64 },
    Remote { batch: RemoteBatch<'a>, append_time: i64 },
    Rejected { code: ErrorCode, error: Option<BatchError> },
}

impl BatchOutcome<'_> {
    fn rejected(code: ErrorCode) -> Self {
        BatchOutcome::Rejected { code, error: None }
    }
}

impl<R: Runtime> ProduceContext<'_, R> {
    /// Runs the checks that apply to a whole topic. `denied` is its authorization error.
    pub(super) fn check_topic<'t>(
        &self,
        data: &'t TopicData<'_>,
        entry: Option<&'t TopicEntry>,
        denied: Option<ErrorCode>,
    ) -> ProduceTopic<'t> {
        debug_assert!(
            self.version < 13 || entry.is_none_or(|entry| entry.topic.id.0 == data.topic_id),
            "catalog returned a topic with a different ID"
        );

        let invalid_acks = (!matches!(self.acks, -1..=1)).then_some(ErrorCode::InvalidRequiredAcks);
        // Clients must not produce to internal topics, because the coordinators rebuild their state from those logs.
        let internal = entry.is_some_and(|entry| entry.internal).then_some(ErrorCode::InvalidTopicException);
        // The topic may have become durable through another broker, or before this broker's directory became volatile.
        let unflushable = entry
            .is_some_and(|entry| !self.core.node.settings.can_honor_durability(&entry.settings))
            .then_some(ErrorCode::InvalidConfig);

        let known = entry.map(|entry| {
            let mut limits = entry.settings.limits(self.version, self.now.wall);
            limits.in_transaction = self.in_transaction;
            limits.timestamp_after_max_ms = limits.timestamp_after_max_ms.saturating_add(self.later_max_ms);
            (entry, limits)
        });
        ProduceTopic { known, error: denied.or(invalid_acks).or(internal).or(unflushable) }
    }

    /// The futures of rare paths are boxed, so that they do not enlarge every connection's future.
    pub(super) async fn append<'b>(
        &self,
        topic: &ProduceTopic<'_>,
        index: i32,
        batch: &'b [u8],
        predecessor: Predecessor,
    ) -> BatchOutcome<'b> {
        if let Some(code) = topic.error {
            return BatchOutcome::rejected(code);
        }

        let (entry, limits, route) = match self.find_replica(topic, index) {
            Ok(found) => found,
            Err(code) => return BatchOutcome::rejected(code),
        };
        let (key, owner) = (PartitionKey { topic: entry.topic.id, index }, route.core);

        if let Some(code) = self.retriable_error(key, route).or(predecessor.error()) {
            Box::pin(self.record_rejection(owner, key, batch)).await;
            return BatchOutcome::rejected(code);
        }

        let (validated, now) = match validate_inline(&self.core.inspector, &entry.settings, limits, batch) {
            Ok(validated) => (validated, self.now),
            Err(offload) => {
                let validated =
                    Box::pin(validate_offloaded(self.core, &entry.settings, limits, batch, offload)).await;
                (validated, self.core.now())
            }
        };
        match validated {
            Ok(validated) => self.append_validated(now, owner, key, validated, predecessor).await,
            Err(error) => {
                BatchOutcome::Rejected { code: errors::from_batch_error(&error), error: Some(error) }
            }
        }
    }

    /// Looks up a partition, and fails unless this broker has a replica of it.
    fn find_replica<'t>(
        &self,
        topic: &'t ProduceTopic<'_>,
        index: i32,
    ) -> Result<(&'t TopicEntry, &'t Limits, &'t PartitionRoute), ErrorCode> {
        let unknown =
            if self.version >= 13 { ErrorCode::UnknownTopicId } else { ErrorCode::UnknownTopicOrPartition };
        let (entry, limits) = topic.known.as_ref().ok_or(unknown)?;
        let route = entry.route(&self.core.node, index).ok_or(ErrorCode::UnknownTopicOrPartition)?;

        if route.leader != Some(self.core.node.id) && !route.has_replica {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        Ok((*entry, limits, route))
    }

    /// Returns why this broker's replica cannot accept a batch of this request.
    fn retriable_error(&self, key: PartitionKey, route: &PartitionRoute) -> Option<ErrorCode> {
        let node = &self.core.node;
        let is_replaced =
            route.leader != Some(node.id) || node.successors.after(key, route.leader_epoch).is_some();
        let is_cut_off = self.acks == -1 && route.needs_followers && node.is_isolated();

        if is_replaced || is_cut_off || node.is_out_of_service(route.core) {
            Some(ErrorCode::NotLeaderOrFollower)
        } else if self.acks == -1 && !route.has_min_isr {
            Some(ErrorCode::NotEnoughReplicas)
        } else {
            self.is_expired.then_some(ErrorCode::RequestTimedOut)
        }
    }

    /// Checks the batch's transaction. Then appends the batch, or waits until it may be forwarded to core `owner`.
    async fn append_validated<'b>(
        &self,
        now: Now,
        owner: CoreId,
        key: PartitionKey,
        ValidatedBatch { batch, append_time }: ValidatedBatch<'b>,
        predecessor: Predecessor,
    ) -> BatchOutcome<'b> {
        let verification = match self.admissions.get(key, &batch) {
            Some(Ok(verification)) => *verification,
            Some(Err(code)) => {
                Box::pin(self.record_rejection(owner, key, &batch)).await;
                return BatchOutcome::rejected(*code);
            }
            None => None,
        };
        let checks = BatchChecks {
            verification,
            follows_forwarded_batch: predecessor == Predecessor::Forwarded,
            is_leader_ack: self.acks == 1,
        };
        self.core.counters.produce_batches.add(1);
        self.core.counters.produce_bytes.add(batch.len() as u64);

        if self.core.replicas.is_held_for_rolls(owner, key) {
            self.core.counters.produce_waits.add(1);
            Box::pin(self.core.replicas.until_rolled(owner, key)).await;
        }

        if owner != self.core.id {
            self.core.context.mailbox.until_space(owner).await;
            return BatchOutcome::Remote { batch: RemoteBatch { owner, key, batch, checks }, append_time };
        }

        match self.append_local(now, key, &batch, checks).await {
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
        let Some(&header) = BatchHeader::peek(batch).filter(|header| header.producer_id() >= 0) else {
            return;
        };
        if owner == self.core.id {
            return self.core.shard.appender().record_rejected_batch(key, &header);
        }

        // The mailbox of a hung core may stay full. The connection remembers the rejection too.
        if self.core.node.heartbeats.is_hung(owner) {
            return;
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
        checks: BatchChecks,
    ) -> Result<Appended, AppendError> {
        loop {
            match self.core.replicas.append_produced(now, key, batch, checks) {
                Err(AppendError::Backpressure) => {
                    self.core.counters.produce_waits.add(1);
                    self.core.shard.wait_for_capacity().await;
                }
                other => return other,
            }
        }
    }
}
