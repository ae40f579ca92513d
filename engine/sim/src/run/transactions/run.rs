//! Executes the plan of a transaction run.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use base::io::{BLOCK, IO_BYTES_MAX};
use base::record::{BatchBuilder, BatchHeader, Codec, EndMarker};
use base::{CoreId, LeaderEpoch, Offset, PartitionKey, ProducerEpoch, ProducerId};
use sim_machine::disk::SimDisk;
use sim_machine::faults::CrashPoint;
use sim_machine::joined;
use sim_machine::random::Random;
use sim_machine::start::recover_each;
use sim_machine::world::World;
use storage::partition::HostedPartition;
use storage::shard::{AppendError, Appended, FetchError, Marker, Shard, ShardSettings, TruncateError};

use super::consumer;
use super::disk_faults::{DiskFaultEvent, is_lasting};
use super::model::{AcceptedBatch, BatchRole, Model};
use super::partitions::{PARTITIONS, key_of, settings};
use super::plan::{Act, PRODUCERS, Plan};
use crate::run::Outcome;
use crate::run::act_selection::ActSelection;
use crate::run::backlog::{BacklogPlan, DrawnLimit};
use crate::run::durability::awaits_checkpoint;
use crate::run::event_counts::EventCounts;
use crate::run::io_limits::IoLimitPlan;
use crate::run::plan::StopKind;

const POOL_BYTES: usize = 16 * IO_BYTES_MAX;

/// The tick interval of every shard.
const BEAT: Duration = Duration::from_millis(20);

/// The maximum number of attempts and the retry interval for an append under backpressure.
const TRIES: usize = 50;
const TRY_AGAIN: Duration = Duration::from_millis(1);

/// A machine that does not reach its scheduled crash step within this time is stopped anyway.
const STOP_WITHIN: Duration = Duration::from_millis(60);

/// The number of starts that may fail before disk errors are turned off.
const STARTS_MAX: u32 = 3;

/// A wait that is longer than the engine's retry delay for unreadable ranges.
const ASKED_AGAIN: Duration = Duration::from_secs(11);

/// The epoch of the coordinator that writes markers.
const COORDINATOR_EPOCH: i32 = 3;

struct Partition {
    hosted: HostedPartition,
    model: Rc<RefCell<Model>>,
}

struct Run {
    world: World,
    partitions: Vec<Partition>,
    shards: Vec<Shard<SimDisk>>,
    backlog: BacklogPlan,
    io_limits: IoLimitPlan,
    /// The limit on deferred segment writes with which the machine last started.
    backlog_limit: DrawnLimit,
    story: EventCounts,
    /// Whether disk faults were injected, so that operations may fail.
    is_troubled: bool,
}

pub(super) fn run(plan: &Plan, keep: Option<&ActSelection>, printed: bool) -> Outcome {
    let mut run = Run::new(plan);
    if printed {
        run.world.print_trace();
    }
    let failure = run.all(plan, keep).err();
    run.shards.clear();
    run.world.kill();
    Outcome { failure, story: run.story, hash: run.world.trace_hash() }
}

impl Run {
    fn new(plan: &Plan) -> Run {
        let mut random = Random::new(plan.world_seed ^ 0x7a);
        let partition = |n: usize| {
            let (key, settings) = (key_of(n), settings(n, size_scale(&plan.backlog), &mut random));
            let hosted = HostedPartition {
                topic_name: "test".to_owned(),
                key,
                core: CoreId(0),
                leader_epoch: LeaderEpoch(0),
                settings,
            };
            Partition { hosted, model: Rc::default() }
        };
        let world = World::new(plan.world_seed);
        crate::run::cache::enable_by_seed(&world, plan.world_seed);
        world.faults(|f| f.write_cap = plan.backlog.write_cap);
        Run {
            world,
            backlog: plan.backlog.clone(),
            backlog_limit: DrawnLimit::default(),
            io_limits: IoLimitPlan::of_seed(plan.world_seed),
            partitions: (0..PARTITIONS).map(partition).collect(),
            shards: Vec::new(),
            story: EventCounts::default(),
            is_troubled: false,
        }
    }

