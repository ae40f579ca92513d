//! One producer: takes records from its schedule, fills batches and hands them over to be sent.
//!
//! Partitions are chosen as by Kafka's default partitioner (KIP-794). Without keys, a producer fills one partition's batch
//! and then moves to the next. Key *k* belongs to partition *k* modulo the number of partitions that it writes to.
//!
//! By default, a request carries one batch. With a request size, it works like Java's accumulator: once a batch is full or
//! has lingered, the request also takes the other open batches for that broker, whether they are ready or not.

use std::ops::Range;

use wire::ErrorCode;

use super::LoadError;
use super::accumulator::{Accumulator, OpenBatch};
use super::batch_template::{BatchProducer, KEY_BYTES};
use super::delivery::{Delivery, RequestSize};
use super::interval::{Counts, LatencyKind};
use super::plan::{Acks, Pace};
use super::random::Random;
use super::run::{RunContext, RunCounters};
use super::schedule::{Schedule, ScheduleSpec, Stage};
use super::sizes;
use super::stamp::Stamp;
use super::transaction::{NextRecord, Transactor};
use super::waiting::Batch;

/// A send is late when it leaves this long after its plan although the connection was free.
pub const LATE_NS: u64 = 1_000_000;

/// The result of appending a record to its partition's batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Append {
    Added,
    /// The record was added, and no other will fit.
    Filled,
    /// The batch must be sent first.
    NoSpace,
}

/// The next record, drawn before it is known whether it fits.
#[derive(Clone, Copy, Debug)]
struct PendingRecord {
    value_bytes: usize,
    key: u64,
}

/// One producer.
#[derive(Debug)]
pub(super) struct Producer {
    /// Its index among the producers of all threads and workers.
    index: usize,
    /// The flat partitions that it writes to.
    partitions: Range<usize>,
    /// Its connections and unacknowledged batches.
    pub(super) way: Delivery,
    schedule: Option<Schedule>,
    random: Random,
    draw: PendingRecord,
    /// Keys drawn so far.
    drawn: u64,
    open: Accumulator,
    /// Whether the next record has to wait for a connection or a leader.
    is_blocked: bool,
    /// When the next batch with a free connection must be sent.
    flush_due_ns: u64,
    sticky: usize,
    id: i64,
    epoch: i16,
    /// With transactions: then it has the id and the epoch.
    transactor: Option<Box<Transactor>>,
}

impl Producer {
    /// A producer without connections.
    pub(super) fn new(
        index: usize,
        run: &RunContext,
        identity: Option<(i64, i16)>,
        transactor: Option<Transactor>,
    ) -> Producer {
        let (id, epoch) = identity.unwrap_or((-1, -1));
        let mut random = Random::new(run.plan.seed ^ (index as u64 + 1).wrapping_mul(0x5851_F42D_4C95_7F2D));
        // Producers that go through all keys in turn start at different ones.
        let drawn = index as u64 * run.plan.keys / run.plan.producers as u64;
        let draw = draw(run, drawn, &mut random);
        let partitions = run.plan.partitions_of(index, run.plan.producers);
        Producer {
            index,
            way: Delivery::new(index, run),
            schedule: None,
            random,
            draw,
            drawn,
            open: Accumulator::default(),
            is_blocked: false,
            flush_due_ns: u64::MAX,
            sticky: partitions.start + index * partitions.len() / run.plan.producers,
            partitions,
            id,
            epoch,
            transactor: transactor.map(Box::new),
        }
    }

    /// Its id and epoch, if it has one and no transactions.
    pub(super) fn identity(&self) -> Option<(i64, i16)> {
        (self.id >= 0).then_some((self.id, self.epoch))
    }

    /// Whether it lacks a connection to a broker that leads one of its partitions.
    pub(super) fn needs(&self, run: &RunContext, node: usize) -> bool {
        !self.way.is_connected(node) && !run.leaders.led_within(node, &self.partitions).is_empty()
    }

