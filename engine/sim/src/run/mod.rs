//! Whole runs: one machine, its clients, its crashes, all from one seed.
//!
//! | file | what |
//! |---|---|
//! | [`plan`] | what a seed wants to happen, as data |
//! | `machine` · `life` | carries it out: acts, stops · starts, compares with what was promised |
//! | `topic_plan` | the partitions that it wants |
//! | `topic` · `ledger` | a partition's clients · what they were promised |
//! | `fold` | what compaction may take of that |
//! | [`broker`] | the same of a whole broker, whose clients send frames: groups and their commits are there |
//! | [`cluster`] | the same of three brokers that replicate partitions |
//! | [`transactions`] | the same of producers with transactions, and of who reads committed records |
//! | `atlas` | what is damaged on its disk, and what that may cost |
//! | `upkeep` | what must hold of the work that a shard does by itself |
//! | [`story`] | what happened; a run in which nothing did proves nothing |
//! | [`search`] | many seeds on all cores |
//! | [`keep`] · [`shrink`] | what is left of a plan · leaves out of a failing run what it does not need |
//!
//! After every recovery each acknowledged batch stands at its offset, byte for byte, in order, under its
//! epoch and to be found by its time; nothing that a consumer saw is gone; no offset was given twice; what
//! an idempotent producer sends again is not stored twice; log starts and committed offsets never go back;
//! and in the end a healed machine takes new records. Damage may cost data, but not in silence.

mod atlas;
pub mod broker;
pub mod cluster;
mod fold;
pub mod keep;
mod ledger;
mod life;
mod machine;
pub mod plan;
pub mod search;
pub mod shrink;
pub mod story;
mod topic;
mod topic_plan;
pub mod transactions;
mod upkeep;

use std::time::Duration;

use engine::base::Site;
use keep::Keep;
use plan::Plan;
use story::Story;

use crate::sites::Sites;

/// One act and the time before it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Op<A> {
    /// Virtual time since the one before.
    pub after: Duration,
    /// What.
    pub act: A,
}

/// What came of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// What was wrong.
    pub failure: Option<String>,
    /// What happened.
    pub story: Story,
    /// Equal for equal runs: everything that happened, and when.
    pub hash: u64,
}

/// Runs a plan, or of its acts those that are kept; `printed` prints what happens as it does.
///
/// # Panics
/// If an assertion of the engine fails: that is a failure of the run too.
#[must_use]
pub fn run(plan: &(impl Planned + ?Sized), keep: Option<&Keep>, printed: bool) -> Outcome {
    let calm = keep.is_some_and(|keep| keep.calm);
    let sites = if calm { Sites::default() } else { Sites::draw(plan.world_seed()) };
    let (mut outcome, fired) = sites.force(plan.forced_site()).run(|| plan.carry_out(keep, printed));
    outcome.story.fired = fired;
    outcome
}

/// What a seed wants to happen, in one kind of world or another.
pub trait Planned {
    /// The seed of everything that the plan leaves open.
    fn world_seed(&self) -> u64;

    /// How many acts there are.
    fn acts(&self) -> usize;

    /// Whether the machine crashes with this act.
    fn is_crash(&self, act: usize) -> bool;

    /// A site that the plan decides instead of chance, and whether it always or never fires.
    fn forced_site(&self) -> Option<(Site, bool)> {
        None
    }

    /// Runs it; see [`run`].
    fn carry_out(&self, keep: Option<&Keep>, printed: bool) -> Outcome;
}

impl Planned for Plan {
    fn world_seed(&self) -> u64 {
        self.scene.world_seed
    }

    fn acts(&self) -> usize {
        self.ops.len()
    }

    fn is_crash(&self, act: usize) -> bool {
        self.ops.get(act).is_some_and(|op| matches!(op.act, plan::Act::Crash(_)))
    }

    fn carry_out(&self, keep: Option<&Keep>, printed: bool) -> Outcome {
        machine::run(self, keep, printed)
    }
}