    fn all(&mut self, plan: &Plan, keep: Option<&ActSelection>) -> Result<(), String> {
        self.start(plan.world_seed)?;
        for (number, op) in plan.ops.iter().enumerate() {
            if keep.is_some_and(|keep| keep.acts.binary_search(&number).is_err()) {
                continue;
            }
            self.world.pass(op.after);
            self.world.note(&[6, number as u64], || format!("act {number}: {:?}", op.act));
            self.act(&op.act).map_err(|error| format!("act {number}: {error}"))?;
        }
        self.world.kill();
        self.story.crashes += 1;
        DiskFaultEvent::Heal.happen(&self.world);
        self.start(1)?;
        if std::mem::take(&mut self.is_troubled) {
            self.world.pass(ASKED_AGAIN);
            (0..PARTITIONS).try_for_each(|partition| self.verify(partition))?;
        }
        Ok(())
    }

    fn shard(&self, partition: usize) -> (Shard<SimDisk>, PartitionKey) {
        let hosted = &self.partitions[partition].hosted;
        (self.shards[usize::from(hosted.core.0)].clone(), hosted.key)
    }

    fn act(&mut self, act: &Act) -> Result<(), String> {
        match *act {
            Act::Send { partition, producer, batches, alone, draw } => {
                let mut random = Random::new(draw);
                (0..batches)
                    .try_for_each(|_| self.send(partition, id_of(partition, producer), alone, &mut random))
            }
            Act::Commit { partition, producer, committed, raises } => {
                self.end(partition, id_of(partition, producer), committed, raises)
            }
            Act::Read { partition, at_ppm, bytes } => self.read(partition, at_ppm, bytes),
            Act::Cut { partition, at_ppm } => self.cut(partition, at_ppm),
            Act::SetDurability { partition, flush_messages } => {
                let (shard, key) = self.shard(partition);
                let settings = &mut self.partitions[partition].hosted.settings;
                settings.flush_messages = flush_messages;
                shard.update(key, settings.clone());
                Ok(())
            }
            Act::Wait { ms } => {
                self.world.pass(Duration::from_millis(ms));
                Ok(())
            }
            Act::Trouble(ref trouble) => {
                self.is_troubled = true;
                trouble.happen(&self.world);
                Ok(())
            }
            Act::Crash { end, stop, spread } => {
                if let Some((steps, side)) = stop {
                    let step = self.world.persist_steps() + steps;
                    self.world.set_crash_point(Some(CrashPoint { step, side }));
                }
                self.stop(end, stop.is_some())?;
                self.start(spread)
            }
        }
    }

    /// Appends a batch, retrying under backpressure. Returns `None` if the shard does not accept appends.
    fn append(
        &self,
        append: impl Fn(&Shard<SimDisk>) -> Result<Appended, AppendError>,
        partition: usize,
    ) -> Result<Option<Appended>, String> {
        let (shard, _) = self.shard(partition);
        for _ in 0..TRIES {
            match append(&shard) {
                Ok(appended) => return Ok(Some(appended)),
                Err(AppendError::Backpressure) => self.world.pass(TRY_AGAIN),
                // A partition that stays quiesced for a roll on a slow disk reports that it has moved.
                Err(AppendError::Offline | AppendError::Moved) => return Ok(None),
                Err(error) => return Err(format!("an append failed: {error}")),
            }
        }
        Ok(None)
    }

    /// Records an appended batch in the model, and marks it as acknowledged once it is durable.
    fn give(&mut self, partition: usize, appended: Appended, given: AcceptedBatch) -> Result<(), String> {
        let (shard, key) = self.shard(partition);
        let base = appended.base_offset.0;
        self.world.note(&[1, base as u64], || format!("{key} takes {:?} at {base}", given.what));
        let model = self.partitions[partition].model.clone();
        model.borrow_mut().give(base, given)?;
        self.story.acknowledged += 1;
        self.world.spawn(async move {
            if shard.until_durable(appended.ticket).await.is_ok() {
                model.borrow_mut().promise(base);
            }
        });
        Ok(())
    }

