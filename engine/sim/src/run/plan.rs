//! The plan of a storage run, generated from a seed. It is plain data, so a failing run can be shrunk by removing
//! actions.

use std::time::Duration;

use base::Site;
use base::io::{BLOCK, DiskOp};
use metadata::config::CleanerSettings;
use sim_machine::PageCorruption;
use sim_machine::faults::{Buggify, SilentFault, StepSide};
use sim_machine::random::Random;
use sim_machine::sites::ALWAYS;
use storage::shard::ShardSettings;

use super::Op;
use super::backlog::BacklogPlan;
use super::durability::{NEVER_FLUSHED, draw_flush_messages, insert_changes};
use super::machine::{BEAT, BEATS_PER_ROUND};
use super::topic_plan::TopicPlan;

/// The maximum wall clock adjustment in either direction, in ms. The engine treats an adjustment of at least a third
/// of this value as a clock jump.
pub(super) const JUMP_MS_MAX: u64 = 3 * 3_600_000;

/// The producer ID expiration time in ms, which is longer than any run.
const PRODUCER_EXPIRATION_MS: u64 = 30 * 86_400_000;

/// The journal file size in runs with minimal journals.
const TIGHT_BYTES: u64 = 64 * 1024;

/// The segment and journal file size in runs with large batches.
const LARGE_BYTES: u64 = 1 << 20;

/// The minimum segment size in runs that concentrate on deferred segment writes.
const BACKLOG_SEGMENT_BYTES: u32 = 32 * 1024;

/// The number of actions in a run that is repeated with a crash at each disk modification.
const SYSTEMATIC_ACTS: usize = 24;

/// The time after which all sent batches are on disk.
const SETTLED: Duration = Duration::from_millis(60);

/// All kinds of disk operations that can fail.
pub(super) const OPERATIONS: [DiskOp; 12] = [
    DiskOp::Open,
    DiskOp::Allocate,
    DiskOp::Write,
    DiskOp::Read,
    DiskOp::Flush,
    DiskOp::Truncate,
    DiskOp::Rename,
    DiskOp::Remove,
    DiskOp::MakeDir,
    DiskOp::SyncDir,
    DiskOp::List,
    DiskOp::Replace,
];

/// The disk faults that a run injects in addition to crashes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FaultProfile {
    /// No faults other than crashes.
    Fair,
    /// Operations fail or hang.
    Errors,
    /// The disk fills up.
    Full,
    /// Pages are corrupted while the machine is down, and writes are lost or misdirected while it runs.
    Damage,
}

/// The machine's configuration for a run.
#[derive(Clone, Debug)]
pub struct MachineSetup {
    pub(super) world_seed: u64,
    pub(super) cores: u16,
    pub(super) settings: ShardSettings,
    pub(super) cleaner: CleanerSettings,
    pub(super) topics: Vec<TopicPlan>,
    pub(super) backlog: BacklogPlan,
    pub(super) weather: FaultProfile,
    pub(super) buggify: Buggify,
    /// An operation that the disk skips while reporting success.
    pub(super) lie: Option<SilentFault>,
    /// The drift of the wall clock, in parts per million.
    pub(super) drift_ppm: i64,
}

/// The way in which the machine stops.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StopKind {
    /// A power loss, which may lose unflushed data.
    Power,
    /// `kill -9`: the kernel keeps the writes that it has received.
    Kill,
    /// A clean shutdown, followed by a power loss.
    Close,
}

/// An optional crash point, counted in disk-modifying steps from now.
pub type Stop = Option<(u64, StepSide)>;

/// A crash and the events until the machine is running again.
#[derive(Clone, Debug)]
pub struct Crash {
    /// How the machine stops.
    pub end: StopKind,
    /// The step at which to crash, or `None` to crash immediately.
    pub stop: Stop,
    /// The crash points of the interrupted recoveries that precede the complete one.
    pub recoveries: Vec<(u64, StepSide)>,
    /// If set, the seed for redistributing the partitions over the cores.
    pub spread: Option<u64>,
    /// The corruption to inject while the machine is down.
    pub rot: Option<OfflineCorruption>,
}

impl Crash {
    /// Returns the same crash, followed by an undisturbed start.
    pub(super) fn plain(&self) -> Crash {
        Crash { recoveries: Vec::new(), spread: None, rot: None, ..self.clone() }
    }
}

/// The kind of file to corrupt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "each variant is named after its file type")]
pub enum CorruptionTarget {
    Journal,
    Checkpoint,
    Segment,
    Index,
}

