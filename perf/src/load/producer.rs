//! One producer: takes records from its schedule, fills batches and hands them over to be sent.
//!
//! Batches are chosen as Kafka's default partitioner does (KIP-794): without keys, a producer fills
//! one partition's batch, then goes on to the next; with keys, key *k* belongs to partition
//! *k* mod partitions.

use std::collections::VecDeque;
use std::rc::Rc;

use wire::ErrorCode;

use super::LoadError;
use super::batch_template::{BatchProducer, BatchTemplate, KEY_BYTES};
use super::delivery::Delivery;
use super::interval::{Counts, LatencyKind};
use super::plan::{Acks, Pace};
use super::random::Random;
use super::run::{RunContext, RunCounters};
use super::schedule::{Schedule, ScheduleSpec, Stage};
use super::stamp::Stamp;
use super::transaction::{NextRecord, Transactor};
use super::waiting::Batch;

/// A send is late when it leaves this long after its plan although the connection was free.
pub const LATE_NS: u64 = 1_000_000;

/// A batch that is being filled.
#[derive(Debug)]
struct OpenBatch {
    image: BatchTemplate,
    /// Planned time of each record, in an open loop.
    planned: Vec<u64>,
    first_planned_ns: u64,
    /// When it became full.
    full_ns: Option<u64>,
    first_sequence: u64,
    bytes: u64,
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
    index: usize,
    /// Its connections, and what is on its way.
    pub(super) way: Delivery,
    schedule: Option<Schedule>,
    random: Random,
    draw: PendingRecord,
    /// Keys drawn so far.
    drawn: u64,
    open: Vec<Option<OpenBatch>>,
    /// Open batches by age: partition and first sequence (another one means that it has left).
    ages: VecDeque<(usize, u64)>,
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
        Producer {
            index,
            way: Delivery::new(index, run),
            schedule: None,
            random,
            draw,
            drawn,
            open: (0..run.plan.partitions).map(|_| None).collect(),
            ages: VecDeque::new(),
            sticky: index * run.plan.partitions / run.plan.producers,
            id,
            epoch,
            transactor: transactor.map(Box::new),
        }
    }

    /// Its id and epoch, if it has one and no transactions.
    pub(super) fn identity(&self) -> Option<(i64, i16)> {
        (self.id >= 0).then_some((self.id, self.epoch))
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
        self.way.send_waiting(run, tally, now_ns)?;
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
        while let Some(due_ns) = self.schedule.as_ref().map(Schedule::due_ns)
            && due_ns <= now_ns
            && due_ns < end_ns
            && self.may_push()
            && tally.bytes_sent < run.bytes_max
        {
            let partition = self.partition(run);
            let keyed = run.plan.keys > 0;
            let full =
                self.open[partition].as_ref().is_some_and(|o| !o.image.fits(self.draw.value_bytes, keyed));
            if full {
                if !self.send(run, tally, partition, due_ns, now_ns)? {
                    return Ok(());
                }
                continue;
            }
            self.push(run, tally, partition, due_ns);
            if let Some(schedule) = &mut self.schedule {
                schedule.advance();
            }
            tally.planned(due_ns);
            let open = self.open[partition].as_mut().expect("a record was pushed");
            if !open.image.fits(run.plan.sizes.min, keyed) {
                open.full_ns = Some(due_ns);
                if !self.send(run, tally, partition, due_ns, now_ns)? {
                    return Ok(());
                }
            }
        }
        let linger_ns = run.plan.linger.as_nanos() as u64;
        let flush_ns = self.transactor.as_ref().and_then(|t| t.flushing_since()).unwrap_or(end_ns);
        let mut at = 0;
        while let Some(&(partition, first_sequence)) = self.ages.get(at) {
            let Some(open) = self.open[partition].as_ref().filter(|o| o.first_sequence == first_sequence)
            else {
                self.ages.remove(at);
                continue;
            };
            if !self.way.is_led(run, partition) {
                // It fills up, and those behind it need not wait.
                at += 1;
                continue;
            }
            let due_ns =
                open.full_ns.unwrap_or(u64::MAX).min(open.first_planned_ns + linger_ns).min(flush_ns);
            if due_ns > now_ns || !self.send(run, tally, partition, due_ns, now_ns)? {
                return Ok(());
            }
        }
        Ok(())
    }

    fn tick_closed(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        now_ns: u64,
    ) -> Result<(), LoadError> {
        for node in 0..run.leaders.nodes() {
            while tally.bytes_sent < run.bytes_max
                && self.may_push()
                && let Some(partition) = self.way.turn(run, node)
            {
                loop {
                    if run.plan.keys > 0 {
                        self.draw.key = key_of(run, partition, &mut self.random);
                    }
                    self.push(run, tally, partition, now_ns);
                    let open = self.open[partition].as_ref().expect("a record was pushed");
                    if !open.image.fits(self.draw.value_bytes, run.plan.keys > 0) || !self.may_push() {
                        break;
                    }
                }
                let sent = self.send(run, tally, partition, now_ns, now_ns)?;
                assert!(sent, "the connection was free");
            }
        }
        Ok(())
    }

    /// Where the next record goes. As with Kafka's clients a partition without a leader is passed over while another has one.
    fn partition(&mut self, run: &RunContext) -> usize {
        let partitions = run.plan.partitions;
        if run.plan.keys > 0 {
            return (self.draw.key % partitions as u64) as usize;
        }
        if !self.way.is_led(run, self.sticky) {
            let mut others = (1..partitions).map(|n| (self.sticky + n) % partitions);
            self.sticky = others.find(|other| self.way.is_led(run, *other)).unwrap_or(self.sticky);
        }
        self.sticky
    }

    fn push(&mut self, run: &RunContext, tally: &mut RunCounters, partition: usize, planned_ns: u64) {
        let ledger = tally.ledger(partition, self.index);
        let sequence = ledger.next;
        ledger.next += 1;
        let stable = run.plan.sizes.fixed();
        let open = self.open[partition].get_or_insert_with(|| {
            self.ages.push_back((partition, sequence));
            let mut image =
                self.way.images.pop().unwrap_or_else(|| BatchTemplate::new(run.plan.batch_bytes, stable));
            image.clear();
            let mut planned = self.way.times.pop().unwrap_or_default();
            planned.clear();
            OpenBatch {
                image,
                planned,
                first_planned_ns: planned_ns,
                full_ns: None,
                first_sequence: sequence,
                bytes: 0,
            }
        });
        let stamp = Stamp { run: run.id, producer: self.index as u32, sequence, planned_ns };
        let key = (run.plan.keys > 0).then_some(self.draw.key);
        open.image.push(&stamp, key, self.draw.value_bytes, &run.filler);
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
    }

    /// Sends a partition's open batch if its leader's connection is free. Without a leader it waits out of the way, as long as
    /// there is room.
    fn send(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        partition: usize,
        due_ns: u64,
        now_ns: u64,
    ) -> Result<bool, LoadError> {
        if !self.way.is_led(run, partition) {
            let room = self.way.has_room(run);
            if room {
                let batch = self.close(run, tally, partition);
                self.way.put(batch);
            }
            return Ok(room);
        }
        let Some(free_ns) = self.way.free_since(run, partition) else { return Ok(false) };
        let late = u64::from(now_ns.saturating_sub(due_ns.max(free_ns)) > LATE_NS);
        let batch = self.close(run, tally, partition);
        let mut counts = Counts { sends: 1, late_sends: late, ..Counts::default() };
        if run.plan.acks == Acks::None {
            (counts.records_in, counts.bytes_in) = (batch.records, batch.bytes);
            tally.records_acked += batch.records;
        }
        self.way.send(run, tally, batch)?;
        tally.recorder.count(now_ns, counts);
        Ok(true)
    }

    /// Seals a partition's open batch.
    fn close(&mut self, run: &RunContext, tally: &RunCounters, partition: usize) -> Batch {
        let OpenBatch { mut image, planned, first_sequence, bytes, .. } =
            self.open[partition].take().expect("only an open batch is sent");
        if partition == self.sticky {
            self.sticky = (self.sticky + 1) % run.plan.partitions;
        }
        while self
            .ages
            .front()
            .is_some_and(|&(p, s)| self.open[p].as_ref().is_none_or(|o| o.first_sequence != s))
        {
            self.ages.pop_front();
        }
        let records = image.count() as u64;
        // Sequence numbers of a producer wrap at 2^31 (KIP-98).
        let base_sequence = if self.id < 0 { -1 } else { (first_sequence & 0x7FFF_FFFF) as i32 };
        let sender = match &mut self.transactor {
            Some(transactor) => transactor.seal(partition, records),
            None => BatchProducer { id: self.id, epoch: self.epoch, base_sequence, is_transactional: false },
        };
        image.seal(sender, tally.wall_ms, run.plan.codec);
        Batch {
            correlation_id: 0,
            partition,
            first_sequence,
            records,
            bytes,
            planned,
            sent_ns: 0,
            image: Some(Rc::new(image)),
            refused: ErrorCode::None,
        }
    }

    /// Whether nothing is due before `end_ns`, open or on its way.
    pub(super) fn is_drained(&self, run: &RunContext, tally: &RunCounters, end_ns: u64) -> bool {
        let planned =
            self.schedule.as_ref().is_none_or(|s| s.due_ns() >= end_ns) || tally.bytes_sent >= run.bytes_max;
        planned && self.open.iter().all(Option::is_none) && self.way.is_clear() && !self.is_in_transaction()
    }

    /// Gives up what is not acknowledged at `now_ns`, and what was planned before `end_ns` but never sent. All of it took
    /// until now at least, and counts so: without it, a broker that answers nothing would look as fast as it was before.
    pub(super) fn abandon(mut self, run: &RunContext, tally: &mut RunCounters, now_ns: u64, end_ns: u64) {
        let unsent = |tally: &mut RunCounters, planned_ns| {
            tally.recorder.latency(LatencyKind::Response, planned_ns, planned_ns, now_ns);
        };
        for (partition, open) in self.open.iter_mut().enumerate() {
            if let Some(open) = open.take() {
                open.planned.iter().for_each(|&planned_ns| unsent(tally, planned_ns));
                let ledger = tally.ledger(partition, self.index);
                ledger.unsure.push(open.first_sequence..ledger.next);
            }
        }
        self.way.abandon(run, tally, now_ns);
        while let Some(schedule) = &mut self.schedule
            && schedule.due_ns() < end_ns
        {
            tally.planned(schedule.due_ns());
            // What the plan's own bytes kept back, no broker is to blame for.
            if tally.bytes_sent < run.bytes_max {
                unsent(tally, schedule.due_ns());
            }
            schedule.advance();
        }
    }
}

fn draw(run: &RunContext, drawn: u64, random: &mut Random) -> PendingRecord {
    let sizes = run.plan.sizes;
    let spread = (sizes.max - sizes.min) as u64 + 1;
    let value_bytes = sizes.min + if spread > 1 { random.below(spread) as usize } else { 0 };
    PendingRecord { value_bytes, key: run.keys.draw(drawn, random) }
}

/// A random key that belongs to `partition` (or the partition's number, if there are too few keys).
fn key_of(run: &RunContext, partition: usize, random: &mut Random) -> u64 {
    let partitions = run.plan.partitions as u64;
    partition as u64 + partitions * random.below((run.plan.keys / partitions).max(1))
}
