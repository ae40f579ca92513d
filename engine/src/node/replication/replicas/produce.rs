//! Appends produced batches on the leader, and passes their requests to the purgatory.

use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::record::BatchHeader;
use base::{CoreId, Instant, LeaderEpoch, Now, PartitionKey};
use storage::shard::{AppendError, Appended, PREFETCH_PARTITIONS};

use super::state::ReplicaManager;
use crate::node::client::purgatory::produce::{AckError, AckErrors, ProduceAppends, ProduceCompletion};
use crate::node::context::mailbox::message::{
    BatchChecks, CrossCoreAppend, CrossCoreAppends, CrossCoreResult,
};

/// How often a move checks for blocked appends. Polling keeps a signal off the append path.
const BLOCKED_POLL: Duration = Duration::from_millis(1);

impl<R: Runtime> ReplicaManager<R> {
    /// Appends a producer's batch. The first batch of a transaction in a partition requires a verification.
    ///
    /// # Errors
    /// As [`Shard::append`](storage::shard::Shard::append).
    pub(in crate::node) fn append_produced(
        &self,
        now: Now,
        key: PartitionKey,
        batch: &[u8],
        BatchChecks { verification, follows_forwarded_batch, is_leader_ack }: BatchChecks,
    ) -> Result<Appended, AppendError> {
        if self.followers_lack_space(key, now.mono) {
            return Err(self.shard.appender().reject_for_lack_of_space(key, batch));
        }

        // After a step-down, the shard would first wait for memory, which only the slow disk frees. A drain holds requests
        // on their connections' cores, so it rejects only the batches that were already past that point.
        let is_replaced =
            self.context.node.successors.has_any() && self.has_stepped_down(key, LeaderEpoch(i32::MAX));
        if is_replaced || is_leader_ack && self.is_draining(key) {
            BatchHeader::peek(batch)
                .inspect(|header| self.shard.appender().record_rejected_batch(key, header));
            return Err(AppendError::NotLeader);
        }

        // The partition would know the producer if it had appended the previous batch.
        let marked = BatchHeader::peek(batch).filter(|_| follows_forwarded_batch);
        if let Some(header) = marked.filter(|header| self.shard.appender().accepts_any_sequence(key, header))
        {
            self.shard.appender().record_rejected_batch(key, header);
            return Err(AppendError::NotLeader);
        }

        let header = BatchHeader::peek(batch).filter(|header| header.attributes().is_transactional());
        let opening = header.filter(|header| self.shard.appender().verification(key, header).is_some());
        let appended = match (opening, verification) {
            (None, _) => self.shard.append(now, key, batch),
            (Some(_), Some(verification)) => {
                self.shard.appender().append_verified(now, key, batch, verification)
            }
            // The batch needed no verification when the request was first checked. Since then, the partition has moved
            // or changed its leader, an earlier batch was appended, or the transaction has ended. Only the coordinator
            // knows whether the batch is valid, and it is asked when the producer retries.
            (Some(header), None) => {
                self.shard.appender().record_rejected_batch(key, header);
                Err(AppendError::NotLeader)
            }
        };

        let mut appended = appended.map_err(|error| self.client_append_error(key, error))?;
        if is_leader_ack {
            self.record_leader_ack(key, &appended, batch.len());
        }
        if let Some(remote) = self.context.catalog().image().remote_partition(key) {
            appended.log_start = remote.log_start(appended.log_start);
        }
        let is_duplicate = appended.original_timestamp.is_some();
        if !is_duplicate {
            let records = appended.end.0.abs_diff(appended.base_offset.0);
            self.context.counters.produce_records.add(records);
            self.context.traffic.add_produced(key.topic, records, batch.len() as u64);
        }
        Ok(appended)
    }

    /// Completes a produce request once its appends satisfy its `acks` setting.
    pub(in crate::node) fn acknowledge(
        &self,
        appends: &ProduceAppends,
        appended_at: Instant,
        completion: ProduceCompletion<R>,
    ) {
        if self.purgatory.complete_or_delay(appends, appended_at, completion) {
            self.fail_if_under_min_isr(appends);
        }
    }

    /// Fails the request's partitions whose ISR is below `min.insync.replicas`. If the ISR shrank after the append
    /// but before the request entered the purgatory, the purgatory would otherwise never learn of it.
    fn fail_if_under_min_isr(&self, appends: &ProduceAppends) {
        if self.has_followers() {
            let keys = appends.appended().iter().map(|appended| appended.key);
            keys.filter(|key| self.is_under_min_isr(*key))
                .for_each(|key| self.purgatory.fail_delayed_produces(key, AckError::NotEnoughReplicas));
        }
    }