/// Corruption that is injected while the machine is down.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OfflineCorruption {
    /// The kind of file to corrupt.
    pub part: CorruptionTarget,
    /// The way in which the page is corrupted.
    pub harm: PageCorruption,
    /// The seed that selects the page.
    pub draw: u64,
}

impl OfflineCorruption {
    /// Whether the machine is idle before it stops, and the corruption hits the last durable frame with a batch.
    pub(super) fn hits_last_frame(&self) -> bool {
        self.part == CorruptionTarget::Journal && self.draw.is_multiple_of(3)
    }
}

/// One workload step or fault. Log positions are given in parts per million of the log's length at that time.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the field names are self-explanatory")]
pub enum Act {
    /// A producer sends some batches at once.
    Produce { topic: usize, batches: usize, draw: u64 },
    /// A client resends one of its recently acknowledged batches, as if the response was lost.
    Again { topic: usize, back: usize },
    /// A consumer reads.
    Read { topic: usize, at_ppm: u64, bytes: usize },
    /// A client deletes records.
    Delete { topic: usize, at_ppm: u64 },
    /// An operator changes the retention settings to values chosen by `draw`.
    Alter { topic: usize, draw: u64 },
    /// An operator changes `flush.messages`.
    SetDurability { topic: usize, flush_messages: u64 },
    /// The log is truncated as if by a new leader, at an offset chosen by `draw`.
    Cut { topic: usize, draw: u64 },
    /// Retention is applied.
    Housekeep,
    /// The wall clock jumps.
    Jump { ms: i64 },
    /// A long idle period.
    Wait { ms: u64 },
    /// Sets the probabilities of disk errors and hangs in parts per million, for one kind of operation or all.
    Errors { eio_ppm: u32, stall_ppm: u32, only: Option<DiskOp> },
    /// Limits the disk to this many more bytes, or removes the limit.
    Room { bytes: Option<u64> },
    /// Sets the probability that a segment or index write is lost or misdirected, in parts per million.
    Stray { ppm: u32 },
    /// Schedules a crash before or after the `step`-th disk modification from now.
    StopAt { step: u64, side: StepSide },
    /// The machine stops and restarts.
    Crash(Crash),
}

/// The setup and actions of a run, generated from a seed before the run starts.
#[derive(Clone, Debug)]
pub struct Plan {
    pub(super) scene: MachineSetup,
    /// The actions, in execution order.
    pub ops: Vec<Op<Act>>,
}

impl Plan {
    /// Generates the plan for a seed, with crashes but without disk faults.
    #[must_use]
    pub fn of(seed: u64) -> Plan {
        Plan::draw(seed, false)
    }

    /// Generates the plan for a seed, with a disk that fails, hangs, fills up or corrupts data.
    #[must_use]
    pub fn rough(seed: u64) -> Plan {
        Plan::draw(seed, true)
    }

    /// Like [`Plan::large`], but with small segments whose files are reused after retention deletes them.
    #[must_use]
    pub fn recycled(seed: u64) -> Plan {
        let mut plan = Plan::large(seed);
        plan.scene.settings.reuse_bytes_min = 0;
        for topic in &mut plan.scene.topics {
            let settings = &mut topic.hosted.settings;
            let segment_bytes = LARGE_BYTES / 2;
            (settings.segment_bytes, settings.retention_bytes) = (segment_bytes as u32, Some(segment_bytes));
        }
        plan
    }

    /// Like [`Plan::of`], but with large batches that are written directly to their segments as extents.
    #[must_use]
    pub fn large(seed: u64) -> Plan {
        let mut plan = Plan::of(seed);
        let scene = &mut plan.scene;
        (scene.settings.journal_bytes_first, scene.settings.journal_bytes) = (LARGE_BYTES, LARGE_BYTES);
        scene.settings.extent_bytes_min = BLOCK;
        for topic in &mut scene.topics {
            topic.leave_uncompacted();
            topic.extents = true;
            let settings = &mut topic.hosted.settings;
            (settings.segment_bytes, settings.flush_messages) = (LARGE_BYTES as u32, 1);
            settings.retention_bytes = settings.retention_bytes.map(|_| 2 * LARGE_BYTES);
        }
        plan
    }

    /// Like [`Plan::of`], but with the fewest and smallest journal files.
    #[must_use]
    pub fn tight(seed: u64) -> Plan {
        let mut plan = Plan::of(seed);
        let settings = &mut plan.scene.settings;
        (settings.journal_bytes_first, settings.journal_bytes) = (TIGHT_BYTES, TIGHT_BYTES);
        settings.journal_files = 2;
        plan
    }

