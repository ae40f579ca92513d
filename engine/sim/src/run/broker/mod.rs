//! Crash simulation of one complete broker. It runs the same code as `ringlog serve`, and its clients use the
//! Kafka protocol.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`plan`] | the actions generated from a seed |
//! | `aim` | plans that cause a given event |
//! | `machine` | executes the plan, starting and stopping the broker |
//! | `clients` | client connections; every request must get a response or a disconnect |
//! | `topics` | creates, alters, expands and deletes topics |
//! | `partition` | the model of a partition's sent and acknowledged batches |
//! | `producer`, `consumer` | producer and consumer workloads |
//! | `corruption` | injected disk corruption and the data loss that it may cause |
//! | `groups` | group coordinator requests |
//! | `group_members` | consumer group members |
//! | `commits` | the model of committed offsets |
//!
//! Invariants after every restart:
//! - Each acknowledged batch is at its offset, exactly once, unchanged and in order.
//! - No record that a consumer has read is lost, and no offset is reused.
//! - A committed offset is no older than the last acknowledged commit.
//! - Acknowledged topic creations and deletions are in effect.
//! - After disk corruption the broker may return errors, but never wrong records.

mod aim;
mod clients;
mod commits;
mod consumer;
mod corruption;
mod group_members;
mod groups;
mod machine;
mod partition;
pub mod plan;
mod producer;
mod topics;

use sim_machine::sites::SiteRates;

use super::act_selection::ActSelection;
use super::{Outcome, SimulationPlan};

impl SimulationPlan for plan::Plan {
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
        aim::aim_at(self, event);
    }

    fn carry_out(&self, keep: Option<&ActSelection>, printed: bool) -> Outcome {
        machine::run(self, keep, printed)
    }
}