    /// After a tick, when the next one is needed. A socket event or a change of leaders, pace or limits also requires one.
    pub(super) fn next_due_ns(&self, run: &RunContext, tally: &RunCounters, end_ns: u64) -> u64 {
        // The connection to the transaction coordinator is polled.
        if self.is_in_transaction() || (self.transactor.is_some() && !run.pace.is_open()) {
            return 0;
        }
        let can_append = !self.is_blocked && tally.bytes_sent < run.bytes_max;
        let record_ns =
            self.schedule.as_ref().map(Schedule::due_ns).filter(|due_ns| can_append && *due_ns < end_ns);
        record_ns.unwrap_or(u64::MAX).min(self.flush_due_ns).min(self.way.next_due_ns(run))
    }

    /// Begins an open loop at `start_ns`; its stages begin with the window at `window_ns`.
    pub(super) fn start(&mut self, run: &RunContext, start_ns: u64, window_ns: u64) {
        if let Pace::Open { records_per_s, arrivals } = run.pace {
            let mine = |rate: f64| rate / run.plan.producers as f64;
            let stage = |s: &Stage| Stage { records_per_s: mine(s.records_per_s), ..*s };
            let shape = ScheduleSpec {
                records_per_s: mine(records_per_s),
                stages: run.plan.stages.iter().map(stage).collect(),
                stages_ns: window_ns,
                together: run.plan.batch_records,
                arrivals,
            };
            self.schedule = Some(Schedule::new(start_ns, shape, self.random.next()));
        }
    }

    /// Sends what is due at `now_ns`, as far as connections are free. Records planned at or after
    /// `end_ns` are never sent; in a closed loop nothing is, from then on.
    pub(super) fn tick(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        now_ns: u64,
        end_ns: u64,
    ) -> Result<(), LoadError> {
        self.way.tick(run, tally, now_ns)?;
        self.transact(run, tally, now_ns, end_ns)?;
        match run.pace {
            Pace::Open { .. } => self.tick_open(run, tally, now_ns, end_ns),
            Pace::Closed if now_ns < end_ns => self.tick_closed(run, tally, now_ns),
            // A share is a rate or a closed loop by the time that anything is sent.
            Pace::Closed | Pace::OfMax { .. } => Ok(()),
        }
    }

    /// Begins and ends transactions.
    fn transact(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        now_ns: u64,
        end_ns: u64,
    ) -> Result<(), LoadError> {
        let Some(transactor) = &mut self.transactor else { return Ok(()) };
        let next = match self.schedule.as_ref().map_or(now_ns, Schedule::due_ns) {
            due_ns if due_ns >= end_ns || tally.bytes_sent >= run.bytes_max => NextRecord::Never,
            due_ns if due_ns > now_ns => NextRecord::Later,
            _ => NextRecord::Now,
        };
        if !transactor.has_room() && !transactor.is_idle() {
            self.way.resume(now_ns);
        }
        transactor.step(run, tally, next, self.way.is_clear(), now_ns)
    }

    /// Whether no transaction keeps the next record back.
    fn may_push(&self) -> bool {
        self.transactor.as_ref().is_none_or(|transactor| transactor.has_room())
    }

    /// Whether something is still to be committed.
    pub(super) fn is_in_transaction(&self) -> bool {
        self.transactor.as_ref().is_some_and(|transactor| !transactor.is_idle())
    }