    fn send(
        &mut self,
        partition: usize,
        producer: i64,
        alone: bool,
        random: &mut Random,
    ) -> Result<(), String> {
        let client = self.partitions[partition].model.borrow().client(producer);
        let alone = alone && client.open.is_none();
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(ProducerId(producer), ProducerEpoch(client.epoch), client.next_sequence);
        builder.set_transactional(!alone);
        let records = random.within(1..4) as i32;
        for _ in 0..records {
            // Keys are unique, so compaction removes only aborted records.
            let len = random.index(300 * size_scale(&self.backlog) as usize);
            let (key, value) = (random.bits().to_be_bytes(), vec![7; len]);
            builder.push(self.world.now().wall.0, Some(&key), Some(&value), &[]);
        }
        let batch = builder.finish();
        let header = *BatchHeader::peek(&batch).expect("a batch");
        let (shard, key) = self.shard(partition);
        let asked = shard.appender().verification(key, &header);
        if asked.is_some() != (!alone && client.open.is_none()) {
            return Err(format!("a batch of {client:?} is to be verified: {asked:?}"));
        }
        let now = self.world.now();
        let append = |shard: &Shard<SimDisk>| match asked {
            Some(asked) => shard.appender().append_verified(now, key, &batch, asked),
            None => shard.append(now, key, &batch),
        };
        let Some(appended) = self.append(append, partition)? else { return Ok(()) };
        let given = AcceptedBatch {
            end: appended.end.0,
            crc: header.crc(),
            producer,
            epoch: client.epoch,
            next_sequence: client.next_sequence + records,
            flush_messages: if alone { self.partitions[partition].hosted.settings.flush_messages } else { 1 },
            what: if alone { BatchRole::Alone } else { BatchRole::Data },
            promised: false,
        };
        self.give(partition, appended, given)
    }

    fn end(&mut self, partition: usize, producer: i64, committed: bool, raises: bool) -> Result<(), String> {
        let client = self.partitions[partition].model.borrow().client(producer);
        let epoch = client.epoch + i16::from(raises);
        let marker = Marker {
            producer_id: producer,
            producer_epoch: epoch,
            coordinator_epoch: COORDINATOR_EPOCH,
            committed,
            transaction_version: if raises { 2 } else { 0 },
        };
        let (_, key) = self.shard(partition);
        let now = self.world.now();
        let append = |shard: &Shard<SimDisk>| shard.appender().end_transaction(now, key, marker);
        let Some(appended) = self.append(append, partition)? else { return Ok(()) };
        self.story.transactions += u64::from(client.open.is_some());
        let given = AcceptedBatch {
            end: appended.end.0,
            crc: 0,
            producer,
            epoch,
            next_sequence: if raises { 0 } else { client.next_sequence },
            flush_messages: 1,
            what: BatchRole::End(EndMarker { committed, coordinator_epoch: COORDINATOR_EPOCH }),
            promised: false,
        };
        self.give(partition, appended, given)
    }

    /// Performs a `read_committed` read at a position in the log.
    fn read(&mut self, partition: usize, at_ppm: u64, bytes: usize) -> Result<(), String> {
        let (shard, key) = self.shard(partition);
        let bounds = shard.bounds(key).map_err(|error| error.to_string())?;
        let model = self.partitions[partition].model.clone();
        model.borrow_mut().judge(&bounds)?;
        let (start, stable) = (bounds.log_start.0, bounds.last_stable.0);
        let from = start + ((stable - start) as u64 * at_ppm / 1_000_000) as i64;
        self.read_at(partition, from, bytes).map(drop)
    }

