//! Acknowledges produce requests after each journal commit or high watermark change.

use std::rc::Rc;

use smallvec::SmallVec;

use super::produce::{Acks, Lack, Lacks, Released, Taken, Then, Waiting};
use crate::base::{Instant, Offset, PartitionKey};
use crate::io::Runtime;
use crate::node::connection::outbox::Outbox;
use crate::node::connection::piece::Piece;
use crate::node::connection::reply::Reply;
use crate::node::core::Core;
use crate::node::mailbox::mail::Mail;
use crate::node::measure::counters::Reason;
use crate::node::measure::stages::Stage;
use crate::shard::{AppendError, FRAMES_KEPT, FrameTimes, Ticket};

/// The number of produce requests completed between checks of the executor's time budget.
const BURST: usize = 64;

impl<R: Runtime> Core<R> {
    /// Runs `completion` once the appends meet the request's `acks` setting, which may be immediately. `appended_at` is
    /// used for latency metrics.
    pub(crate) fn acknowledge(&self, appends: &Taken, appended_at: Instant, completion: Then<R>) {
        let waiting = Waiting { ticket: appends.ticket(), since: appended_at, then: completion };
        let ready = match appends.acks() {
            Acks::All { until } => {
                let now = |key| self.shard.commit_position(key);
                let delayed =
                    self.purgatory.borrow_mut().delay_produce(appends.appended(), until, waiting, now);
                if delayed.is_none() {
                    self.miss_replicas(appends);
                }
                delayed
            }
            Acks::Leader => {
                let mut queue = self.acks.line.borrow_mut();
                if queue.is_empty() && self.shard.durable() >= waiting.ticket {
                    Some((waiting, Lacks::new()))
                } else {
                    queue.push_back(waiting);
                    None
                }
            }
        };
        match ready.map(|(waiting, errors)| (waiting.then, errors)) {
            None => {}
            // The caller flushes the connection, together with its other responses.
            Some((Then::Reply(outbox, slot, mut reply), errors)) => {
                self.put_lacks(&mut reply, &errors);
                outbox.complete(slot, reply);
            }
            Some((other, errors)) => self.done(other, &errors),
        }
    }

    /// The number of produce requests that wait for a journal commit or for replication.
    #[must_use]
    pub fn waiting_for_commit(&self) -> usize {
        self.acks.line.borrow().len() + self.purgatory.borrow().produces()
    }

    /// The high watermark of a partition, or `None` if the partition is not available on this core.
    pub(super) fn high_watermark(&self, key: PartitionKey) -> Option<Offset> {
        self.shard.bounds(key).ok().map(|bounds| bounds.high_watermark)
    }

    /// Sends the produce and replication responses that each commit releases. Runs until its task is cancelled.
    pub async fn run_acks(self: Rc<Self>) {
        loop {
            let wait = self.shard.durable_signal().wait();
            loop {
                let work = self.begin_work();
                self.answer_leaders();
                self.count_frames();
                self.follow_watermarks();
                let more = self.settle();
                self.flush_touched();
                self.fair(work).await;
                if !more {
                    break;
                }
            }
            wait.await;
        }
    }

    /// Passes the shard's partition changes on to delayed produces, delayed fetches and replication.
    fn follow_watermarks(self: &Rc<Self>) {
        let (mut purgatory, mut grown) = (self.purgatory.borrow_mut(), SmallVec::<[_; 4]>::new());
        let has_followers = self.replicas.leads();
        self.shard.take_changes(|key, high_watermark| {
            purgatory.changed(key, high_watermark);
            if has_followers {
                grown.push(key);
            }
        });
        purgatory.sort_completed();
        let failed = if self.shard.is_offline() { purgatory.give_up() } else { Vec::new() };
        drop(purgatory);
        failed.into_iter().for_each(|waiting| self.fail(waiting.then));
        self.wake_fetches();
        grown.into_iter().for_each(|key| self.spread(key));
    }

    /// Fails this partition with `error` in every produce request that waits for its high watermark.
    pub(in crate::node) fn give_up_on(&self, key: PartitionKey, error: Lack) {
        if self.purgatory.borrow_mut().give_up_on(key, error) {
            self.shard.durable_signal().notify();
        }
    }

    /// Fails the partitions that are below `min.insync.replicas`. The ISR may have shrunk after the append but before
    /// the request entered the purgatory, and that event is not repeated.
    fn miss_replicas(&self, appends: &Taken) {
        if self.replicas.leads() {
            let keys = appends.appended().iter().map(|appended| appended.key);
            keys.filter(|key| self.replicas.has_too_few(*key))
                .for_each(|key| self.give_up_on(key, Lack::Replicas));
        }
    }

    /// Times out the delayed produce requests whose `timeout_ms` has elapsed.
    pub(in crate::node) fn expire_produces(&self) {
        if self.purgatory.borrow_mut().expire(self.monotonic()) {
            self.shard.durable_signal().notify();
        }
    }

