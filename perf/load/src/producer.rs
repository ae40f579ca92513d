//! A producer, which takes records from its schedule, fills batches and queues them for sending.
//!
//! In an open loop, records wait in the buffer, and each broker's queue drains independently. When the buffer is
//! full, they wait in the schedule, as an application blocks in Java's `send`. A closed loop fills a batch only when
//! it can be sent, so its latency includes no buffering. Key *k* goes to partition *k* modulo the number of
//! partitions that the producer writes to.
//!
//! By default, a request carries one batch. If a request size is set, batching works like Java's accumulator: once
//! one batch is full or has lingered, the request also takes a batch from each other partition of that broker, ready
//! or not.

use std::ops::Range;

use super::LoadError;
use super::batch::Batch;
use super::delivery::{Delivery, NextBatch, RequestSize};
use super::interval::{Counts, LatencyKind};
use super::partitioner::StickyPartitioner;
use super::plan::{Acks, Pace};
use super::record_writer::{Append, RecordWriter};
use super::run::{RunContext, RunCounters};
use super::schedule::{Schedule, ScheduleSpec, Stage};
use super::traffic::Traffic;
use super::transaction::{NextRecord, Transactor};

/// A send counts as late if it happens more than this long after its batch was ready and the cluster could have
/// accepted it.
pub const LATE_NS: u64 = 1_000_000;

/// In a closed loop with per-topic profiles, the maximum number of queued batches per partition. `SHARE_CHECK_NS` is
/// how long a producer pauses when it has sent more than its share of the records.
const WEIGHTED_QUEUE_MAX: usize = 2;
const SHARE_CHECK_NS: u64 = 1_000_000;

/// Returns whether the generator itself made a send late. The batch was ready at `due_ns`, and the cluster could
/// accept it from `free_ns` on. A delay of less than a tenth of the wait for the cluster does not count, because the
/// cluster then still dominates the latency.
fn is_late(due_ns: u64, free_ns: u64, now_ns: u64) -> bool {
    now_ns.saturating_sub(due_ns.max(free_ns)) > LATE_NS.max(free_ns.saturating_sub(due_ns) / 10)
}

/// Selects which queued batches cause a request to be sent.
#[derive(Clone, Copy, Debug)]
enum SendRule {
    /// Only full batches, because more records are due.
    Full,
    /// Batches that are ready to send. From time `flush_ns` on, all batches count as ready.
    Ready { flush_ns: u64 },
}

#[derive(Debug)]
pub(super) struct Producer {
    /// The producer's index among the producers of all threads and workers.
    index: usize,
    /// The partitions that the producer writes to, as indexes across all topics.
    partitions: Range<usize>,
    /// The producer's connections and unacknowledged batches.
    pub(super) way: Delivery,
    schedule: Option<Schedule>,
    writer: RecordWriter,
    partitioner: StickyPartitioner,
    /// Whether the next record is waiting for space in the buffer.
    is_blocked: bool,
    /// The earliest time at which a queued batch is due on a connection that can accept a request.
    flush_due_ns: u64,
    /// The transaction state, if the run uses transactions. In that case, it also holds the producer ID and epoch.
    transactor: Option<Box<Transactor>>,
}

impl Producer {
    /// Creates a producer without connections.
    pub(super) fn new(
        index: usize,
        run: &RunContext,
        identity: Option<(i64, i16)>,
        transactor: Option<Transactor>,
    ) -> Producer {
        let seed = run.plan.seed ^ (index as u64 + 1).wrapping_mul(0x5851_F42D_4C95_7F2D);
        let partitions = run.plan.producer_partitions(index);
        let first = partitions.start + index * partitions.len() / run.plan.producers;
        // Sticky partitioning only avoids favouring slow brokers. With a single broker it is not needed, so every
        // batch goes to the next partition.
        let sticky_bytes = if run.leaders.are_several() { run.plan.batch_bytes } else { 0 };
        Producer {
            index,
            way: Delivery::new(index, run, identity),
            schedule: None,
            writer: RecordWriter::new(index, run, seed),
            partitioner: StickyPartitioner::new(partitions.clone(), first, sticky_bytes, !seed),
            is_blocked: false,
            flush_due_ns: u64::MAX,
            partitions,
            transactor: transactor.map(Box::new),
        }
    }

