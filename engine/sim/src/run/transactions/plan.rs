//! The plan of a transaction run, generated from a seed.

use std::time::Duration;

use sim_machine::faults::StepSide;
use sim_machine::random::Random;
use sim_machine::sites::SiteRates;

use super::disk_faults::DiskFaultEvent;
use super::partitions::{COMPACTED, PARTITIONS, RETAINED, draw_uncompacted};
use crate::run::act_selection::ActSelection;
use crate::run::backlog::BacklogPlan;
use crate::run::durability::{draw_flush_messages, insert_changes};
use crate::run::plan::StopKind;
use crate::run::{Op, Outcome, SimulationPlan};

/// The number of transactional producers per partition.
pub(super) const PRODUCERS: usize = 4;

/// One workload step or fault. Log positions are given in parts per million of the log's length at that time.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the field names are self-explanatory")]
pub enum Act {
    /// A producer sends batches in its open transaction, in a new one, or with `alone` outside any transaction.
    Send { partition: usize, producer: usize, batches: usize, alone: bool, draw: u64 },
    /// A producer commits or aborts its transaction. If `raises` is set, the marker bumps the producer epoch, as with
    /// a newer `transaction.version`.
    Commit { partition: usize, producer: usize, committed: bool, raises: bool },
    /// A consumer reads committed records.
    Read { partition: usize, at_ppm: u64, bytes: usize },
    /// The log is truncated as if by a new leader.
    Cut { partition: usize, at_ppm: u64 },
    /// An operator changes `flush.messages`.
    SetDurability { partition: usize, flush_messages: u64 },
    /// An idle period.
    Wait { ms: u64 },
    /// The disk's faults change.
    Trouble(DiskFaultEvent),
    /// The machine crashes, immediately or at a disk modification, and restarts with its partitions redistributed
    /// over the cores.
    Crash { end: StopKind, stop: Option<(u64, StepSide)>, spread: u64 },
}

/// The setup and actions of a run, generated from a seed before the run starts.
#[derive(Clone, Debug)]
pub struct Plan {
    pub(super) world_seed: u64,
    pub(super) backlog: BacklogPlan,
    /// The actions, in execution order.
    pub ops: Vec<Op<Act>>,
}

impl Plan {
    /// Generates the plan for a seed.
    #[must_use]
    pub fn of(seed: u64) -> Plan {
        let mut random = Random::new(seed);
        let world_seed = random.bits();
        let mut ops = Vec::new();
        for _ in 0..random.within(3..8) {
            for _ in 0..random.within(4..60) {
                let after = Duration::from_micros(random.within(0..4_000));
                ops.push(Op { after, act: Act::draw(&mut random) });
            }
            let end = [StopKind::Power, StopKind::Power, StopKind::Kill, StopKind::Close][random.index(4)];
            let side = if random.coin() { StepSide::Before } else { StepSide::After };
            let stop = random.coin().then(|| (random.within(1..24), side));
            let after = Duration::from_micros(random.within(0..4_000));
            ops.push(Op { after, act: Act::Crash { end, stop, spread: random.bits() } });
        }
        if random.coin() {
            insert_changes(&mut ops, &mut random, |random| Act::SetDurability {
                partition: draw_uncompacted(random),
                flush_messages: draw_flush_messages(random),
            });
        }
        Plan { world_seed, backlog: BacklogPlan::draw(&mut random), ops }
    }

    /// Generates the plan for a seed, with disk errors, temporarily unreadable blocks and corruption.
    #[must_use]
    pub fn rough(seed: u64) -> Plan {
        let Plan { world_seed, backlog, ops: calm } = Plan::of(seed);
        let mut random = Random::new(!world_seed);
        let every = random.within(4..24);
        let mut ops = Vec::new();
        for op in calm {
            if random.within(0..every) == 0 {
                ops.push(Op { after: Duration::ZERO, act: Act::Trouble(DiskFaultEvent::draw(&mut random)) });
            }
            ops.push(op);
        }
        Plan { world_seed, backlog, ops }
    }
}

impl Act {
    fn draw(random: &mut Random) -> Act {
        let partition = random.index(PARTITIONS);
        let producer = random.index(PRODUCERS);
        match random.within(0..100) {
            0..46 => Act::Send {
                partition,
                producer,
                batches: random.within(1..5) as usize,
                alone: random.within(0..6) == 0,
                draw: random.bits(),
            },
            46..70 => Act::Commit { partition, producer, committed: random.coin(), raises: random.coin() },
            70..92 => Act::Read {
                partition,
                at_ppm: random.within(0..1_000_000),
                bytes: random.within(1..20_000) as usize,
            },
            92..94 if partition != COMPACTED => {
                Act::Cut { partition, at_ppm: random.within(500_000..1_000_000) }
            }
            _ => Act::Wait { ms: random.within(1..100) },
        }
    }
}

impl SimulationPlan for Plan {
    fn world_seed(&self) -> u64 {
        self.world_seed
    }

    fn acts(&self) -> usize {
        self.ops.len()
    }

    fn is_crash(&self, act: usize) -> bool {
        self.ops.get(act).is_some_and(|op| matches!(op.act, Act::Crash { .. }))
    }

    fn site_rates(&self) -> SiteRates {
        self.backlog.site_rates.clone()
    }

    fn aim_at(&mut self, event: &str) {
        self.backlog.aim_at(event);
        for op in self.ops.iter_mut().filter(|_| event == "copies_skipped") {
            if let Act::Send { partition, .. } | Act::Commit { partition, .. } = &mut op.act {
                *partition = RETAINED;
            }
        }
    }

    fn carry_out(&self, keep: Option<&ActSelection>, printed: bool) -> Outcome {
        super::run::run(self, keep, printed)
    }
}
