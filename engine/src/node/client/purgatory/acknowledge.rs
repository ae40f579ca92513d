//! Acknowledges produce requests after each journal commit or high watermark change.

use std::collections::BTreeSet;
use std::rc::Rc;

use base::io::Runtime;
use base::{Instant, Offset, PartitionKey};
use smallvec::SmallVec;
use storage::journal::Lane;
use storage::shard::{AppendError, FRAMES_KEPT, FrameTimes, Ticket};

use super::produce::{
    AckError, AckErrors, AckedFrame, Acks, ProduceAppends, ProduceCompletion, UnackedProduce,
};
use super::state::Purgatory;
use crate::node::client::connection::outbox::Outbox;
use crate::node::client::connection::piece::RecordBytes;
use crate::node::client::connection::reply::Reply;
use crate::node::context::mailbox::message::CrossCoreResult;
use crate::node::context::measure::counters::CloseReason;
use crate::node::context::measure::stages::Stage;

/// The number of produce requests completed between checks of the executor's time budget.
const BURST: usize = 64;

impl<R: Runtime> Purgatory<R> {
    /// Runs `completion` once the appends meet the request's `acks` setting, which may be immediately. `appended_at` is
    /// used for latency metrics.
    ///
    /// Returns whether the request now waits for a high watermark.
    pub(in crate::node) fn complete_or_delay(
        &self,
        appends: &ProduceAppends,
        appended_at: Instant,
        completion: ProduceCompletion<R>,
    ) -> bool {
        let mut waiting =
            UnackedProduce { ticket: appends.ticket(), appended_at, partitions: SmallVec::new(), completion };

        let ready = match appends.acks() {
            Acks::All { deadline: until } => {
                let now = |key| self.shard.replica_log().commit_position(key);
                let delayed =
                    self.watchers.borrow_mut().delay_produce(appends.appended(), until, waiting, now);
                if delayed.is_none() {
                    return true;
                }
                delayed
            }
            Acks::None | Acks::Leader => {
                waiting.partitions.extend(appends.appended().iter().map(|appended| appended.key));
                let ready = self.queue.borrow_mut().push(waiting.ticket, waiting, self.shard.durable());
                ready.map(|waiting| (waiting, AckErrors::new()))
            }
        };

        match ready.map(|(waiting, errors)| (waiting.completion, errors)) {
            None => {}
            // Only queue the response. The caller writes it to the socket together with the connection's other
            // responses.
            Some((ProduceCompletion::Reply(outbox, slot, mut reply, _), errors)) => {
                self.write_ack_errors(&mut reply, &errors);
                outbox.complete(slot, reply);
            }
            Some((other, errors)) => self.complete_pending_produce(other, &errors),
        }
        false
    }

    /// The number of produce requests that wait for a journal commit or for replication.
    #[must_use]
    pub fn waiting_for_commit(&self) -> usize {
        self.queue.borrow().len() + self.watchers.borrow().produce_count()
    }

    /// The high watermark of a partition, or `None` if the partition is not available on this core.
    pub(super) fn high_watermark(&self, key: PartitionKey) -> Option<Offset> {
        self.shard.bounds(key).ok().map(|bounds| bounds.high_watermark)
    }

    /// Notifies the delayed requests of the partitions that have changed in the shard, and calls `on_change` for each
    /// of those partitions.
    pub(in crate::node) fn apply_partition_changes(self: &Rc<Self>, mut on_change: impl FnMut(PartitionKey)) {
        let mut watchers = self.watchers.borrow_mut();
        self.shard.table().take_changes(|key, high_watermark| {
            watchers.partition_changed(key, high_watermark);
            on_change(key);
        });
        watchers.sort_completed();
        let failed = if self.shard.is_offline() { watchers.fail_all() } else { Vec::new() };
        drop(watchers);
        failed.into_iter().for_each(|waiting| self.fail_produce_offline(waiting.completion));
        self.wake_fetches();
    }

    /// Fails this partition with `error` in every produce request that waits for its high watermark.
    pub(in crate::node) fn fail_delayed_produces(&self, key: PartitionKey, error: AckError) {
        if self.watchers.borrow_mut().fail_partition(key, error) {
            self.shard.journal().durable_signal().notify();
        }
    }

    /// Fails the requests that wait only for the local journal and have appended to one of `partitions`.
    pub(in crate::node) fn fail_unreplicated_produces(&self, partitions: &BTreeSet<PartitionKey>) {
        let is_affected =
            |waiting: &UnackedProduce<R>| waiting.partitions.iter().any(|key| partitions.contains(key));
        let failed = self.queue.borrow_mut().remove_matching(is_affected);

        for waiting in failed {
            self.fail_produce_offline(waiting.completion);
        }
    }

    /// Times out the delayed produce requests whose `timeout_ms` has elapsed.
    pub(in crate::node) fn expire_produces(&self) {
        if self.watchers.borrow_mut().expire(self.context.monotonic()) {
            self.shard.journal().durable_signal().notify();
        }
    }