    /// Returns the producer ID and epoch of an idempotent, non-transactional producer.
    pub(super) fn identity(&self) -> Option<(i64, i16)> {
        self.way.sequencer.identity()
    }

    /// Whether the producer lacks a connection to this broker, although the broker leads one of its partitions.
    pub(super) fn needs(&self, run: &RunContext, node: usize) -> bool {
        !self.way.is_connected(node) && !run.leaders.led_within(node, &self.partitions).is_empty()
    }

    /// Returns when [`Producer::tick`] must be called next. It must also be called after a socket event, or a change
    /// of leaders, pace or limits.
    pub(super) fn next_due_ns(&self, run: &RunContext, tally: &RunCounters, end_ns: u64) -> u64 {
        // Request a tick immediately, because the connection to the transaction coordinator has to be polled.
        if self.is_in_transaction() || (self.transactor.is_some() && !run.pace.is_open()) {
            return 0;
        }
        let can_append = !self.is_blocked && tally.bytes_sent < run.bytes_max;
        let record_ns =
            self.schedule.as_ref().map(Schedule::due_ns).filter(|due_ns| can_append && *due_ns < end_ns);
        record_ns.unwrap_or(u64::MAX).min(self.flush_due_ns).min(self.way.next_due_ns(run))
    }

    /// Starts an open-loop schedule at `start_ns`. Its rate stages begin at `window_ns`, the start of the
    /// measurement. Unsent batches from an earlier schedule are dropped, unless the producer is transactional.
    pub(super) fn start(&mut self, run: &RunContext, tally: &mut RunCounters, start_ns: u64, window_ns: u64) {
        if self.transactor.is_none() {
            self.way.discard_unsent(run, tally);
        }
        if let Pace::Open { records_per_s, arrivals } = run.pace {
            let mine = |rate: f64| {
                self.traffic().map_or(rate / run.plan.producers as f64, |traffic| rate * traffic.rate_share)
            };
            let stage = |s: &Stage| Stage { records_per_s: mine(s.records_per_s), ..*s };
            let shape = ScheduleSpec {
                records_per_s: mine(records_per_s),
                stages: run.plan.stages.iter().map(stage).collect(),
                stages_ns: window_ns,
                together: run.plan.batch_records,
                arrivals,
            };
            self.schedule = Some(Schedule::new(start_ns, shape, self.writer.random.next_u64()));
        }
    }

