//! Seeded simulation runs. This folder holds the seed search and the crash simulation of one machine's storage.
//! The subfolders hold the other simulation modes.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`plan`], `topic_plan` | the actions and partitions generated from a seed |
//! | `machine` | executes the plan |
//! | `incarnation` | restarts the machine and checks the recovered state against the model |
//! | `topic` | a partition's clients |
//! | `ledger` | the model of a partition's acknowledged batches |
//! | `compaction_model` | the records that compaction may remove |
//! | [`broker`] | simulation of a complete broker with Kafka clients and consumer groups |
//! | [`cluster`] | simulation of a replicated cluster |
//! | [`transactions`] | simulation of transactional producers and `read_committed` consumers |
//! | `backlog` | backlog limits and forced deferral |
//! | `io_limits` | IOPS limits, stated or not, and write-through disks |
//! | `cache` | the limits of the record cache |
//! | `stored_journal` | finds frames and deferred ranges on a stopped machine's disk |
//! | `durability` | changes of `flush.messages`, and the records that a power loss may take |
//! | `erasure` | checks that deleted batches leave the disk |
//! | `fault_atlas` | injected disk corruption and the data loss that it may cause |
//! | `maintenance` | checks of a shard's background work |
//! | [`event_counts`] | coverage counters, which detect runs that exercised too little |
//! | [`search`] | runs many seeds in parallel |
//! | [`act_selection`], [`shrink`] | selects a subset of a plan's actions, and minimizes a failing run |
//!
//! Invariants after every recovery:
//! - Each acknowledged batch is at its offset, unchanged and in order. It has its leader epoch and can be found
//!   by timestamp.
//! - No record that a consumer has read is lost, and no offset is reused.
//! - A power loss takes fewer than `flush.messages` of those records from a relaxed partition.
//! - Retries of idempotent producers are not duplicated.
//! - Log start offsets and committed offsets never decrease.
//! - Corruption may lose data, but the loss is always reported.
//! - Once faults stop, the machine accepts new records, and no file keeps a batch of a deleted segment.

pub mod act_selection;
mod backlog;
pub mod broker;
mod cache;
pub mod cluster;
mod compaction_model;
mod durability;
mod erasure;
pub mod event_counts;
mod fault_atlas;
mod incarnation;
mod io_limits;
mod ledger;
mod machine;
mod maintenance;
pub mod plan;
pub mod search;
pub mod shrink;
mod stored_journal;
mod topic;
mod topic_plan;
pub mod transactions;

use std::time::Duration;

use act_selection::ActSelection;
use event_counts::EventCounts;
use plan::Plan;
use sim_machine::sites::{SiteRates, Sites};

/// One action of a plan and the delay before it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Op<A> {
    /// The virtual time since the previous action.
    pub after: Duration,
    /// The workload step or fault.
    pub act: A,
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The failure, if a check failed.
    pub failure: Option<String>,
    /// The counts of the events in the run.
    pub story: EventCounts,
    /// A hash of all events and their times, which is equal for identical runs.
    pub hash: u64,
}

/// Runs a plan, or only the actions that `keep` selects. With `printed`, prints the trace during the run.
///
/// # Panics
/// If an assertion in the engine fails, which also counts as a failed run.
#[must_use]
pub fn run(plan: &(impl SimulationPlan + ?Sized), keep: Option<&ActSelection>, printed: bool) -> Outcome {
    let calm = keep.is_some_and(|keep| keep.calm);
    let sites = Sites::draw(plan.world_seed(), &plan.site_rates(), calm);
    let (mut outcome, fired) = sites.run(|| plan.carry_out(keep, printed));
    outcome.story.fired = fired;
    outcome
}

/// The plan of a run in any simulation mode.
pub trait SimulationPlan {
    /// Returns the seed for all random choices during the run.
    fn world_seed(&self) -> u64;

    /// Returns the number of actions.
    fn acts(&self) -> usize;

    /// Returns whether the action with this index is a crash.
    fn is_crash(&self, act: usize) -> bool;

    /// Returns the rare code paths that the plan forces at a fixed rate. The rates of all others are random.
    fn site_rates(&self) -> SiteRates {
        Vec::new()
    }

    /// Adjusts the plan to make `event` likely. The event is a counter of [`EventCounts`] or a rare code path that
    /// the simulator can force. The plan stays unchanged if the event needs no special conditions.
    fn aim_at(&mut self, _event: &str) {}

    /// Executes the plan. See [`run`].
    fn carry_out(&self, keep: Option<&ActSelection>, printed: bool) -> Outcome;
}

impl SimulationPlan for Plan {
    fn world_seed(&self) -> u64 {
        self.scene.world_seed
    }

    fn acts(&self) -> usize {
        self.ops.len()
    }

    fn is_crash(&self, act: usize) -> bool {
        self.ops.get(act).is_some_and(|op| matches!(op.act, plan::Act::Crash(_)))
    }

    fn site_rates(&self) -> SiteRates {
        self.scene.backlog.site_rates.clone()
    }

    fn aim_at(&mut self, event: &str) {
        self.scene.backlog.aim_at(event);
    }

    fn carry_out(&self, keep: Option<&ActSelection>, printed: bool) -> Outcome {
        machine::run(self, keep, printed)
    }
}