    /// Performs and checks one read, and returns the next offset to read.
    fn read_at(&mut self, partition: usize, from: i64, bytes: usize) -> Result<i64, String> {
        let (shard, key) = self.shard(partition);
        let read = async move { shard.read_committed(key, Offset(from), bytes, true).await };
        let fetched = match self.world.run_until_crash_point(read) {
            Some(Ok(fetched)) => fetched,
            // Retention has deleted this offset meanwhile.
            Some(Err(FetchError::OutOfRange(now))) if now.log_start.0 > from => return Ok(now.log_start.0),
            Some(Err(error @ (FetchError::Quarantined(_) | FetchError::Disk(_))))
                if self.is_troubled || is_lasting(&self.world, &key, &error) =>
            {
                self.world.note(&[12, from as u64], || format!("{key} refuses {from}: {error}"));
                self.story.fenced += 1;
                let behind = if let FetchError::Quarantined(range) = error { range.end.0 } else { from };
                return Ok(behind.max(from + 1));
            }
            Some(Err(error)) => return Err(format!("a read at {from} failed: {error}")),
            None => return Ok(i64::MAX),
        };
        let read = joined(&fetched.slices);
        let (seen, next) = consumer::committed(&read, &fetched.aborted)?;
        self.story.read += seen.len() as u64;
        self.story.aborted_named += fetched.aborted.len() as u64;
        let next = next.unwrap_or(fetched.next.0);
        self.world.note(&[3, from as u64, next as u64], || {
            format!("{key} shows {from}..{next}, aborted: {:?}", fetched.aborted)
        });
        let mut model = self.partitions[partition].model.borrow_mut();
        model.judge_read(from, next, &seen, fetched.bounds.last_stable.0)?;
        if next <= from && from < fetched.bounds.last_stable.0 {
            return Err(format!("a read at {from} returned nothing"));
        }
        Ok(next)
    }

    fn cut(&mut self, partition: usize, at_ppm: u64) -> Result<(), String> {
        let (shard, key) = self.shard(partition);
        let bounds = shard.bounds(key).map_err(|error| error.to_string())?;
        let hosted = &mut self.partitions[partition];
        let to = hosted.model.borrow().place(bounds.log_start.0, at_ppm);
        hosted.hosted.leader_epoch.0 += 1;
        let epoch = hosted.hosted.leader_epoch;
        hosted.model.borrow_mut().cutting = Some(to);
        let model = hosted.model.clone();
        let cut =
            self.world.run_until_crash_point(async move { shard.truncate(key, Offset(to), epoch).await });
        self.world.note(&[13, to as u64], || format!("{key} is cut at {to}: {cut:?}"));
        match cut {
            None => {}
            Some(Ok(())) => {
                model.borrow_mut().cut(to);
                self.story.cuts += 1;
            }
            // Retention has deleted this offset, or compaction has removed the batch that began there.
            Some(Err(TruncateError::OutOfRange { .. } | TruncateError::NotBatchBoundary(_))) => {
                model.borrow_mut().cutting = None
            }
            Some(Err(TruncateError::Quarantined(_))) if self.is_troubled => model.borrow_mut().cutting = None,
            // Only a restart reveals whether the truncation took effect.
            Some(Err(TruncateError::Offline | TruncateError::Disk(_))) if self.is_troubled => {
                self.stop(StopKind::Kill, false)?;
                self.start(at_ppm)?;
            }
            Some(Err(error)) => return Err(format!("a cut at {to} failed: {error}")),
        }
        Ok(())
    }

    fn stop(&mut self, end: StopKind, at_step: bool) -> Result<(), String> {
        if end == StopKind::Close {
            for shard in self.shards.clone() {
                let now = self.world.now();
                match self.world.run_until_crash_point(async move { shard.close(now).await }) {
                    Some(Err(_)) if self.is_troubled => break,
                    Some(closed) => closed.map_err(|error| format!("close: {error}"))?,
                    None => break,
                }
                self.story.closes += 1;
            }
        } else if at_step {
            self.world.pass(STOP_WITHIN);
        }
        self.story.stops_at_steps += u64::from(self.world.is_at_crash_point());
        self.story.crashes += 1;
        let awaits_checkpoint = awaits_checkpoint(&self.world, &self.shards);
        for shard in self.shards.drain(..) {
            self.story.count_journal(&shard.stats(), end != StopKind::Close);
            self.backlog_limit.check(&shard, false)?;
        }
        if end == StopKind::Kill {
            self.world.kill();
        } else {
            self.world.crash();
            self.partitions
                .iter()
                .for_each(|partition| partition.model.borrow_mut().lose_power(awaits_checkpoint));
        }
        Ok(())
    }

