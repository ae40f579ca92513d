//! The commands that move replicas and leadership while the cluster stays online.
//!
//! `cluster::controller::balance` computes the plan. This module collects its input and executes it with standard Kafka
//! admin requests.
//!
//! | File | Purpose |
//! |---|---|
//! | `add`, `rebalance`, `decommission`, `maintenance`, `move_partitions` | The commands |
//! | `log_dirs` | Moves replicas between the log directories of a broker |
//! | `survey` | Collects brokers, racks, disk capacities and partition sizes |
//! | `execute` | Executes a plan in steps, and cancels the current step on failure or interruption |
//! | `throttle` | Sets and removes replication throttles |
//! | `voter_handover` | Changes the metadata voters so that the quorum survives a broker's removal |
//! | `show` | Formats a plan as text or JSON |

pub(super) mod add;
pub(super) mod decommission;
mod execute;
mod log_dirs;
pub(super) mod maintenance;
pub(super) mod move_partitions;
pub(super) mod rebalance;
mod show;
pub(super) mod survey;
mod throttle;
mod voter_handover;

/// The flags shared by all commands that reassign replicas.
#[derive(clap::Args, Clone, Copy, Debug)]
pub(super) struct ReassignmentArgs {
    /// Replication throttle per broker, in bytes per second; 0 means unlimited. It is removed when the command ends
    #[arg(long, value_name = "BYTES", default_value_t = 20_000_000)]
    throttle: u64,
    /// Show the plan without executing it
    #[arg(long)]
    dry_run: bool,
}