    /// Like [`Plan::tight`], but with relaxed topics that are never flushed. Their frames stay in the page cache,
    /// where later frames overwrite them.
    #[must_use]
    pub fn relaxed(seed: u64) -> Plan {
        let mut plan = Plan::tight(seed);
        for topic in &mut plan.scene.topics {
            (topic.hosted.settings.flush_messages, topic.producer) = (u64::MAX, None);
        }
        plan
    }

    /// Like [`Plan::of`], but all topics are compacted and keep their tombstones.
    #[must_use]
    pub fn compacted(seed: u64) -> Plan {
        let mut plan = Plan::of(seed);
        plan.scene.topics.iter_mut().for_each(TopicPlan::keep_tombstones);
        plan
    }

    /// Changes the plan so that the segment writes of most records are deferred. Batches span several blocks but
    /// always go through the journal, and topics start as durable. Truncations and changes of the cleanup policy
    /// become more frequent.
    #[must_use]
    pub fn with_backlog(mut self) -> Plan {
        let scene = &mut self.scene;
        let random = &mut Random::new(scene.world_seed).split();
        scene.backlog = BacklogPlan::enabled(random);
        if random.coin() {
            // Use large journal files, so that one file holds both truncated batches and the new batches at the same
            // segment positions.
            (scene.settings.journal_bytes_first, scene.settings.journal_bytes) = (LARGE_BYTES, LARGE_BYTES);
            scene.backlog.site_rates.insert(0, (Site::WriteAtOnce, ALWAYS));
        }
        (scene.settings.extent_bytes_min, scene.settings.extent_bytes_min_reused) = (usize::MAX, usize::MAX);
        for topic in &mut scene.topics {
            topic.extents = true;
            let settings = &mut topic.hosted.settings;
            (settings.flush_messages, settings.segment_bytes) =
                (1, settings.segment_bytes.max(BACKLOG_SEGMENT_BYTES));
        }
        let topics = scene.topics.len();
        insert_changes(&mut self.ops, random, |random| match (random.index(topics), random.bits()) {
            (topic, draw) if scene.topics[topic].keys.is_some() => Act::Alter { topic, draw },
            (topic, draw) => Act::Cut { topic, draw },
        });
        self.insert_before_crashes(random, |topic, random| {
            [(); 2].map(|()| Act::Cut { topic, draw: random.bits() })
        });
        self
    }

    /// Turns every crash into a kill, after which even relaxed topics must keep all acknowledged records.
    #[must_use]
    pub fn with_kills(mut self) -> Plan {
        for op in &mut self.ops {
            if let Act::Crash(crash) = &mut op.act {
                *crash = Crash { end: StopKind::Kill, ..crash.plain() };
            }
        }
        self
    }

    /// Makes the disk skip the operation `lie` while reporting success.
    #[must_use]
    pub fn with_silent_fault(mut self, lie: SilentFault) -> Plan {
        self.scene.lie = Some(lie);
        self
    }

    /// Returns a plan with only the first actions of this plan and none of its crashes. The power fails at disk
    /// modification `step` of the workload, or of the following recovery if `recovery` is set.
    #[must_use]
    pub fn stopped_at(&self, step: u64, side: StepSide, recovery: bool) -> Plan {
        let (mut plan, seed) = (self.clone(), self.scene.world_seed);
        plan.ops.retain(|op| !matches!(op.act, Act::Crash(_) | Act::Wait { .. }));
        plan.ops.truncate(SYSTEMATIC_ACTS);
        if recovery {
            let recoveries = vec![(step, side)];
            let crash = Crash { end: StopKind::Power, stop: None, recoveries, spread: Some(seed), rot: None };
            plan.ops.push(Op { after: SETTLED, act: Act::Crash(crash) });
        } else {
            plan.ops.insert(0, Op { after: Duration::ZERO, act: Act::StopAt { step, side } });
            plan.ops.push(Op { after: SETTLED, act: Act::Housekeep });
        }
        plan
    }

    /// Returns whether the plan injects disk faults beyond the loss of unflushed data.
    #[must_use]
    pub fn is_rough(&self) -> bool {
        self.scene.weather != FaultProfile::Fair
    }

