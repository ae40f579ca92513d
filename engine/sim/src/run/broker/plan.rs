//! The plan of a single-broker run, generated from a seed. It is plain data, so a failing run can be shrunk by
//! removing actions.

use std::time::Duration;

use sim_machine::faults::Buggify;
use sim_machine::random::Random;

use super::group_members::{CLASSIC, MEMBERS, NEW};
use super::topics::{LASTING, PASSING};
use crate::run::Op;
use crate::run::backlog::BacklogPlan;
use crate::run::durability::{draw_flush_messages, insert_changes};
use crate::run::plan::{self, Crash, FaultProfile, JUMP_MS_MAX};

/// The number of producers. They differ in `acks` and idempotence.
pub(super) const PRODUCERS: usize = 4;

/// The number of consumer groups whose offsets are committed by clients that have not joined the group.
pub(super) const GROUPS: usize = 2;

/// The exclusive upper bound on one forward skip of the simulated time, in minutes.
const SKIP_MINUTES_MAX: u64 = 180;

/// The exclusive upper bound on a period in which all disk writes fail, in ms.
const OUTAGE_MS_MAX: u64 = 200;

/// The choices for `offsets.retention.minutes`: an hour, or longer than any run.
const OFFSETS_KEPT: [u64; 2] = [60, 7 * 24 * 60];

/// The exclusive upper bound on the number of partition moves between cores.
const MOVES_MAX: u64 = 12;

/// The maximum number of cores.
const CORES_MAX: u64 = 3;

/// The broker's configuration for a run.
#[derive(Clone, Debug)]
pub struct BrokerSetup {
    pub(super) world_seed: u64,
    pub(super) cores: u16,
    pub(super) journal_bytes_first: u64,
    pub(super) journal_bytes: u64,
    pub(super) journal_files: usize,
    /// `offsets.retention.minutes`.
    pub(super) offsets_retention_minutes: u64,
    /// `log.cleaner.delete.retention.ms`.
    pub(super) delete_retention_ms: u64,
    /// The size of each core's key map for compaction, in bytes.
    pub(super) dedupe_bytes: u64,
    /// Whether the plan has [`Act::SetDurability`].
    pub(super) changes_durability: bool,
    pub(super) backlog: BacklogPlan,
    pub(super) weather: FaultProfile,
    pub(super) buggify: Buggify,
}

/// One workload step or fault.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the field names are self-explanatory")]
pub enum Act {
    /// A producer sends some batches to some partitions.
    Produce { producer: usize, draw: u64 },
    /// A consumer reads some partitions for a while.
    Consume { draw: u64 },
    /// A topic is created, reconfigured, given more partitions or deleted.
    Change { topic: usize, draw: u64 },
    /// An operator changes `flush.messages` of a topic that is never deleted.
    SetDurability { flush_messages: u64 },
    /// A client deletes records.
    DeleteRecords { draw: u64 },
    /// A consumer commits an offset.
    Commit { group: usize, topic: usize },
    /// A group's committed offset for a topic is deleted.
    End { group: usize, topic: usize },
    /// A group member sends its next request or leaves. `new` selects the KIP-848 group instead of the classic one.
    Member { number: usize, new: bool, leaves: bool },
    /// A partition, possibly of `__consumer_offsets`, moves to another core.
    Move { draw: u64 },
    /// Advances the virtual time by `ms` milliseconds.
    Wait { ms: u64 },
    /// Time skips ahead, so that all timers due in between fire late.
    Skip { minutes: u64 },
    /// The wall clock jumps.
    Jump { ms: i64 },
    /// Disk faults start or stop: errors, hangs, a full disk or misdirected writes.
    Trouble(plan::Act),
    /// All writes fail briefly while a client commits an offset, which leaves the commit's outcome unknown.
    Outage { ms: u64, group: usize, topic: usize },
    /// The broker stops and restarts.
    Crash(Crash),
}

impl Act {
    /// Returns the consumer group that this action involves, if any.
    pub(super) fn group(&self) -> Option<usize> {
        match self {
            Act::Commit { group, .. } | Act::End { group, .. } | Act::Outage { group, .. } => Some(*group),
            Act::Member { new, .. } => Some(if *new { NEW } else { CLASSIC }),
            _ => None,
        }
    }
}

/// The setup and actions of a run, generated from a seed before the run starts.
#[derive(Clone, Debug)]
pub struct Plan {
    pub(super) scene: BrokerSetup,
    /// The actions, in execution order.
    pub ops: Vec<Op<Act>>,
}

impl Plan {
    /// Generates the plan for a seed, without disk faults.
    #[must_use]
    pub fn of(seed: u64) -> Plan {
        Plan::draw(seed, false)
    }