    /// Appends the batches of a request from another core. Under backpressure a batch is queued, and so are all later
    /// batches from that core, to keep their order.
    pub(in crate::node) fn handle_cross_core_appends(&self, from: CoreId, appends: CrossCoreAppends) {
        let Some(first) = appends.first() else { return };
        self.context.mailbox.expect_results(from, first.op, appends.len());

        let (blocked, now) = (&self.blocked_appends[usize::from(from.0)], self.context.now());
        let mut appends = appends.into_iter();
        for position in 0..appends.len() {
            if position.is_multiple_of(PREFETCH_PARTITIONS) {
                let upcoming = appends.as_slice().iter().map(|append| (append.key, &append.batch[..]));
                self.shard.table().prefetch_appends(upcoming);
            }
            let Some(append) = appends.next() else { break };

            let is_blocked = !blocked.queue.borrow().is_empty();
            if is_blocked || self.append_from_core(now, from, &append).is_err() {
                blocked.queue.borrow_mut().push_back(append);
                blocked.added.notify();
            }
        }
    }

    /// Waits until the batches that have reached this core for a partition are appended and on all in-sync followers, or
    /// until its leader epoch ends.
    pub(in crate::node) async fn until_appends_replicated(&self, key: PartitionKey) {
        while self
            .blocked_appends
            .iter()
            .any(|from| from.queue.borrow().iter().any(|append| append.key == key))
        {
            self.context.runtime.sleep(BLOCKED_POLL).await;
        }

        if self.leads_followers(key) {
            let _ = self.shard.replica_log().until_log_committed(key).await;
        }
    }

    /// Returns the core that now hosts this broker's replica of a partition, or `None` if no other core hosts it.
    pub(in crate::node) fn new_owner(&self, key: PartitionKey) -> Option<CoreId> {
        let (catalog, node) = (self.context.catalog(), &self.context.node);
        let state = catalog.image().partition(key).filter(|state| node.has_replica(state))?;
        Some(node.core_of(state)).filter(|owner| *owner != self.context.id)
    }

    /// Fails only under backpressure. Any other error is returned to core `from`.
    fn append_from_core(&self, now: Now, from: CoreId, append: &CrossCoreAppend) -> Result<(), AppendError> {
        let CrossCoreAppend { op, part, acks, key, checks, .. } = *append;
        let mut bytes = append.batch.len();
        let appended = match self.append_produced(now, key, &append.batch, checks) {
            Ok(appended) => appended,
            Err(AppendError::Backpressure) => return Err(AppendError::Backpressure),
            Err(error) => {
                let result = CrossCoreResult { op, part, result: Err(error), errors: AckErrors::new() };
                self.context.mailbox.return_result(from, result, bytes);
                return Ok(());
            }
        };

        if self.shard.buffer().must_wait_for_rolls(key) {
            self.report_roll_hold(from, key);
        }

        // The credit does not wait for replication. Followers may be down for hours, and appends to this core's other
        // partitions must not wait for them.
        if acks.awaits_followers() && self.leads_followers(key) {
            self.context.mailbox.return_credit(from, std::mem::take(&mut bytes));
        }

        // Each batch waits separately, so that the sending core learns at once when one loses its leader. That core
        // keeps the response position and the sequence numbers, so they are unused here.
        let mut appends = ProduceAppends::new(acks);
        appends.add(key, &appended, 0, None);
        let completion = ProduceCompletion::CrossCore { to: from, op, part, bytes, appended };
        self.acknowledge(&appends, now.mono, completion);
        Ok(())
    }

    /// Retries, in order, the appends from another core that were blocked because the journal was full.
    pub(in crate::node) async fn retry_blocked_appends(self: Rc<Self>, from: CoreId) {
        let blocked = &self.blocked_appends[usize::from(from.0)];
        loop {
            let wait = blocked.added.wait();
            let Some(append) = blocked.queue.borrow_mut().pop_front() else {
                wait.await;
                continue;
            };
            // A blocked append returns to the front of the queue, so that no later append overtakes it.
            if self.append_from_core(self.context.now(), from, &append).is_err() {
                blocked.queue.borrow_mut().push_front(append);
                self.context.counters.produce_waits.add(1);
                self.shard.wait_for_capacity().await;
            }
        }
    }
}