    /// Completes up to [`BURST`] produce requests that are ready. Returns whether more may be ready.
    fn settle(&self) -> bool {
        let durable = self.shard.durable();
        for _ in 0..BURST {
            let mut queue = self.acks.line.borrow_mut();
            let waits = queue.front().map(|front| front.ticket > durable);
            if waits == Some(true) && self.shard.is_offline() {
                let Waiting { then: completion, .. } = queue.pop_front().expect("the queue is not empty");
                drop(queue);
                self.fail(completion);
                continue;
            }
            let next = if waits == Some(false) { queue.pop_front() } else { None };
            drop(queue);
            let next = next.map(|waiting| (waiting, Lacks::new()));
            let next = next.or_else(|| self.purgatory.borrow_mut().next_completed());
            let Some((Waiting { ticket, since: appended_at, then: mut completion }, errors)) = next else {
                self.time_frame(None);
                return false;
            };
            if let Some(times) = self.released(ticket) {
                self.clocks.took(Stage::ProduceCommit, appended_at, times.sealed);
                if let Then::Reply(_, _, reply) = &mut completion {
                    reply.ready_at(times.durable);
                }
            }
            self.done(completion, &errors);
        }
        true
    }

    /// Counts one acknowledgement against the journal frame of `ticket`, and returns the frame's timestamps.
    fn released(&self, ticket: Ticket) -> Option<FrameTimes> {
        let mut frame = self.acks.frame.get().filter(|frame| frame.times.ticket == ticket.0);
        if frame.is_none() {
            let times = self.shard.frame_times(ticket)?;
            frame = Some(Released { times, acks: 0 });
            self.time_frame(frame);
        }
        let Released { times, acks } = frame?;
        self.acks.frame.set(Some(Released { times, acks: acks + 1 }));
        Some(times)
    }

    /// Records the current frame's write and flush latency once for each acknowledged request, then switches to `next`.
    fn time_frame(&self, next: Option<Released>) {
        if let Some(Released { times, acks }) = self.acks.frame.replace(next) {
            self.clocks.took_each(Stage::ProduceJournal, times.written.since(times.sealed), acks);
            self.clocks.took_each(Stage::ProduceFlush, times.durable.since(times.written), acks);
            self.clocks.released(acks);
        }
    }

    /// Records the sizes of the journal frames flushed since the last call.
    fn count_frames(&self) {
        let durable = self.shard.durable().0;
        let last = self.acks.counted.replace(durable).max(durable.saturating_sub(FRAMES_KEPT as u64));
        for ticket in last + 1..=durable {
            if let Some(times) = self.shard.frame_times(Ticket(ticket)).filter(|times| times.flushed) {
                self.clocks.flushed(times.bytes);
            }
        }
    }

    fn done(&self, completion: Then<R>, errors: &Lacks) {
        match completion {
            Then::Reply(outbox, slot, mut reply) => {
                self.put_lacks(&mut reply, errors);
                outbox.complete(slot, reply);
                self.touch(outbox);
            }
            Then::Part(sink, part, appended) => sink.appended(part, Ok(appended), errors),
            Then::Mail { to, op, part, bytes, appended } => {
                let (result, errors) = (Ok(appended), errors.clone());
                self.mailbox.send(to, Mail::Appended { op, part, bytes, result, lacks: errors });
            }
        }
    }

    /// Overwrites the error codes of the failed partitions in the encoded response.
    fn put_lacks(&self, reply: &mut Reply<Piece<R>>, errors: &Lacks) {
        for (position, error) in errors {
            reply.put(*position as usize + size_of::<i32>(), &error.code().code().to_be_bytes());
            self.counters.produce_errors.add(1);
        }
    }

    fn fail(&self, completion: Then<R>) {
        match completion {
            // The client tries again and learns that the partition is offline.
            Then::Reply(outbox, ..) => outbox.close(Reason::Offline),
            Then::Part(sink, part, _) => sink.appended(part, Err(AppendError::Offline), &Lacks::new()),
            Then::Mail { to, op, part, bytes, .. } => {
                let (result, errors) = (Err(AppendError::Offline), Lacks::new());
                self.mailbox.send(to, Mail::Appended { op, part, bytes, result, lacks: errors });
            }
        }
    }

    /// Remembers to flush a connection once the burst is over.
    fn touch(&self, outbox: Rc<Outbox<Piece<R>>>) {
        let mut outboxes = self.acks.touched.borrow_mut();
        // Consecutive requests usually come from the same connection.
        if !outboxes.last().is_some_and(|last| Rc::ptr_eq(last, &outbox)) {
            outboxes.push(outbox);
        }
    }

    fn flush_touched(&self) {
        while let Some(outbox) = {
            let mut outboxes = self.acks.touched.borrow_mut();
            outboxes.pop()
        } {
            outbox.flush();
        }
    }
}
