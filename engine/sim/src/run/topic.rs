//! The clients of one partition in a storage run: its producer, consumers and record deletions.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use base::record::{BatchBuilder, BatchHeader, Codec};
use base::{Offset, PartitionKey, ProducerEpoch, ProducerId, Signal, WallMs};
use sim_machine::disk::SimDisk;
use sim_machine::random::Random;
use sim_machine::world::World;
use storage::log::{CorruptRange, CorruptionCause};
use storage::partition::HostedPartition;
use storage::shard::{
    AppendError, DeleteRecords, DeleteRecordsError, FetchError, Shard, Ticket, TruncateError,
};

use super::erasure::BatchHistory;
use super::fault_atlas;
use super::ledger::{Ledger, joined};
use super::topic_plan::{BIG_BYTES, TopicPlan, alter};

/// The time after which the engine retries an unreadable range, in ms.
const UNREADABLE_AGAIN_MS: i64 = 10_000;

/// The maximum number of times that one scan of a log waits for the engine to retry an unreadable range.
const WAITS_MAX: u32 = 40;

/// The number of recent batches per producer for which duplicates are detected, as in Kafka.
const REMEMBERED: usize = 5;

/// The exclusive upper bound on the size of occasional large values, in bytes.
const VALUE_BYTES_MAX: u64 = 2500;

/// The exclusive upper bound on the size of large values in topics that write large batches directly to segments, in
/// bytes.
const VALUE_BYTES_EXTENT: u64 = 30_000;

/// The exclusive upper bound on the size of ordinary values, in bytes.
const VALUE_BYTES_USUAL: u64 = 300;

/// One in this many keyed records is a tombstone.
const TOMBSTONE_EVERY: u64 = 5;