    /// Sends the records that are due at `now_ns`, if connections are free. Records scheduled at or after `end_ns`
    /// are never sent, and a closed loop stops sending at that time.
    pub(super) fn tick(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        now_ns: u64,
        end_ns: u64,
    ) -> Result<(), LoadError> {
        self.way.tick(run, tally, now_ns)?;
        self.transact(run, tally, now_ns, end_ns)?;
        if self.is_blocked {
            self.way.resume(now_ns);
        }
        loop {
            (self.is_blocked, self.flush_due_ns) = (false, u64::MAX);
            self.buffer_due_records(run, tally, now_ns, end_ns)?;
            let flush_ns = self.transactor.as_ref().and_then(|t| t.flushing_since()).unwrap_or(end_ns);
            // As in Java, ignore the linger time while the buffer is full.
            let flush_ns = if self.is_blocked { flush_ns.min(now_ns) } else { flush_ns };
            for node in 0..run.leaders.nodes() {
                self.drain(run, tally, node, SendRule::Ready { flush_ns }, now_ns)?;
            }
            if !self.is_blocked || !self.way.buffer.has_space(run.plan.limits.buffer_bytes) {
                break;
            }
        }
        if matches!(run.pace, Pace::Closed) && now_ns < end_ns {
            self.tick_closed(run, tally, now_ns)?;
        }
        Ok(())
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

    /// Returns whether the transaction state, if any, allows another record.
    fn may_push(&self) -> bool {
        self.transactor.as_ref().is_none_or(|transactor| transactor.has_room())
    }

    /// Returns whether a transaction is in progress.
    pub(super) fn is_in_transaction(&self) -> bool {
        self.transactor.as_ref().is_some_and(|transactor| !transactor.is_idle())
    }

    fn buffer_due_records(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        now_ns: u64,
        end_ns: u64,
    ) -> Result<(), LoadError> {
        while let Some(due_ns) = self.schedule.as_ref().map(Schedule::due_ns)
            && due_ns <= now_ns
            && due_ns < end_ns
            && self.may_push()
            && tally.bytes_sent < run.bytes_max
        {
            if !self.way.buffer.has_space(run.plan.limits.buffer_bytes) {
                self.is_blocked = true;
                break;
            }
            let partition = self.partition(run);
            let appended =
                self.way.buffer.fill(partition, |batch| self.writer.append(run, tally, batch, due_ns));
            let appended = appended.unwrap_or_else(|| {
                let mut batch = self.open_batch(run, tally, partition, due_ns, now_ns);
                let appended = self.writer.append(run, tally, &mut batch, due_ns);
                self.way.queue(run, batch);
                appended
            });
            if appended != Append::NoSpace
                && let Some(schedule) = &mut self.schedule
            {
                if self.writer.traffic.as_deref().is_some_and(Traffic::is_within_burst) {
                    schedule.advance_within_batch();
                } else {
                    schedule.advance();
                }
                tally.planned(due_ns);
                if now_ns >= end_ns && is_late(due_ns, self.way.resumed_ns(), now_ns) {
                    tally.records_missed += u64::from(tally.recorder.measures(due_ns));
                }
                self.add_to_transaction();
            }
            if appended != Append::Added {
                self.partitioner.on_full();
                if let Some(node) = run.leaders.of(partition) {
                    // Send a ready batch before adding the next record, so that the batch grows further only if the
                    // connection is busy. The batches of a burst wait for its last one.
                    let rule = match appended {
                        Append::Ready if !self.traffic().is_some_and(Traffic::is_within_burst) => {
                            SendRule::Ready { flush_ns: end_ns }
                        }
                        _ => SendRule::Full,
                    };
                    self.drain(run, tally, node, rule, now_ns)?;
                }
            }
        }
        Ok(())
    }

    fn add_to_transaction(&mut self) {
        if let Some(transactor) = &mut self.transactor {
            transactor.take_record();
        }
    }

    /// Sends queued batches to one broker for as long as its connection is free.
    fn drain(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        node: usize,
        rule: SendRule,
        now_ns: u64,
    ) -> Result<(), LoadError> {
        while !self.way.buffer.is_empty()
            && let Some(free_ns) = self.way.free_since(run, node)
            && let Some(next) = self.way.next_for(run, node)
        {
            let ready_ns = match rule {
                SendRule::Full if !next.is_closed => break,
                SendRule::Full => next.ready_ns,
                SendRule::Ready { flush_ns } => next.ready_ns.min(flush_ns),
            };
            let due_ns = ready_ns.max(self.way.backoff_until_ns(node));
            if due_ns > now_ns {
                self.flush_due_ns = self.flush_due_ns.min(due_ns);
                break;
            }
            let batches = self.take_request(run, tally, node, next, now_ns);
            if batches[0].was_sent() {
                // Skip the lateness check, because a retry has no scheduled time that it could miss.
                self.way.send(node, run, tally, batches)?;
            } else {
                let measured = batches.iter().filter(|batch| tally.recorder.measures(batch.due_ns()));
                let records = measured.map(|batch| batch.planned.len() as u64).sum();
                tally.recorder.send_delays.record(ready_ns, free_ns.max(due_ns), now_ns, records);
                self.dispatch(
                    run,
                    tally,
                    node,
                    batches,
                    run.pace.is_open() && is_late(ready_ns, free_ns.max(due_ns), now_ns),
                    now_ns,
                )?;
            }
        }
        Ok(())
    }

    /// Removes `next` and the broker's following batches from the buffer, as many as fit into one request, and
    /// finishes encoding them.
    fn take_request(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        node: usize,
        mut next: NextBatch,
        now_ns: u64,
    ) -> Vec<Batch> {
        let (mut batches, mut size) = (Vec::with_capacity(1), RequestSize::new(run));
        loop {
            let mut batch = self.way.buffer.take(next.partition).expect("the batch is queued");
            if !batch.is_closed {
                self.partitioner.on_sent(batch.plain_bytes);
            }
            if !batch.was_sent() {
                self.seal(run, tally, &mut batch, now_ns);
            }
            size.add(batch.encoded().bytes().len());
            batches.push(batch);
            match run.plan.request_bytes.and_then(|_| self.way.next_for(run, node)) {
                Some(other) if size.fits(other.plain_bytes) => next = other,
                _ => return batches,
            }
        }
    }

    fn tick_closed(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        now_ns: u64,
    ) -> Result<(), LoadError> {
        if self.traffic().is_some() {
            return self.tick_weighted(run, tally, now_ns);
        }
        for node in 0..run.leaders.nodes() {
            while self.way.free_since(run, node).is_some() {
                let batches = self.fill_request(run, tally, node, now_ns);
                if batches.is_empty() {
                    break;
                }
                self.dispatch(run, tally, node, batches, false, now_ns)?;
            }
        }
        Ok(())
    }

    /// Builds the batches of one closed-loop request: a full batch for each of the broker's next partitions in
    /// rotation.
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
            let fits = size.fits(run.plan.batch_bytes.max(self.writer.value_bytes));
            if !fits || tally.bytes_sent >= run.bytes_max || !self.may_push() {
                break;
            }
            let partition = self.way.next_in_turn(node, led);
            if self.way.buffer.queue_len(partition) > 0
                || self.way.blocker(run, node, partition, None).is_some()
            {
                continue;
            }
            let mut batch = self.full_batch(run, tally, partition, now_ns);
            self.seal(run, tally, &mut batch, now_ns);
            size.add(batch.encoded().bytes().len());
            batches.push(batch);
        }
        batches
    }

    /// Sends records in a closed loop while preserving the configured weights of topics and partitions, so that the
    /// resulting rate is the maximum for that traffic mix.
    fn tick_weighted(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        now_ns: u64,
    ) -> Result<(), LoadError> {
        while let Some(traffic) = self.traffic()
            && self.way.buffer.queue_len(traffic.partition) < WEIGHTED_QUEUE_MAX
            && self.way.buffer.has_space(run.plan.limits.buffer_bytes)
            && tally.bytes_sent < run.bytes_max
            && self.may_push()
        {
            if traffic.is_ahead() {
                self.flush_due_ns = self.flush_due_ns.min(now_ns + SHARE_CHECK_NS);
                break;
            }
            let partition = traffic.partition;
            let batch = self.full_batch(run, tally, partition, now_ns);
            if let Some(traffic) = &mut self.writer.traffic {
                traffic.draw_batch();
            }
            self.way.queue(run, batch);
            if let Some(node) = run.leaders.of(partition) {
                self.drain(run, tally, node, SendRule::Ready { flush_ns: now_ns }, now_ns)?;
            }
        }
        Ok(())
    }

    fn traffic(&self) -> Option<&Traffic> {
        self.writer.traffic.as_deref()
    }

    fn full_batch(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        partition: usize,
        now_ns: u64,
    ) -> Batch {
        let mut batch = self.open_batch(run, tally, partition, now_ns, now_ns);
        while !batch.is_closed && self.may_push() {
            if run.plan.keys > 0 {
                self.writer.key = self.key_for(run, partition);
            }
            if self.writer.append(run, tally, &mut batch, now_ns) != Append::NoSpace {
                self.add_to_transaction();
            }
        }
        batch
    }

    /// A random key that belongs to `partition`, or the partition's number if there are too few keys.
    fn key_for(&mut self, run: &RunContext, partition: usize) -> u64 {
        let count = self.partitions.len() as u64;
        (partition - self.partitions.start) as u64
            + count * self.writer.random.below((run.plan.keys / count).max(1))
    }

    /// The partition for the next record.
    fn partition(&mut self, run: &RunContext) -> usize {
        if let Some(traffic) = self.traffic().filter(|traffic| traffic.chooses_partitions()) {
            return traffic.partition;
        }
        if run.plan.keys > 0 {
            return self.partitions.start + (self.writer.key % self.partitions.len() as u64) as usize;
        }
        let buffer = &self.way.buffer;
        let queue_len = |partition| (!run.leaders.is_offline(partition)).then(|| buffer.queue_len(partition));
        self.partitioner.choose(buffer.longest_queue(), queue_len)
    }

    /// An empty batch for a record that was scheduled at `planned_ns`.
    fn open_batch(
        &self,
        run: &RunContext,
        tally: &mut RunCounters,
        partition: usize,
        planned_ns: u64,
        now_ns: u64,
    ) -> Batch {
        // The data check's next sequence number advances only when a batch is sent or given up, so also consider the
        // batches that are still queued.
        let queued = self.way.buffer.last(partition).map_or(0, Batch::end_sequence);
        Batch {
            partition,
            first_sequence: tally.ledger(partition, self.index).next.max(queued),
            planned: run.buffers.times(),
            ready_ns: planned_ns + run.plan.linger.as_nanos() as u64,
            expires_ns: now_ns + run.plan.limits.delivery_timeout_ns(),
            template: Some(run.buffers.template(&run.plan)),
            ..Batch::default()
        }
    }

    /// Sends and counts a request.
    fn dispatch(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        node: usize,
        batches: Vec<Batch>,
        is_late: bool,
        now_ns: u64,
    ) -> Result<(), LoadError> {
        let counts = Counts { sends: 1, late_sends: u64::from(is_late), ..Counts::default() };
        tally.recorder.count_records(batches[0].partition, now_ns, counts);
        if run.plan.acks == Acks::None {
            for batch in &batches {
                let counts = Counts { records_in: batch.records, bytes_in: batch.bytes, ..Counts::default() };
                tally.recorder.count_written(batch.partition, now_ns, counts);
                tally.records_acked += batch.records;
            }
        }
        self.way.send(node, run, tally, batches)
    }

    /// Assigns sequence numbers to a batch that is about to be sent for the first time, compresses it and computes
    /// its checksum.
    fn seal(&mut self, run: &RunContext, tally: &mut RunCounters, batch: &mut Batch, now_ns: u64) {
        batch.close(now_ns);
        let ledger = tally.ledgers.stream(batch.partition, self.index);
        tally.checker.sending(batch.partition, ledger, run.stamp_ns(now_ns));
        ledger.next = batch.end_sequence();
        let sender = match &mut self.transactor {
            Some(transactor) => transactor.seal(batch.partition, batch.records),
            None => self.way.sequencer.seal(batch),
        };
        batch.template_mut().seal(
            sender,
            tally.wall_ms,
            self.traffic().map_or(run.plan.codec, Traffic::codec),
            &mut run.buffers.compressor.borrow_mut(),
        );

        // The fetch modes write their batches before the measurement.
        if tally.recorder.measures(now_ns) || !run.plan.mode.produces() {
            tally.plain_batch_bytes += batch.plain_bytes as u64;
            tally.encoded_batch_bytes += batch.encoded().bytes().len() as u64;
        }
    }

    /// Whether every record scheduled before `end_ns` has been sent and completed.
    pub(super) fn is_drained(&self, run: &RunContext, tally: &RunCounters, end_ns: u64) -> bool {
        let planned =
            self.schedule.as_ref().is_none_or(|s| s.due_ns() >= end_ns) || tally.bytes_sent >= run.bytes_max;
        planned && self.way.is_clear() && !self.is_in_transaction()
    }

    /// Gives up unacknowledged records and those scheduled before `end_ns` but never sent. Their latency counts up to
    /// `now_ns`; otherwise a broker that stops responding would look as fast as before.
    pub(super) fn abandon(mut self, run: &RunContext, tally: &mut RunCounters, now_ns: u64, end_ns: u64) {
        self.way.abandon(run, tally, now_ns);
        while let Some(schedule) = &mut self.schedule
            && schedule.due_ns() < end_ns
        {
            tally.planned(schedule.due_ns());
            // Record no latency for records that the byte limit held back, because their delay says nothing about the
            // broker.
            if tally.bytes_sent < run.bytes_max {
                tally.recorder.latency(LatencyKind::Response, schedule.due_ns(), schedule.due_ns(), now_ns);
            }
            schedule.advance();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_send_is_late_only_if_the_generator_caused_its_delay() {
        let late = |free_ms: u64, now_ms: u64| is_late(100 * LATE_NS, free_ms * LATE_NS, now_ms * LATE_NS);
        assert!(late(0, 102) && late(105, 107) && late(1_100, 1_300));
        assert!(!late(0, 101) && !late(105, 106) && !late(1_100, 1_150));
    }
}