    fn tick_open(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        now_ns: u64,
        end_ns: u64,
    ) -> Result<(), LoadError> {
        (self.is_blocked, self.flush_due_ns) = (false, u64::MAX);
        while !self.is_blocked
            && let Some(due_ns) = self.schedule.as_ref().map(Schedule::due_ns)
            && due_ns <= now_ns
            && due_ns < end_ns
            && self.may_push()
            && tally.bytes_sent < run.bytes_max
        {
            let partition = self.partition(run);
            let appended = self.append(run, tally, partition, due_ns);
            if appended != Append::NoSpace
                && let Some(schedule) = &mut self.schedule
            {
                schedule.advance();
                tally.planned(due_ns);
            }
            if appended != Append::Added && !self.send(run, tally, partition, due_ns, now_ns)? {
                // After `Filled`, the next record may belong to another partition.
                self.is_blocked = !self.leave_full_batch(run) && appended == Append::NoSpace;
            }
        }
        if self.is_blocked && run.plan.request_bytes.is_none() {
            return Ok(());
        }
        let flush_ns = self.transactor.as_ref().and_then(|t| t.flushing_since()).unwrap_or(end_ns);
        while let Some((partition, ready_ns)) = self.oldest_sendable(run) {
            let due_ns = ready_ns.min(flush_ns);
            if due_ns > now_ns {
                self.flush_due_ns = due_ns;
                break;
            }
            self.send(run, tally, partition, due_ns, now_ns)?;
            self.is_blocked = false;
        }
        Ok(())
    }

    /// The partition of the next batch to send, and when that batch is ready.
    fn oldest_sendable(&self, run: &RunContext) -> Option<(usize, u64)> {
        let is_free = |node| self.way.free_since(run, node).is_some();
        if !(0..run.leaders.nodes()).any(is_free) {
            return None;
        }
        let routed = self.open.oldest_first().filter_map(|(partition, batch)| {
            Some((self.way.route(run, partition)?, (partition, batch.ready_ns)))
        });
        // Single batches leave strictly by age. Java's accumulator drains each broker independently.
        let candidates = if run.plan.request_bytes.is_some() { usize::MAX } else { 1 };
        routed.take(candidates).find(|(node, _)| is_free(*node)).map(|(_, batch)| batch)
    }

    /// Moves on to the next sticky partition while a full batch waits for its connection, so that a backlog is sent in
    /// large requests. About one request per broker is buffered.
    fn leave_full_batch(&mut self, run: &RunContext) -> bool {
        let capacity = run.plan.request_bytes.unwrap_or(0) / run.plan.batch_bytes * run.leaders.nodes();
        let next = self.after_sticky(1);
        let moves = run.plan.keys == 0
            && self.open.len() < capacity
            && self.open.get(next).is_none()
            && self.way.route(run, next).is_some();
        if moves {
            self.sticky = next;
        }
        moves
    }

    fn tick_closed(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        now_ns: u64,
    ) -> Result<(), LoadError> {
        for node in 0..run.leaders.nodes() {
            while self.way.free_since(run, node).is_some() {
                let batches = self.fill_request(run, tally, node, now_ns);
                if batches.is_empty() {
                    break;
                }
                self.dispatch(run, tally, node, batches, now_ns..now_ns)?;
            }
        }
        Ok(())
    }

    /// In a closed loop, full batches for the next partitions of one broker.
    fn fill_request(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        node: usize,
        now_ns: u64,
    ) -> Vec<Batch> {
        let led = run.leaders.led_within(node, &self.partitions);
        let (mut batches, mut size) = (Vec::new(), RequestSize::new(run));
        for _ in led {
            let fits = size.fits(run.plan.batch_bytes.max(self.draw.value_bytes));
            if !fits || tally.bytes_sent >= run.bytes_max || !self.may_push() {
                break;
            }
            let partition = self.way.next_in_turn(node, led);
            if self.way.route(run, partition).is_none() {
                continue;
            }
            loop {
                if run.plan.keys > 0 {
                    self.draw.key = self.key_for(run, partition);
                }
                if self.append(run, tally, partition, now_ns) != Append::Added || !self.may_push() {
                    break;
                }
            }
            let batch = self.close(run, tally, partition);
            size.add(batch.encoded().bytes().len());
            batches.push(batch);
        }
        batches
    }

    /// A random key that belongs to `partition`, or the partition's number if there are too few keys.
    fn key_for(&mut self, run: &RunContext, partition: usize) -> u64 {
        let count = self.partitions.len() as u64;
        (partition - self.partitions.start) as u64 + count * self.random.below((run.plan.keys / count).max(1))
    }

