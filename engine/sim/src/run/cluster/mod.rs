//! Simulates a cluster of one to five brokers, each on its own machine, with a metadata quorum and replication.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`features`] | the workloads and faults from which each seed draws a subset |
//! | [`plan`] | the actions generated from a seed |
//! | `aim` | plans that cause a given event |
//! | `run` | executes the plan, then clears all faults and waits for convergence |
//! | `recovery` | recovery without help, clean restarts, and a replica that moves while its broker is down |
//! | `closing` | scripted faults in a cluster at rest |
//! | `small_disks` | the sizes of disks that stay small |
//! | `machines` | broker starts, stops and faults |
//! | `retry_time` | how long a disk error may make a clean shutdown fail |
//! | `workload` | the partitions and their clients |
//! | `brokers` | the running brokers and client connections to them |
//! | `ledger` | the model of a partition's sent and acknowledged batches |
//! | `producer`, `consumer`, `committer` | clients that produce, fetch and commit offsets |
//! | `members` | a consumer group |
//! | `queue` | a share group |
//! | `streams`, `streams_commit` | a streams group and its offset commits |
//! | `group_operations` | added partitions, offset resets and member expiry, in a group of any type |
//! | `slow_links` | limited bandwidth for clients and between brokers |
//! | [`overload`] | more load than the links, disks or CPUs carry, and its invariants |
//! | `telemetry` | a client metrics subscription and its client |
//! | [`tiering`] | tiered storage, bucket faults and their invariants |
//! | `transactor`, `keyed_writer` | the keyed topic's transactional and non-transactional producers |
//! | `auditor` | the keyed topic's consumer |
//! | `history` | the records that the keyed topic must serve after transactions and compaction |
//! | `fetch` | a single Fetch request |
//! | `freshness` | a long-lived consumer at the log ends, which must never get stale offsets |
//! | `read_back` | the final read of every replica at both isolation levels |
//! | `admin` | creates topics and deletes records |
//! | `reassigner` | reassigns partitions |
//! | `log_dirs` | moves replicas between log directories |
//! | `invariants` | checks of all replicas, during the run and after convergence |
//!
//! Invariants:
//! - A batch that was acknowledged with `acks=all`, or read by a consumer, keeps its offset across leader
//!   changes.
//! - A planned leader change under overload loses no batch that was acknowledged with `acks=1`.
//! - An acknowledged batch that an unclean election removes from the log is set aside.
//! - Batches of idempotent producers are never duplicated.
//! - A transaction is atomic across its partitions and its offset commit.
//! - Replicas hold the same bytes at the same offset.
//! - Within [`REST`] after faults stop, all replicas are in the ISR and on their assigned brokers, and each high
//!   watermark has reached the log end. Only a follower's probation after a full disk or a hung shard extends that time.
//! - A clean restart sets nothing aside.
//! - A broker starts on a full disk, unless other files have taken its reserve.

mod admin;
mod aim;
mod auditor;
mod brokers;
mod closing;
mod committer;
mod consumer;
pub mod features;
mod fetch;
mod freshness;
mod group_operations;
mod history;
mod invariants;
mod keyed_writer;
mod ledger;
mod log_dirs;
mod machines;
mod members;
mod memory_limits;
pub mod overload;
pub mod plan;
mod producer;
mod queue;
mod read_back;
mod reassigner;
mod recovery;
mod retry_time;
mod run;
mod shared_budgets;
mod slow_links;
mod small_disks;
mod streams;
mod streams_commit;
mod telemetry;
pub mod tiering;
mod transactor;
mod workload;

use base::Site;
pub use run::REST;
use sim_machine::sites::{ALWAYS, SiteRates};

use super::act_selection::ActSelection;
use super::{Outcome, SimulationPlan};

impl SimulationPlan for plan::Plan {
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

    fn site_rates(&self) -> SiteRates {
        let overflow = if self.has(features::Feature::Overflow) { ALWAYS } else { 0 };
        // Without these sites, reads would find most batches before they reach the cache.
        let cache = [Site::WriteAtOnce, Site::EvictTails].map(|site| (site, ALWAYS / 4));
        let cache = if self.has(features::Feature::RecordCache) { &cache[..] } else { &[] };
        let snapshots =
            self.small_disks.filter(|disks| disks.forces_snapshots).map(|_| (Site::ForgetEntries, ALWAYS));
        [&self.backlog.site_rates[..], cache, snapshots.as_slice(), &[(Site::HighProducerEpoch, overflow)]]
            .concat()
    }

    fn aim_at(&mut self, event: &str) {
        aim::aim_at(self, event);
    }

    fn carry_out(&self, keep: Option<&ActSelection>, printed: bool) -> Outcome {
        run::run(self, keep, printed)
    }
}
