//! Simulates the metadata quorum alone: 1, 3 or 5 voters plus observers, each with its own disk. Connections are
//! delayed, stall and break, while voters are added or removed and disks are replaced.
//!
//! | Module | Purpose |
//! |---|---|
//! | `plan` | the actions generated from a seed |
//! | `run` | executes the plan, then clears all faults and waits for convergence |
//! | `member` | one voter or observer, with its machine and disk |
//! | `voters` | chooses voter changes, and disks that can be lost safely |
//! | `links` | messages in flight between members |
//! | `invariants` | the checks that run after every event |
//!
//! Invariants:
//! - Each term has at most one leader.
//! - A voter votes for at most one candidate per term and its term never decreases, even across crashes.
//! - Metadata images at the same log position are equal.
//! - Committed entries are never lost, and every later leader has them.
//! - Once faults stop, the quorum converges on one leader and one image, and accepts changes.

mod invariants;
mod links;
mod member;
mod plan;
mod run;
mod voters;

pub use plan::{Act, Plan};

use crate::run::act_selection::ActSelection;
use crate::run::{Outcome, SimulationPlan};

impl SimulationPlan for Plan {
    fn world_seed(&self) -> u64 {
        self.seed
    }

    fn acts(&self) -> usize {
        self.ops.len()
    }

    fn is_crash(&self, act: usize) -> bool {
        self.ops.get(act).is_some_and(|op| matches!(op.act, Act::Crash { .. }))
    }

    fn carry_out(&self, keep: Option<&ActSelection>, printed: bool) -> Outcome {
        run::run(self, keep, printed)
    }
}