    /// Starts the machine with its partitions distributed by the seed `spread`, and checks every partition against
    /// its model.
    fn start(&mut self, spread: u64) -> Result<(), String> {
        let mut random = Random::new(spread);
        let cores = random.within(1..3) as u16;
        for partition in &mut self.partitions {
            partition.hosted.core = CoreId(random.index(usize::from(cores)) as u16);
        }
        self.backlog_limit = self.backlog.draw_limit(&self.world);
        let mut refused = 0;
        self.shards = loop {
            match self.boot(cores) {
                Ok(shards) => break shards,
                Err(error) if !self.is_troubled || refused == STARTS_MAX => return Err(error),
                Err(_) => refused += 1,
            }
            self.story.starts_failed += 1;
            self.world.kill();
            if refused == STARTS_MAX {
                DiskFaultEvent::Heal.happen(&self.world);
            }
        };
        self.world.read_clock(true);
        self.shards.iter().for_each(|shard| self.world.run_jobs(shard, BEAT, true));
        (0..PARTITIONS).try_for_each(|partition| self.verify(partition))
    }

    fn boot(&self, cores: u16) -> Result<Vec<Shard<SimDisk>>, String> {
        let hosted: Vec<HostedPartition> = self.partitions.iter().map(|p| p.hosted.clone()).collect();
        let journal_bytes = 256 * 1024;
        let mut settings = ShardSettings {
            scheduler: self.io_limits.apply(&self.world),
            journal_bytes,
            journal_bytes_first: journal_bytes,
            extent_bytes_min: 4 * BLOCK,
            extent_bytes_min_reused: BLOCK,
            retention_check_interval_ms: 100,
            // Keep this time short, so that relaxed partitions stop flushing again between transactions.
            durable_after_transaction: Duration::from_millis(3),
            ..ShardSettings::default()
        };
        self.backlog_limit.apply_to_shard(&mut settings);
        self.world.begin_incarnation(true);
        let world = self.world.clone();
        self.world.run_until(async move {
            let disks: Vec<SimDisk> = (0..cores).map(|_| world.disk(POOL_BYTES)).collect();
            let recovered =
                recover_each(&disks, &hosted, world.now()).await.map_err(|e| format!("recovery: {e}"))?;
            let mut shards = Vec::new();
            for core in recovered.cores {
                shards
                    .push(core.open(settings.clone(), world.now()).await.map_err(|e| format!("open: {e}"))?);
            }
            Ok(shards)
        })
    }

    fn verify(&mut self, partition: usize) -> Result<(), String> {
        let (shard, key) = self.shard(partition);
        let told = |error: String| format!("{key} after recovery: {error}");
        let bounds = shard.bounds(key).map_err(|error| told(error.to_string()))?;
        let model = self.partitions[partition].model.clone();
        model.borrow_mut().ends_at(bounds.high_watermark.0).map_err(told)?;
        model.borrow_mut().judge(&bounds).map_err(told)?;
        for producer in (0..PRODUCERS).map(|producer| id_of(partition, producer)) {
            let client = model.borrow().client(producer);
            let open = shard.appender().open_transaction(key, producer);
            let is = open.map(|open| (open.producer_epoch, open.first_offset.0));
            if is != client.open.map(|first| (client.epoch, first)) {
                return Err(told(format!("producer {producer} is {client:?}, and {open:?} is open")));
            }
        }
        let mut next = bounds.log_start.0;
        while next < bounds.last_stable.0 {
            next = self.read_at(partition, next, 5_000).map_err(told)?;
        }
        Ok(())
    }
}

/// Returns the factor by which values and segments are enlarged. Runs that test the backlog need larger ones, because
/// only whole blocks of a segment can be deferred.
fn size_scale(backlog: &BacklogPlan) -> u32 {
    if backlog.is_enabled() { 8 } else { 1 }
}

fn id_of(partition: usize, producer: usize) -> i64 {
    (100 * (partition + 1) + producer) as i64
}
