//! The broker process that `ringlog serve` runs. This crate provides the sockets, threads and files; the broker's logic
//! is in [`engine::node`].
//!
//! | Module | Purpose |
//! |---|---|
//! | `config` | Loads settings from files, the environment and flags |
//! | `tls` | TLS sessions, key stores and token signing keys |
//! | `cores` | Chooses the CPUs that the executors run on |
//! | `cgroup` | Reads the container's limits and CPU throttling |
//! | `runtime` | Gives the engine its executor, clocks and randomness |
//! | `net` | Client connections and request framing |
//! | `peer` | Inter-broker connections |
//! | `watchdog` | Detects hung shards, and releases their clients |
//! | `admin` | The HTTP endpoint for the status page, metrics and health checks |
//! | `start` | Startup and shutdown: opens the data directory, starts one executor per core and recovers the logs |

pub mod admin;
mod cgroup;
pub mod config;
pub mod cores;
pub mod net;
pub mod peer;
pub mod runtime;
mod start;
pub mod tls;
mod watchdog;

/// The version of this build.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

static COMMIT: std::sync::OnceLock<&str> = std::sync::OnceLock::new();

/// Sets the commit that this process's brokers report. The binary passes it at startup, because embedding it here would
/// rebuild this crate after every commit. Only the first call has an effect.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

/// The commit given to [`set_commit`], or `development`.
fn commit() -> &'static str {
    COMMIT.get().copied().unwrap_or("development")
}

pub use config::{Config, ConfigSources, InvalidConfig};
pub use start::{
    DiskIops, MemoryLimit, PendingRecovery, Preflight, RunningBroker, SalvageReport, ShardPlan, StartError,
    StoredDirs, ThreadBudget, ThreadLimit, VolatileDir, check_cluster_id, ephemeral_bucket_place,
    leave_first_users, open_bucket, run, salvage, start, stored_image,
};
