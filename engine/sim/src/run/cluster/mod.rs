//! One to five brokers that share one metadata log and replicate partitions, each on a machine of its own.
//!
//! | file | what |
//! |---|---|
//! | [`features`] | the workloads and faults from which each seed draws a subset |
//! | [`plan`] | what a seed wants to happen, as data |
//! | `run` | carries it out; in the end everything is healed, and must come to rest |
//! | `machines` · `workload` | starts, stops and faults of the brokers · the partitions and their clients |
//! | `brokers` | the brokers that run, and how clients reach them |
//! | `ledger` | what was sent to a partition, and what its clients were told |
//! | `producer` · `consumer` · `committer` | who writes · reads · commits offsets |
//! | `members` | a consumer group |
//! | `transactor` · `keyed_writer` · `auditor` | the keyed topic's transactional producers · its other producers · its consumer |
//! | `history` | the records that the keyed topic must serve after transactions and compaction |
//! | `fetch` · `read_back` | one Fetch · the final read of every replica at both isolation levels |
//! | `admin` | who creates topics, and deletes records |
//! | `mover` | who gives partitions other replicas |
//! | `look` | what must hold of all replicas at any time, and at rest |
//!
//! What all in-sync replicas had to have when it was acknowledged stays at its offset, whoever leads later. What a consumer saw
//! stays too. No batch of an idempotent producer is there twice. Of a transaction everything counts or nothing, in all partitions and
//! for its offset. Replicas hold the same bytes where they hold the same offset. A
//! healed cluster has all replicas in sync and where they shall be, and shows all that they have, within [`REST`].

mod admin;
mod auditor;
mod brokers;
mod committer;
mod consumer;
pub mod features;
mod fetch;
mod history;
mod keyed_writer;
mod ledger;
mod look;
mod machines;
mod members;
mod mover;
pub mod plan;
mod producer;
mod read_back;
mod run;
mod transactor;
mod workload;

pub use run::REST;

use engine::base::Site;

use super::keep::Keep;
use super::{Outcome, Planned};

impl Planned for plan::Plan {
    fn world_seed(&self) -> u64 {
        self.seed
    }

    fn acts(&self) -> usize {
        self.ops.len()
    }

    fn is_crash(&self, act: usize) -> bool {
        self.ops
            .get(act)
            .is_some_and(|op| matches!(op.act, plan::Act::Stop { how: plan::Shutdown::PowerLoss, .. }))
    }

    fn forced_site(&self) -> Option<(Site, bool)> {
        Some((Site::HighProducerEpoch, self.has(features::Feature::Overflow)))
    }

    fn carry_out(&self, keep: Option<&Keep>, printed: bool) -> Outcome {
        run::run(self, keep, printed)
    }
}