    /// Generates the plan for a seed, with a disk that fails, hangs, fills up or corrupts data.
    #[must_use]
    pub fn rough(seed: u64) -> Plan {
        Plan::draw(seed, true)
    }

    fn draw(seed: u64, rough: bool) -> Plan {
        let mut random = Random::new(seed);
        let scene = BrokerSetup::draw(&mut random, rough);
        let mut ops = Vec::new();
        for _ in 0..random.within(2..6) {
            if rough && random.coin() {
                let trouble = scene.weather.trouble(&mut random);
                ops.push(Op { after: Duration::ZERO, act: Act::Trouble(trouble) });
            }
            if scene.weather == FaultProfile::Errors && random.coin() {
                let (group, topic) = (random.index(GROUPS), random.index(LASTING));
                let act = Act::Outage { ms: random.within(1..OUTAGE_MS_MAX), group, topic };
                ops.push(Op { after: Duration::ZERO, act });
            }
            for _ in 0..random.within(1..30) {
                let after = Duration::from_micros(random.within(0..4_000));
                ops.push(Op { after, act: act(&mut random) });
            }
            let after = Duration::from_micros(random.within(0..4_000));
            ops.push(Op { after, act: Act::Crash(Crash::draw(scene.weather, &mut random)) });
        }
        // Use a separate generator, so that moves do not change the rest of the seed's plan.
        let mut moves = Random::new(!seed);
        for _ in 0..moves.within(0..MOVES_MAX) {
            let act = Act::Move { draw: moves.bits() };
            ops.insert(moves.index(ops.len()), Op { after: Duration::ZERO, act });
        }
        if scene.changes_durability {
            insert_changes(&mut ops, &mut random, |random| Act::SetDurability {
                flush_messages: draw_flush_messages(random),
            });
        }
        if scene.backlog.is_enabled() {
            // The topics have no retention limit, so add DeleteRecords requests to delete segments whose writes are
            // still deferred.
            insert_changes(&mut ops, &mut random, |random| Act::DeleteRecords { draw: random.bits() });
        }
        Plan { scene, ops }
    }
}

impl BrokerSetup {
    /// Returns the retention time of committed offsets.
    pub(super) fn offsets_retention(&self) -> Duration {
        Duration::from_secs(self.offsets_retention_minutes * 60)
    }

    /// Returns this setup with the `Buggify` fault injection disabled.
    pub(super) fn calm(&self) -> BrokerSetup {
        BrokerSetup { buggify: Buggify::default(), ..self.clone() }
    }

    fn draw(random: &mut Random, rough: bool) -> BrokerSetup {
        let journal_bytes_first = (512 * 1024) << random.within(0..2);
        let weather = match random.within(0..5) {
            0 => FaultProfile::Full,
            1 | 2 => FaultProfile::Damage,
            _ => FaultProfile::Errors,
        };
        BrokerSetup {
            world_seed: random.bits(),
            cores: random.within(1..CORES_MAX + 1) as u16,
            journal_bytes_first,
            journal_bytes: journal_bytes_first << random.within(0..2),
            journal_files: random.within(2..5) as usize,
            offsets_retention_minutes: OFFSETS_KEPT[random.index(2)],
            delete_retention_ms: [0, 20, 1_000, 86_400_000][random.index(4)],
            // The smallest key map holds only three keys, so each compaction round covers only part of the log.
            dedupe_bytes: [72, 512, 1 << 20][random.index(3)],
            weather: if rough { weather } else { FaultProfile::Fair },
            buggify: Buggify::draw(random),
            changes_durability: random.coin(),
            backlog: BacklogPlan::draw(random),
        }
    }
}

/// Returns a random number of cores.
pub(super) fn cores(draw: u64) -> u16 {
    Random::new(draw).within(1..CORES_MAX + 1) as u16
}

fn act(random: &mut Random) -> Act {
    match random.within(0..34) {
        0..12 => Act::Produce { producer: random.index(PRODUCERS), draw: random.bits() },
        12..18 => Act::Consume { draw: random.bits() },
        18..22 => Act::Change { topic: random.index(PASSING), draw: random.bits() },
        22 => Act::DeleteRecords { draw: random.bits() },
        23 => Act::Wait { ms: 1 << random.within(0..10) },
        24 | 25 => Act::Commit { group: random.index(GROUPS), topic: random.index(LASTING) },
        32 => Act::Skip { minutes: random.within(1..SKIP_MINUTES_MAX) },
        33 => Act::Jump { ms: random.within(0..2 * JUMP_MS_MAX) as i64 - JUMP_MS_MAX as i64 },
        26 => Act::End { group: random.index(GROUPS), topic: random.index(LASTING) },
        _ => Act::Member {
            number: random.index(MEMBERS),
            new: random.coin(),
            leaves: random.within(0..16) == 0,
        },
    }
}