    /// The partition for the next record. Like Kafka's clients, it avoids leaderless partitions for records without a key.
    fn partition(&mut self, run: &RunContext) -> usize {
        if run.plan.keys > 0 {
            return self.partitions.start + (self.draw.key % self.partitions.len() as u64) as usize;
        }
        if self.way.route(run, self.sticky).is_none() {
            let mut others = (1..self.partitions.len()).map(|steps| self.after_sticky(steps));
            self.sticky = others.find(|other| self.way.route(run, *other).is_some()).unwrap_or(self.sticky);
        }
        self.sticky
    }

    fn after_sticky(&self, steps: usize) -> usize {
        self.partitions.start + (self.sticky - self.partitions.start + steps) % self.partitions.len()
    }

    fn append(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        partition: usize,
        planned_ns: u64,
    ) -> Append {
        let open = self.open.get_or_open(partition, || OpenBatch {
            template: run.buffers.template(&run.plan),
            planned: run.buffers.times(),
            ready_ns: planned_ns + run.plan.linger.as_nanos() as u64,
            first_sequence: tally.ledger(partition, self.index).next,
            bytes: 0,
        });
        let key = (run.plan.keys > 0).then_some(self.draw.key);
        if !open.template.fits(self.draw.value_bytes, key.is_some()) {
            open.ready_ns = open.ready_ns.min(planned_ns);
            return Append::NoSpace;
        }
        let sequence = open.first_sequence + open.template.count() as u64;
        let stamp = Stamp {
            run: run.id,
            producer: self.index as u32,
            sequence,
            planned_ns: run.stamp_ns(planned_ns),
        };
        open.template_mut().push(&stamp, key, self.draw.value_bytes, &run.filler);
        if matches!(run.pace, Pace::Open { .. }) {
            open.planned.push(planned_ns);
        }
        let bytes = self.draw.value_bytes as u64 + if key.is_some() { KEY_BYTES as u64 } else { 0 };
        open.bytes += bytes;
        tally.records_sent += 1;
        tally.bytes_sent += bytes;
        if let Some(transactor) = &mut self.transactor {
            transactor.take_record();
        }
        self.drawn += 1;
        self.draw = draw(run, self.drawn, &mut self.random);
        if open.template.fits(run.plan.sizes.min, key.is_some()) {
            return Append::Added;
        }
        open.ready_ns = open.ready_ns.min(planned_ns);
        Append::Filled
    }

    /// Sends a partition's open batch, or queues it if there is no leader. Returns false if the connection is busy or the
    /// queue is full.
    fn send(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        partition: usize,
        due_ns: u64,
        now_ns: u64,
    ) -> Result<bool, LoadError> {
        let Some(node) = self.way.route(run, partition) else {
            let can_queue = self.way.can_queue(run);
            if can_queue {
                let batch = self.close(run, tally, partition);
                self.way.queue(batch);
            }
            return Ok(can_queue);
        };
        let Some(free_ns) = self.way.free_since(run, node) else { return Ok(false) };
        let mut batches = vec![self.close(run, tally, partition)];
        if run.plan.request_bytes.is_some() {
            self.drain(run, tally, node, &mut batches);
        }
        self.dispatch(run, tally, node, batches, due_ns.max(free_ns)..now_ns)?;
        Ok(true)
    }

    /// Adds a broker's other open batches to a request, oldest first, as far as they fit.
    fn drain(&mut self, run: &RunContext, tally: &mut RunCounters, node: usize, batches: &mut Vec<Batch>) {
        let mut size = RequestSize::new(run);
        size.add(batches[0].encoded().bytes().len());
        let others =
            self.open.oldest_first().filter(|(partition, _)| self.way.route(run, *partition) == Some(node));
        let others: Vec<_> =
            others.map(|(partition, open)| (partition, open.template.plain_bytes())).collect();
        for (partition, plain_bytes) in others {
            if !size.fits(plain_bytes) {
                break;
            }
            let batch = self.close(run, tally, partition);
            size.add(batch.encoded().bytes().len());
            batches.push(batch);
        }
    }