    /// Completes up to [`BURST`] produce requests that are ready. Returns whether more may be ready.
    pub(in crate::node) fn complete_ready_produces(&self) -> bool {
        let durable = self.shard.durable();
        for _ in 0..BURST {
            let next = self.queue.borrow_mut().pop(durable);
            if next.is_none() && self.shard.is_offline() {
                let waiting = self.queue.borrow_mut().pop(Ticket::MAX);
                if let Some(UnackedProduce { completion, .. }) = waiting {
                    self.fail_produce_offline(completion);
                    continue;
                }
            }
            let next = next.map(|waiting| (waiting, AckErrors::new()));
            let next = next.or_else(|| self.watchers.borrow_mut().next_completed());
            let Some((UnackedProduce { ticket, appended_at, mut completion, .. }, errors)) = next else {
                self.record_frame_latency(None);
                return false;
            };
            if let Some(times) = self.count_frame_ack(ticket) {
                self.context.clocks.record(Stage::ProduceCommit, appended_at, times.sealed);
                if let ProduceCompletion::Reply(_, _, reply, _) = &mut completion {
                    reply.ready_at(times.durable);
                }
            }
            self.complete_pending_produce(completion, &errors);
        }
        true
    }

    /// Counts one acknowledged request for the latency metrics of the journal frame that `ticket` identifies. Returns
    /// that frame's timestamps.
    fn count_frame_ack(&self, ticket: Ticket) -> Option<FrameTimes> {
        let mut frame = self.frame.get().filter(|frame| frame.ticket == ticket);
        if frame.is_none() {
            let times = self.shard.journal().frame_times(ticket)?;
            frame = Some(AckedFrame { ticket, times, acks: 0 });
            self.record_frame_latency(frame);
        }
        let AckedFrame { times, acks, .. } = frame?;
        self.frame.set(Some(AckedFrame { ticket, times, acks: acks + 1 }));
        Some(times)
    }

    /// Records the current frame's write and flush latency once for each acknowledged request, then switches to `next`.
    fn record_frame_latency(&self, next: Option<AckedFrame>) {
        if let Some(AckedFrame { times, acks, .. }) = self.frame.replace(next) {
            self.context.clocks.record_many(Stage::ProduceJournal, times.written.since(times.sealed), acks);
            self.context.clocks.record_many(Stage::ProduceFlush, times.durable.since(times.written), acks);
            self.context.clocks.record_acks(acks);
        }
    }

    /// Records the sizes of the journal frames flushed since the last call.
    pub(in crate::node) fn record_flushed_frames(&self) {
        let durable = self.shard.durable();
        let counted = self.last_counted_ticket.replace(durable);
        for lane in Lane::ALL {
            let last = durable.sequence(lane);
            let first = counted.sequence(lane).max(last.saturating_sub(FRAMES_KEPT as u64)) + 1;
            let frames =
                (first..=last).filter_map(|frame| self.shard.journal().frame_times(Ticket::new(lane, frame)));
            frames
                .filter(|times| times.flushed)
                .for_each(|times| self.context.clocks.record_flush(times.bytes));
        }
    }

    fn complete_pending_produce(&self, completion: ProduceCompletion<R>, errors: &AckErrors) {
        match completion {
            ProduceCompletion::Reply(outbox, slot, mut reply, permit) => {
                if let Some(permit) = permit.filter(|_| errors.is_empty()) {
                    permit.drained(self.context.monotonic());
                }
                self.write_ack_errors(&mut reply, errors);
                outbox.complete(slot, reply);
                self.defer_outbox_flush(outbox);
            }
            ProduceCompletion::NoReply(permit) => permit.drained(self.context.monotonic()),
            ProduceCompletion::Part(_, sink, part, appended) => sink.appended(part, Ok(appended), errors),
            ProduceCompletion::CrossCore { to, op, part, bytes, appended } => {
                let (result, errors) = (Ok(appended), errors.clone());
                self.context.mailbox.return_result(to, CrossCoreResult { op, part, result, errors }, bytes);
            }
        }
    }

    /// Overwrites the error codes of the failed partitions in the encoded response.
    fn write_ack_errors(&self, reply: &mut Reply<RecordBytes<R>>, errors: &AckErrors) {
        for (position, error) in errors {
            reply.overwrite(*position as usize + size_of::<i32>(), &error.code().code().to_be_bytes());
            self.context.counters.produce_errors.add(1);
        }
    }

    fn fail_produce_offline(&self, completion: ProduceCompletion<R>) {
        match completion {
            // The client retries and then learns that the partition is offline.
            ProduceCompletion::Reply(outbox, ..) => outbox.close(CloseReason::Offline),
            ProduceCompletion::NoReply(_) => {}
            ProduceCompletion::Part(_, sink, part, _) => {
                sink.appended(part, Err(AppendError::Offline), &AckErrors::new())
            }
            ProduceCompletion::CrossCore { to, op, part, bytes, .. } => {
                let (result, errors) = (Err(AppendError::Offline), AckErrors::new());
                self.context.mailbox.return_result(to, CrossCoreResult { op, part, result, errors }, bytes);
            }
        }
    }

    /// Schedules the connection's responses to be written to its socket once the current group of produce requests
    /// has been completed.
    fn defer_outbox_flush(&self, outbox: Rc<Outbox<RecordBytes<R>>>) {
        let mut outboxes = self.outboxes_to_flush.borrow_mut();
        // Consecutive requests usually come from the same connection.
        if !outboxes.last().is_some_and(|last| Rc::ptr_eq(last, &outbox)) {
            outboxes.push(outbox);
        }
    }

    pub(in crate::node) fn flush_deferred_outboxes(&self) {
        while let Some(outbox) = {
            let mut outboxes = self.outboxes_to_flush.borrow_mut();
            outboxes.pop()
        } {
            outbox.flush();
        }
    }
}