    fn draw(seed: u64, rough: bool) -> Plan {
        let mut random = Random::new(seed);
        let mut scene = MachineSetup::draw(&mut random);
        if !rough {
            scene.weather = FaultProfile::Fair;
        }
        if scene.weather == FaultProfile::Damage {
            // Disable compaction, because the checks cannot distinguish records that it removed from records lost to
            // corruption.
            scene.topics.iter_mut().for_each(TopicPlan::leave_uncompacted);
        }
        let mut ops = Vec::new();
        for _ in 0..random.within(3..9) {
            if scene.weather != FaultProfile::Fair && random.coin() {
                ops.push(Op { after: Duration::ZERO, act: scene.weather.trouble(&mut random) });
            }
            for _ in 0..random.within(0..30) {
                let after = Duration::from_micros(random.within(0..4_000));
                ops.push(Op { after, act: scene.act(&mut random) });
            }
            let after = Duration::from_micros(random.within(0..4_000));
            ops.push(Op { after, act: Act::Crash(Crash::draw(scene.weather, &mut random)) });
        }
        let mut plan = Plan { scene, ops };
        plan.scene.backlog = BacklogPlan::draw(&mut random);
        if random.coin() {
            plan.change_durability(&mut random);
        }
        plan
    }

    fn change_durability(&mut self, random: &mut Random) {
        let topics = self.scene.topics.len();
        insert_changes(&mut self.ops, random, |random| Act::SetDurability {
            topic: random.index(topics),
            flush_messages: draw_flush_messages(random),
        });
        self.insert_before_crashes(random, |topic, _| {
            [NEVER_FLUSHED, 1].map(|flush_messages| Act::SetDurability { topic, flush_messages })
        });
    }

    /// Before half of the crashes, inserts two actions on one topic, each followed by a write to that topic. The
    /// crash then hits states that last only until the next checkpoint.
    fn insert_before_crashes(&mut self, random: &mut Random, draw: impl Fn(usize, &mut Random) -> [Act; 2]) {
        for op in std::mem::take(&mut self.ops) {
            if matches!(op.act, Act::Crash(_)) && random.coin() {
                let topic = random.index(self.scene.topics.len());
                for act in draw(topic, random) {
                    self.ops.push(Op { after: Duration::from_micros(random.within(0..8_000)), act });
                    let act = Act::Produce { topic, batches: 2, draw: random.bits() };
                    self.ops.push(Op { after: Duration::ZERO, act });
                }
            }
            self.ops.push(op);
        }
    }
}

impl MachineSetup {
    /// Returns this setup without clock drift and without the `Buggify` fault injection.
    pub(super) fn calm(&self) -> MachineSetup {
        MachineSetup { buggify: Buggify::default(), drift_ppm: 0, ..self.clone() }
    }

    fn draw(random: &mut Random) -> MachineSetup {
        let weather = match random.within(0..4) {
            0 | 1 => FaultProfile::Errors,
            2 => FaultProfile::Full,
            _ => FaultProfile::Damage,
        };
        let cores = random.within(1..3) as u16;
        let large = random.within(0..8) == 0;
        let topics = (0..random.within(1..5)).map(|n| TopicPlan::draw(n, cores, large, random)).collect();
        let journal_bytes_first = (if large { 512 * 1024 } else { 64 * 1024 }) << random.within(0..2);
        let settings = ShardSettings {
            journal_bytes: journal_bytes_first << random.within(0..2),
            journal_bytes_first,
            journal_files: random.within(2..5) as usize,
            frame_bytes_early: [0, 1024, 64 * 1024][random.index(3)],
            extent_bytes_min: [BLOCK, BLOCK, 4 * BLOCK][random.index(3)],
            extent_bytes_min_reused: BLOCK,
            producer_expiration_ms: PRODUCER_EXPIRATION_MS,
            retention_check_interval_ms: (BEAT * BEATS_PER_ROUND).as_millis() as u64,
            ..ShardSettings::default()
        };
        let drift_ppm = if random.within(0..4) == 0 { random.within(0..1_000) as i64 - 500 } else { 0 };
        let buggify = Buggify::draw(random);
        // The smallest key map holds only three keys, so each compaction round covers only part of the log.
        let cleaner = CleanerSettings {
            dedupe_bytes: [72, 512, 1 << 20][random.index(3)],
            io_bytes_per_second: [u64::MAX, u64::MAX, 1 << 20][random.index(3)],
            backoff: Duration::from_millis(random.within(0..2) * 100),
            ..CleanerSettings::default()
        };
        let world_seed = random.bits();
        let buggify = Buggify { few_files: world_seed.is_multiple_of(4), ..buggify };
        let mut scene = MachineSetup {
            world_seed,
            cores,
            settings,
            cleaner,
            topics,
            backlog: BacklogPlan::default(),
            weather,
            buggify,
            lie: None,
            drift_ppm,
        };
        scene.draw_upkeep(&mut random.split());
        scene.settings.journal_fill_bytes = super::io_limits::journal_fill_bytes(world_seed);
        super::erasure::shorten_delay_by_seed(&mut scene.settings, world_seed);
        scene
    }