    /// Sends and counts a request. `delay` runs from the earliest time at which it could have been sent until now.
    fn dispatch(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        node: usize,
        batches: Vec<Batch>,
        delay: Range<u64>,
    ) -> Result<(), LoadError> {
        let late_sends = u64::from(delay.end.saturating_sub(delay.start) > LATE_NS);
        let mut counts = Counts { sends: 1, late_sends, ..Counts::default() };
        if run.plan.acks == Acks::None {
            counts.records_in = batches.iter().map(|batch| batch.records).sum();
            counts.bytes_in = batches.iter().map(|batch| batch.bytes).sum();
            tally.records_acked += counts.records_in;
        }
        tally.recorder.count_records(batches[0].partition, delay.end, counts);
        self.way.send(node, run, tally, batches)?;
        Ok(())
    }

    /// Seals a partition's open batch.
    fn close(&mut self, run: &RunContext, tally: &mut RunCounters, partition: usize) -> Batch {
        let mut open = self.open.take(partition).expect("only an open batch is sent");
        if partition == self.sticky {
            self.sticky = self.after_sticky(1);
        }
        let (first_sequence, records) = (open.first_sequence, open.template.count() as u64);
        tally.ledger(partition, self.index).next = first_sequence + records;
        // Sequence numbers of a producer wrap at 2^31 (KIP-98).
        let base_sequence = if self.id < 0 { -1 } else { (first_sequence & 0x7FFF_FFFF) as i32 };
        let sender = match &mut self.transactor {
            Some(transactor) => transactor.seal(partition, records),
            None => BatchProducer { id: self.id, epoch: self.epoch, base_sequence, is_transactional: false },
        };
        open.template_mut().seal(
            sender,
            tally.wall_ms,
            run.plan.codec,
            &mut run.buffers.compressor.borrow_mut(),
        );
        Batch {
            partition,
            first_sequence,
            records,
            bytes: open.bytes,
            planned: open.planned,
            sent_ns: 0,
            template: Some(open.template),
            refused: ErrorCode::None,
        }
    }

    /// Whether every record scheduled before `end_ns` has been sent and completed.
    pub(super) fn is_drained(&self, run: &RunContext, tally: &RunCounters, end_ns: u64) -> bool {
        let planned =
            self.schedule.as_ref().is_none_or(|s| s.due_ns() >= end_ns) || tally.bytes_sent >= run.bytes_max;
        planned && self.open.len() == 0 && self.way.is_clear() && !self.is_in_transaction()
    }

    /// Gives up unacknowledged records and those scheduled before `end_ns` but never sent. Their latency counts up to
    /// `now_ns`; otherwise a broker that stops responding would look as fast as before.
    pub(super) fn abandon(mut self, run: &RunContext, tally: &mut RunCounters, now_ns: u64, end_ns: u64) {
        let unsent = |tally: &mut RunCounters, planned_ns| {
            tally.recorder.latency(LatencyKind::Response, planned_ns, planned_ns, now_ns);
        };
        for (partition, open) in self.open.into_batches() {
            tally.recorder.batch_latency(partition, &open.planned, 0, now_ns);
            let ledger = tally.ledger(partition, self.index);
            ledger.next += open.template.count() as u64;
            ledger.unsure.insert(open.first_sequence..ledger.next);
        }
        self.way.abandon(run, tally, now_ns);
        while let Some(schedule) = &mut self.schedule
            && schedule.due_ns() < end_ns
        {
            tally.planned(schedule.due_ns());
            // Records held back by the byte limit say nothing about the broker.
            if tally.bytes_sent < run.bytes_max {
                unsent(tally, schedule.due_ns());
            }
            schedule.advance();
        }
    }
}

fn draw(run: &RunContext, drawn: u64, random: &mut Random) -> PendingRecord {
    PendingRecord {
        value_bytes: sizes::draw(run.plan.sizes, &run.plan.size_weights, random),
        key: run.keys.draw(drawn, random),
    }
}