/// The compression codecs used for some keyed batches.
const CODECS: [Codec; 4] = [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

/// A batch that a producer sent.
#[derive(Clone)]
struct SentBatch {
    bytes: Vec<u8>,
    records: i64,
    time: i64,
    /// The base offset that the batch was assigned.
    base: Option<Offset>,
}

/// A command for the producer task.
enum ProducerCommand {
    Batches(usize, u64),
    Again(usize),
    Cut(u64),
}

/// A partition and its clients, which outlive restarts of the machine.
pub(super) struct Topic {
    pub(super) hosted: RefCell<HostedPartition>,
    pub(super) ledger: RefCell<Ledger>,
    pub(super) history: RefCell<BatchHistory>,
    pub(super) duplicates: Cell<u64>,
    /// Whether recovery reported corruption of this partition, so that its contents are no longer checked.
    pub(super) given_up: Cell<bool>,
    /// The number of reads that hit a quarantined range.
    pub(super) fenced: Cell<u64>,
    producer: Option<ProducerId>,
    /// Whether the topic has ever had a `flush.messages` above 1.
    was_relaxed: Cell<bool>,
    big: bool,
    /// The number of distinct keys, if the records have keys, as in a compacted topic.
    keys: Option<u64>,
    value_bytes_max: u64,
    /// One in this many values is large.
    large_every: u64,
    next_sequence: Cell<i32>,
    /// The offset of the last truncation, or 0.
    last_cut: Cell<i64>,
    orders: RefCell<VecDeque<ProducerCommand>>,
    ordered: Signal,
    unanswered: RefCell<VecDeque<SentBatch>>,
    answered: RefCell<VecDeque<SentBatch>>,
}

/// The result of a check, with a failure message as the error.
pub(super) type CheckResult = Result<(), String>;

impl Topic {
    pub(super) fn new(plan: &TopicPlan) -> Topic {
        let settings = &plan.hosted.settings;
        let fifth = u64::from(settings.segment_bytes / 5);
        Topic {
            ledger: RefCell::new(Ledger::new(settings)),
            hosted: RefCell::new(plan.hosted.clone()),
            history: RefCell::default(),
            duplicates: Cell::new(0),
            given_up: Cell::new(false),
            fenced: Cell::new(0),
            producer: plan.producer,
            was_relaxed: Cell::new(settings.is_relaxed()),
            big: plan.big,
            keys: plan.keys,
            value_bytes_max: if plan.extents {
                fifth.min(VALUE_BYTES_EXTENT)
            } else {
                fifth.min(VALUE_BYTES_MAX)
            },
            large_every: if plan.extents { 2 } else { 8 },
            next_sequence: Cell::new(0),
            last_cut: Cell::new(0),
            orders: RefCell::default(),
            ordered: Signal::new(),
            unanswered: RefCell::default(),
            answered: RefCell::default(),
        }
    }

    /// Changes the retention settings, and for a topic with keys also the cleanup policy.
    pub(super) fn alter(&self, shard: &Shard<SimDisk>, random: &mut Random) {
        let settings = {
            let mut hosted = self.hosted.borrow_mut();
            alter(&mut hosted.settings, self.keys.is_some(), random);
            hosted.settings.clone()
        };
        self.ledger.borrow_mut().alter(&settings);
        shard.update(self.key(), settings);
    }

    pub(super) fn key(&self) -> PartitionKey {
        self.hosted.borrow().key
    }

    /// Changes `flush.messages`. A topic with an idempotent producer stays durable, because the simulated producer
    /// cannot handle the loss of its sequence numbers.
    pub(super) fn set_durability(&self, shard: &Shard<SimDisk>, flush_messages: u64) {
        if self.producer.is_some() {
            return;
        }
        self.hosted.borrow_mut().settings.flush_messages = flush_messages;
        self.ledger.borrow_mut().flush_messages = flush_messages;
        self.was_relaxed.set(self.was_relaxed.get() || flush_messages > 1);
        shard.update(self.key(), self.hosted.borrow().settings.clone());
    }

    /// Updates the clients after a crash. An idempotent producer will resend its unacknowledged batches, and any
    /// other producer drops them.
    pub(super) fn crashed(&self, power: bool, awaits_checkpoint: bool) {
        self.orders.borrow_mut().clear();
        if self.producer.is_none() {
            self.unanswered.borrow_mut().clear();
        }
        self.ledger.borrow_mut().begin_incarnation();
        if power && self.was_relaxed.get() {
            self.ledger.borrow_mut().forgive(awaits_checkpoint);
            self.hosted.borrow_mut().leader_epoch.0 += 1;
        }
    }

    /// Makes the producer send `batches` batches, generated from the seed `draw`.
    pub(super) fn order(&self, batches: usize, draw: u64) {
        self.orders.borrow_mut().push_back(ProducerCommand::Batches(batches, draw));
        self.ordered.notify();
    }

    /// Queues a truncation at an offset chosen by `draw`. It runs once the producer's batches are acknowledged.
    pub(super) fn order_cut(&self, draw: u64) {
        self.orders.borrow_mut().push_back(ProducerCommand::Cut(draw));
        self.ordered.notify();
    }

    /// Makes an idempotent producer resend an acknowledged batch.
    pub(super) fn order_again(&self, back: usize) {
        self.orders.borrow_mut().push_back(ProducerCommand::Again(back));
        self.ordered.notify();
    }

    fn next_batch(&self, world: &World, random: &mut Random) -> SentBatch {
        let mut builder = BatchBuilder::new(match self.keys {
            Some(_) if random.within(0..4) == 0 => CODECS[random.index(CODECS.len())],
            _ => Codec::None,
        });
        let records = random.within(1..5) as i64;
        if let Some(id) = self.producer {
            let sequence = self.next_sequence.replace(self.next_sequence.get() + records as i32);
            builder.set_producer(id, ProducerEpoch(0), sequence);
        }
        let time = world.now().wall.0;
        for n in 0..records {
            let len = match self.big {
                true if n == 0 && random.within(0..8) == 0 => BIG_BYTES as usize,
                _ if random.within(0..self.large_every) == 0 => {
                    random.within(0..self.value_bytes_max) as usize
                }
                _ => random.within(0..VALUE_BYTES_USUAL) as usize,
            };
            let value = vec![random.bits() as u8; len];
            match self.keys {
                None => builder.push(time, None, Some(&value), &[]),
                Some(keys) => {
                    let key = random.within(0..keys).to_be_bytes();
                    let is_tombstone = random.within(0..TOMBSTONE_EVERY) == 0;
                    builder.push(time, Some(&key), Some(&value[..]).filter(|_| !is_tombstone), &[]);
                }
            }
        }
        SentBatch { bytes: builder.finish(), records, time, base: None }
    }

    /// Appends one batch and records its offset. Returns `None` if the shard no longer accepts appends.
    async fn send(
        &self,
        world: &World,
        shard: &Shard<SimDisk>,
        sent: &mut SentBatch,
    ) -> Result<Option<Ticket>, String> {
        let key = self.key();
        let appended = loop {
            match shard.append(world.now(), key, &sent.bytes) {
                Ok(appended) => break appended,
                Err(AppendError::Backpressure) => shard.wait_for_capacity().await,
                Err(
                    error @ (AppendError::UnknownPartition
                    | AppendError::LargerThanSegment { .. }
                    | AppendError::Producer(_)),
                ) => return Err(format!("{key}: an append failed: {error}")),
                // The shard cannot store anything at the moment.
                Err(_) => return Ok(None),
            }
        };
        let base = appended.base_offset;
        world.note(&[1, base.0 as u64, sent.bytes.len() as u64], || {
            format!("{key} takes {} records, {} bytes, at {base}", sent.records, sent.bytes.len())
        });
        let mut ledger = self.ledger.borrow_mut();
        let repeated = self.producer.is_some() && sent.base.is_some_and(|old| ledger.holds(old.0));
        if repeated {
            // The batch is already in the log, so the append must return its original offset.
            self.duplicates.set(self.duplicates.get() + 1);
            if sent.base != Some(base) {
                return Err(format!("{key}: a batch at {:?} was sent again and went to {base}", sent.base));
            }
        } else {
            let epoch = self.hosted.borrow().leader_epoch;
            let mut bytes = sent.bytes.clone();
            BatchHeader::peek_mut(&mut bytes).expect("a batch has a header").stamp(base, epoch);
            self.history.borrow_mut().add(&bytes);
            ledger.observe_time(world.trusted_time_range());
            ledger.give(base, sent.records, bytes, epoch, sent.time).map_err(|e| format!("{key}: {e}"))?;
            sent.base = Some(base);
        }
        Ok(Some(appended.ticket))
    }

    /// Runs the producer. It first resends the batches from before the last crash in their original order, and then
    /// executes its commands.
    pub(super) async fn produce(self: Rc<Self>, world: World, shard: Shard<SimDisk>) -> CheckResult {
        let mut resend = self.unanswered.borrow().len();
        loop {
            let wait = self.ordered.wait();
            let order = if resend > 0 { None } else { self.orders.borrow_mut().pop_front() };
            match order {
                None if resend == 0 => {
                    wait.await;
                    continue;
                }
                Some(ProducerCommand::Again(back)) => {
                    if !self.send_again(&world, &shard, back).await? {
                        return Ok(());
                    }
                    continue;
                }
                Some(ProducerCommand::Cut(draw)) => {
                    if !self.cut(&world, &shard, draw).await? {
                        return Ok(());
                    }
                    continue;
                }
                Some(ProducerCommand::Batches(batches, draw)) => {
                    let mut random = Random::new(draw);
                    // Send an oversized batch alone, so that its frame fits into the small journal files of these
                    // runs.
                    for _ in 0..if self.big { 1 } else { batches } {
                        let batch = self.next_batch(&world, &mut random);
                        self.unanswered.borrow_mut().push_back(batch);
                    }
                }
                None => resend = 0,
            }
            if !self.send_all(&world, &shard).await? {
                return Ok(());
            }
        }
    }

    /// Sends all unacknowledged batches and waits for their acknowledgements. Returns false if the shard no longer
    /// accepts appends.
    async fn send_all(&self, world: &World, shard: &Shard<SimDisk>) -> Result<bool, String> {
        let mut tickets = Vec::new();
        let count = self.unanswered.borrow().len();
        for i in 0..count {
            let mut sent = self.unanswered.borrow()[i].clone();
            let ticket = self.send(world, shard, &mut sent).await?;
            self.unanswered.borrow_mut()[i] = sent.clone();
            let Some(ticket) = ticket else { return Ok(false) };
            tickets.push(ticket);
            if self.producer.is_some() && sent.bytes.len().is_multiple_of(10) {
                // Simulate a client that times out and retries.
                self.send(world, shard, &mut sent).await?;
            }
        }
        for ticket in tickets {
            if shard.until_durable(ticket).await.is_err() {
                return Ok(false);
            }
            let sent = self.unanswered.borrow_mut().pop_front().expect("one answer for each batch sent");
            let base = sent.base.expect("an answer has an offset");
            world.note(&[2, base.0 as u64], || format!("{} acknowledges {base}", self.key()));
            self.ledger.borrow_mut().acknowledge(base);
            let mut answered = self.answered.borrow_mut();
            answered.push_back(sent);
            if answered.len() > REMEMBERED {
                answered.pop_front();
            }
        }
        Ok(true)
    }

    async fn send_again(&self, world: &World, shard: &Shard<SimDisk>, back: usize) -> Result<bool, String> {
        if self.producer.is_none() {
            return Ok(true);
        }
        let Some(mut sent) = self.answered.borrow().iter().rev().nth(back).cloned() else { return Ok(true) };
        let Some(ticket) = self.send(world, shard, &mut sent).await? else { return Ok(false) };
        Ok(shard.until_durable(ticket).await.is_ok())
    }

    /// Truncates the log as a new leader would. Returns false if the outcome is unknown.
    async fn cut(&self, world: &World, shard: &Shard<SimDisk>, draw: u64) -> Result<bool, String> {
        let key = self.key();
        let told = |e: String| format!("{key}: {e}");
        // Never truncate a compacted log. Compaction may have removed older records because of the records to be
        // truncated, so those keys would be lost. No real leader asks for such a truncation.
        let places = if self.keys.is_some() { Vec::new() } else { self.ledger.borrow().places() };
        let (Ok(bounds), false) = (shard.bounds(key), places.is_empty()) else { return Ok(true) };
        // Sometimes truncate at the same offset as last time. A segment starts there, so its file name and positions
        // are then reused.
        let repeated = Some(self.last_cut.get()).filter(|at| draw.is_multiple_of(3) && places.contains(at));
        let to = repeated.unwrap_or(places[Random::new(draw).index(places.len())]).max(bounds.log_start.0);
        self.last_cut.set(to);
        self.ledger.borrow_mut().begin_cut(bounds.log_start, to).map_err(told)?;
        self.hosted.borrow_mut().leader_epoch.0 += 1;
        let epoch = self.hosted.borrow().leader_epoch;
        let cut = shard.truncate(key, Offset(to), epoch).await;
        world.note(&[13, to as u64, u64::from(cut.is_ok())], || format!("{key} is cut at {to}: {cut:?}"));
        match cut {
            Ok(()) => {
                let gone = self.ledger.borrow_mut().end_cut();
                self.rewind(gone);
                Ok(true)
            }
            // The outcome is unknown, because the truncation may have been applied only in memory.
            Err(TruncateError::Offline | TruncateError::Disk(_)) => Ok(false),
            // A client has deleted more records meanwhile, or the offset is in a corrupt range.
            Err(
                error @ (TruncateError::OutOfRange { .. }
                | TruncateError::NotBatchBoundary(_)
                | TruncateError::Quarantined(_)),
            ) => {
                let log_start = shard.bounds(key).map_or(0, |bounds| bounds.log_start.0);
                if log_start <= to && !self.is_damaged(world) && !world.has_errors() {
                    return Err(told(error.to_string()));
                }
                self.ledger.borrow_mut().leave_uncut();
                Ok(true)
            }
            Err(error) => Err(told(error.to_string())),
        }
    }

    /// After a truncation, rewinds the producer to the sequence number of the first removed batch.
    fn rewind(&self, gone: Option<Vec<u8>>) {
        let Some(gone) = gone else { return };
        let header = BatchHeader::peek(&gone).expect("a batch has a header");
        self.next_sequence.set(header.base_sequence());
        let first = header.base_offset();
        self.answered.borrow_mut().retain(|sent| sent.base.is_some_and(|base| base < first));
    }

    /// Performs and checks one read at a position in the log.
    pub(super) async fn consume(
        self: Rc<Self>,
        world: World,
        shard: Shard<SimDisk>,
        at_ppm: u64,
        max_bytes: usize,
    ) -> CheckResult {
        let key = self.key();
        let told = |e: String| format!("{key}: {e}");
        let Ok(bounds) = shard.bounds(key) else { return Ok(()) };
        self.ledger.borrow_mut().bounded(bounds.log_start, bounds.high_watermark).map_err(told)?;
        let (start, end) = (bounds.log_start.0, bounds.high_watermark.0);
        if start == end {
            return Ok(());
        }
        let from = start + ((end - start) as u64 * at_ppm / 1_000_000) as i64;
        let cuts = self.ledger.borrow().cuts;
        let began = self.ledger.borrow_mut().begin_read();
        match shard.read(key, Offset(from), max_bytes, true).await {
            // The log was truncated to exactly this offset.
            Ok(now) if now.bounds.high_watermark.0 == from && self.ledger.borrow().was_cut_since(cuts) => {}
            Ok(fetched) => {
                let high_watermark = fetched.bounds.high_watermark.0;
                world.note(&[3, from as u64, fetched.bytes as u64], || {
                    format!("{key} shows {} bytes from {from}, below {high_watermark}", fetched.bytes)
                });
                let bytes = joined::<SimDisk>(&fetched);
                let mut ledger = self.ledger.borrow_mut();
                ledger.observe_time(world.trusted_time_range());
                ledger.show(began, from, high_watermark, &bytes).map_err(told)?;
            }
            // Retention has deleted this offset meanwhile.
            Err(FetchError::OutOfRange(now)) if now.log_start.0 > from => {}
            // The log was truncated.
            Err(FetchError::OutOfRange(now)) if now.high_watermark.0 < end => {}
            Err(FetchError::Disk(_)) if world.has_errors() => {}
            Err(FetchError::Quarantined(range)) => self.meet(&world, &range).map_err(told)?,
            Err(FetchError::Corrupt(_)) if self.is_damaged(&world) => {}
            Err(error) => return Err(format!("{key}: a read at {from} of {start}..{end} failed: {error}")),
        }
        Ok(())
    }

    /// Deletes the records up to a position in the log, or up to the high watermark.
    pub(super) async fn delete(
        self: Rc<Self>,
        world: World,
        shard: Shard<SimDisk>,
        at_ppm: u64,
    ) -> CheckResult {
        let key = self.key();
        let Ok(bounds) = shard.bounds(key) else { return Ok(()) };
        let (start, end) = (bounds.log_start.0, bounds.high_watermark.0);
        let asked = Offset(start + ((end - start) as u64 * at_ppm / 1_000_000) as i64);
        let before = (asked < bounds.high_watermark).then_some(asked);
        self.ledger.borrow_mut().ask_start(asked, before.is_none());
        let cuts = self.ledger.borrow().cuts;
        let answer = shard.retention().delete_records(&[DeleteRecords { key, before }]).await.pop();
        match answer.expect("an answer for the one that was asked") {
            Ok(start) => {
                world.note(&[4, start.0 as u64], || format!("{key} starts at {start}"));
                let mut ledger = self.ledger.borrow_mut();
                // A concurrent truncation may have lowered the high watermark.
                let asked = if ledger.was_cut_since(cuts) { asked.min(start) } else { asked };
                ledger.promise_start(asked, start).map_err(|e| format!("{key}: {e}"))
            }
            Err(DeleteRecordsError::Offline) => Ok(()),
            Err(DeleteRecordsError::OutOfRange { high_watermark, .. }) if high_watermark < asked => Ok(()),
            Err(error) => Err(format!("{key}: deleting below {asked} of {start}..{end} failed: {error}")),
        }
    }

    /// Reads the whole partition and checks it against the ledger. This runs after every recovery.
    pub(super) async fn verify(self: Rc<Self>, world: World, shard: Shard<SimDisk>) -> CheckResult {
        let key = self.key();
        let told = |e: String| format!("{key} after recovery: {e}");
        let bounds = shard.bounds(key).map_err(|e| told(e.to_string()))?;
        let cut = {
            let mut ledger = self.ledger.borrow_mut();
            let cut = ledger.ends_at(bounds.log_start, bounds.high_watermark).map_err(told)?;
            ledger.starts_at(bounds.log_start).map_err(told)?;
            cut
        };
        self.rewind(cut);
        let (mut next, mut waits) = (bounds.log_start.0, 0);
        while next < bounds.high_watermark.0 {
            let epoch = shard.reader().epoch_at(key, Offset(next));
            let written = self.ledger.borrow().epoch_of(next);
            if epoch != written {
                return Err(told(format!("offset {next} is of epoch {epoch:?}, written under {written:?}")));
            }
            let began = self.ledger.borrow_mut().begin_read();
            let fetched = match shard.read(key, Offset(next), 100_000, true).await {
                Ok(fetched) => fetched,
                Err(FetchError::Quarantined(range))
                    if waits < WAITS_MAX && self.is_passing(&world, &range) =>
                {
                    // The disk works again, so wait until the engine retries the range.
                    waits += 1;
                    let until = range.found_at.0 + UNREADABLE_AGAIN_MS - world.now().wall.0;
                    world.skip(Duration::from_millis(u64::try_from(until).unwrap_or(1)));
                    shard.tick(world.now());
                    continue;
                }
                Err(FetchError::Quarantined(range)) => {
                    self.meet(&world, &range).map_err(told)?;
                    next = range.end.0;
                    continue;
                }
                Err(error) => return Err(told(error.to_string())),
            };
            let bytes = joined::<SimDisk>(&fetched);
            let shown = self.ledger.borrow_mut().show(began, next, bounds.high_watermark.0, &bytes);
            next = shown.map_err(told)?;
        }
        // Timestamp lookups do not report quarantined ranges, so skip corrupt partitions.
        if self.is_damaged(&world) {
            return Ok(());
        }
        self.ledger.borrow().read_whole().map_err(told)?;
        for (epoch, end) in self.ledger.borrow().epoch_ends() {
            let known = shard.reader().epoch_end(key, epoch).map_err(|e| told(e.to_string()))?;
            if known.map(|known| (known.epoch, known.end.0)) != Some((epoch, end)) {
                return Err(told(format!(
                    "epoch {epoch:?} ended at {end}, and is said to have at {known:?}"
                )));
            }
        }
        self.verify_times(&world, &shard).await.map_err(told)
    }

    /// Returns whether any of the partition's files was corrupted.
    pub(super) fn is_damaged(&self, world: &World) -> bool {
        let dir = fault_atlas::dir_of(&self.key());
        world.is_damaged(|name| name.starts_with(&dir))
    }

    /// Returns whether a range is quarantined only because of a transient read error.
    fn is_passing(&self, world: &World, range: &CorruptRange) -> bool {
        range.cause == CorruptionCause::Unreadable && world.has_errors() && !self.is_damaged(world)
    }

    /// Checks a quarantined range that a read hit. The range must contain corrupt data, and may contain only a little
    /// intact data.
    fn meet(&self, world: &World, range: &CorruptRange) -> CheckResult {
        self.fenced.set(self.fenced.get() + 1);
        world.note(&[12, range.first.0 as u64, range.end.0 as u64], || {
            format!("{} fences {} to {}: {}", self.key(), range.first, range.end, range.cause.name())
        });
        if self.is_passing(world, range) {
            return Ok(());
        }
        let most = {
            let interval = u64::from(self.hosted.borrow().settings.index_interval_bytes);
            interval + 2 * self.ledger.borrow().largest()
        };
        fault_atlas::judge(world, &self.key(), range, most)
    }

    /// Checks an offset lookup by timestamp against the ledger.
    async fn verify_times(&self, world: &World, shard: &Shard<SimDisk>) -> CheckResult {
        let times = self.ledger.borrow().times();
        if times.is_empty() {
            return Ok(());
        }
        let time =
            times[world.random(|r| r.index(times.len()))] + world.random(|r| r.within(0..3)) as i64 - 1;
        let found =
            shard.reader().offset_for_time(self.key(), WallMs(time).0).await.map_err(|e| e.to_string())?;
        let (found, expected) = (found.map(|f| f.offset.0), self.ledger.borrow().offset_since(time));
        if found == expected {
            return Ok(());
        }
        Err(format!("the first offset of time {time} is told as {found:?}, it is {expected:?}"))
    }
}