    /// Chooses the settings of the background tasks.
    fn draw_upkeep(&mut self, random: &mut Random) {
        let settings = &mut self.settings;
        settings.clock_synchronised = random.coin();
        settings.scrub_bytes_per_second = [0, 0, 64 * 1024, 16 << 20][random.index(4)];
        settings.scrub_interval_ms = random.within(0..2) * 100;
    }

    fn act(&self, random: &mut Random) -> Act {
        let topic = random.index(self.topics.len());
        match random.within(0..30) {
            0..16 => Act::Produce { topic, batches: random.within(1..6) as usize, draw: random.bits() },
            16 | 17 => Act::Again { topic, back: random.index(5) },
            18..22 => Act::Read {
                topic,
                at_ppm: random.within(0..1_000_000),
                bytes: random.within(1..60_000) as usize,
            },
            // A quarter of the deletions remove all records.
            22 | 23 => Act::Delete { topic, at_ppm: random.within(0..1_333_333).min(1_000_000) },
            24 => Act::Jump { ms: random.within(0..2 * JUMP_MS_MAX) as i64 - JUMP_MS_MAX as i64 },
            25 => Act::Wait { ms: 1 << random.within(0..24) },
            26 | 27 => Act::Housekeep,
            28 => Act::Cut { topic, draw: random.bits() },
            _ => Act::Alter { topic, draw: random.bits() },
        }
    }
}

impl FaultProfile {
    /// Chooses the next disk fault for this profile.
    pub(super) fn trouble(self, random: &mut Random) -> Act {
        match self {
            FaultProfile::Fair => Act::Housekeep,
            FaultProfile::Errors if random.within(0..3) == 0 => {
                Act::Errors { eio_ppm: 0, stall_ppm: 0, only: None }
            }
            FaultProfile::Errors => {
                let ppm = |random: &mut Random, max: u64| random.within(0..max) as u32;
                let eio_ppm = ppm(random, 100_000);
                let stall_ppm = if random.within(0..4) == 0 { ppm(random, 20_000) } else { 0 };
                let only = random.coin().then(|| OPERATIONS[random.index(OPERATIONS.len())]);
                Act::Errors { eio_ppm, stall_ppm, only }
            }
            FaultProfile::Full => {
                Act::Room { bytes: (random.within(0..3) > 0).then(|| random.within(0..1 << 20)) }
            }
            FaultProfile::Damage => {
                Act::Stray { ppm: if random.coin() { random.within(0..100_000) as u32 } else { 0 } }
            }
        }
    }
}

impl Crash {
    /// Generates a crash that suits the fault profile.
    pub(super) fn draw(weather: FaultProfile, random: &mut Random) -> Crash {
        let side = |random: &mut Random| if random.coin() { StepSide::Before } else { StepSide::After };
        let end = match random.within(0..10) {
            0 => StopKind::Close,
            1 | 2 => StopKind::Kill,
            _ => StopKind::Power,
        };
        let stop = (random.within(0..3) > 0).then(|| (random.within(1..24), side(random)));
        let mut recoveries = Vec::new();
        while random.within(0..3) == 0 {
            recoveries.push((random.within(1..40), side(random)));
        }
        let spread = (random.within(0..4) == 0).then(|| random.bits());
        let rots = weather == FaultProfile::Damage && random.coin();
        let rot = rots.then(|| rot(random));
        Crash { end, stop, recoveries, spread, rot }
    }
}

fn rot(random: &mut Random) -> OfflineCorruption {
    let part = match random.within(0..8) {
        0..3 => CorruptionTarget::Journal,
        3 => CorruptionTarget::Checkpoint,
        4..7 => CorruptionTarget::Segment,
        _ => CorruptionTarget::Index,
    };
    // Never make journals or checkpoints unreadable. Startup would simply fail, which tests nothing.
    let kinds = if matches!(part, CorruptionTarget::Journal | CorruptionTarget::Checkpoint) {
        3
    } else {
        PageCorruption::ALL.len()
    };
    OfflineCorruption { part, harm: PageCorruption::ALL[random.index(kinds)], draw: random.bits() }
}
