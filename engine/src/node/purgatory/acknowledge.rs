//! Answers produce requests after each group commit.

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

/// Replies completed between two looks at the executor's budget.
const BURST: usize = 64;

impl<R: Runtime> Core<R> {
    /// Does `then` once what was appended at `since` may be acknowledged: now, if it may already.
    pub(crate) fn acknowledge(&self, taken: &Taken, since: Instant, then: Then<R>) {
        let waiting = Waiting { ticket: taken.ticket(), since, then };
        let at_once = match taken.acks() {
            Acks::All { until } => {
                let now = |key| self.shard.commit_position(key);
                let delayed =
                    self.purgatory.borrow_mut().delay_produce(taken.appended(), until, waiting, now);
                if delayed.is_none() {
                    self.miss_replicas(taken);
                }
                delayed
            }
            Acks::Leader => {
                let mut line = self.acks.line.borrow_mut();
                if line.is_empty() && self.shard.durable() >= waiting.ticket {
                    Some((waiting, Lacks::new()))
                } else {
                    line.push_back(waiting);
                    None
                }
            }
        };
        match at_once.map(|(waiting, lacks)| (waiting.then, lacks)) {
            None => {}
            // Whoever asks sends it with the rest of what it has.
            Some((Then::Reply(outbox, slot, mut reply), lacks)) => {
                self.put_lacks(&mut reply, &lacks);
                outbox.complete(slot, reply);
            }
            Some((other, lacks)) => self.done(other, &lacks),
        }
    }

    /// Produce requests that wait for a commit.
    #[must_use]
    pub fn waiting_for_commit(&self) -> usize {
        self.acks.line.borrow().len() + self.purgatory.borrow().produces()
    }

    /// What consumers see of a partition is below; `None` if it is not here.
    pub(super) fn high_watermark(&self, key: PartitionKey) -> Option<Offset> {
        self.shard.bounds(key).ok().map(|bounds| bounds.high_watermark)
    }

    /// The job that answers after each commit. It ends only with its task.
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

    /// Tells those who wait how far each partition is.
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

    /// A partition lacks something: nobody waits for its high watermark.
    pub(in crate::node) fn give_up_on(&self, key: PartitionKey, lack: Lack) {
        if self.purgatory.borrow_mut().give_up_on(key, lack) {
            self.shard.durable_signal().notify();
        }
    }

    /// Replicas may have gone between the append and the wait for them, and nobody is told of that again.
    fn miss_replicas(&self, taken: &Taken) {
        if self.replicas.leads() {
            let keys = taken.appended().iter().map(|appended| appended.key);
            keys.filter(|key| self.replicas.has_too_few(*key))
                .for_each(|key| self.give_up_on(key, Lack::Replicas));
        }
    }

    /// Nobody waits longer than he wants to.
    pub(in crate::node) fn expire_produces(&self) {
        if self.purgatory.borrow_mut().expire(self.monotonic()) {
            self.shard.durable_signal().notify();
        }
    }

    /// Answers a burst of those who need not wait any longer; whether there are more.
    fn settle(&self) -> bool {
        let durable = self.shard.durable();
        for _ in 0..BURST {
            let mut line = self.acks.line.borrow_mut();
            let waits = line.front().map(|front| front.ticket > durable);
            if waits == Some(true) && self.shard.is_offline() {
                let Waiting { then, .. } = line.pop_front().expect("the front was just seen");
                drop(line);
                self.fail(then);
                continue;
            }
            let next = if waits == Some(false) { line.pop_front() } else { None };
            drop(line);
            let next = next.map(|waiting| (waiting, Lacks::new()));
            let next = next.or_else(|| self.purgatory.borrow_mut().next_completed());
            let Some((Waiting { ticket, since, mut then }, lacks)) = next else {
                self.time_frame(None);
                return false;
            };
            if let Some(times) = self.released(ticket) {
                self.clocks.took(Stage::ProduceCommit, since, times.sealed);
                if let Then::Reply(_, _, reply) = &mut then {
                    reply.ready_at(times.durable);
                }
            }
            self.done(then, &lacks);
        }
        true
    }

    /// When the frame of one that is answered went through its steps. It counts as one more of them.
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

    /// Goes on to the next frame: the steps of the one before took as long for each of its requests.
    fn time_frame(&self, next: Option<Released>) {
        if let Some(Released { times, acks }) = self.acks.frame.replace(next) {
            self.clocks.took_each(Stage::ProduceJournal, times.written.since(times.sealed), acks);
            self.clocks.took_each(Stage::ProduceFlush, times.durable.since(times.written), acks);
            self.clocks.released(acks);
        }
    }

    /// Counts the flushed frames since the last look.
    fn count_frames(&self) {
        let durable = self.shard.durable().0;
        let last = self.acks.counted.replace(durable).max(durable.saturating_sub(FRAMES_KEPT as u64));
        for ticket in last + 1..=durable {
            if let Some(times) = self.shard.frame_times(Ticket(ticket)).filter(|times| times.flushed) {
                self.clocks.flushed(times.bytes);
            }
        }
    }

    fn done(&self, then: Then<R>, lacks: &Lacks) {
        match then {
            Then::Reply(outbox, slot, mut reply) => {
                self.put_lacks(&mut reply, lacks);
                outbox.complete(slot, reply);
                self.touch(outbox);
            }
            Then::Part(sink, part, appended) => sink.appended(part, Ok(appended), lacks),
            Then::Mail { to, op, part, bytes, appended } => {
                let (result, lacks) = (Ok(appended), lacks.clone());
                self.mailbox.send(to, Mail::Appended { op, part, bytes, result, lacks });
            }
        }
    }

    /// Tells in the answer what each partition lacks.
    fn put_lacks(&self, reply: &mut Reply<Piece<R>>, lacks: &Lacks) {
        for (place, lack) in lacks {
            reply.put(*place as usize + size_of::<i32>(), &lack.code().code().to_be_bytes());
            self.counters.produce_errors.add(1);
        }
    }

    fn fail(&self, then: Then<R>) {
        match then {
            // The client tries again and learns that the partition is offline.
            Then::Reply(outbox, ..) => outbox.close(Reason::Offline),
            Then::Part(sink, part, _) => sink.appended(part, Err(AppendError::Offline), &Lacks::new()),
            Then::Mail { to, op, part, bytes, .. } => {
                let (result, lacks) = (Err(AppendError::Offline), Lacks::new());
                self.mailbox.send(to, Mail::Appended { op, part, bytes, result, lacks });
            }
        }
    }

    /// Remembers to flush a connection once the burst is over.
    fn touch(&self, outbox: Rc<Outbox<Piece<R>>>) {
        let mut touched = self.acks.touched.borrow_mut();
        // Neighbours in the line are mostly of the same connection.
        if !touched.last().is_some_and(|last| Rc::ptr_eq(last, &outbox)) {
            touched.push(outbox);
        }
    }

    fn flush_touched(&self) {
        while let Some(outbox) = {
            let mut touched = self.acks.touched.borrow_mut();
            touched.pop()
        } {
            outbox.flush();
        }
    }
}
