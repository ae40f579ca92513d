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

/// The version of this build.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The commit of this build, or `development` for a development build.
pub const COMMIT: &str = env!("RINGLOG_COMMIT");

/// The version and the commit, for display.
pub const BUILD: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("RINGLOG_COMMIT"), ")");

pub use config::{Config, ConfigSources, InvalidConfig};
pub use start::{
    PendingRecovery, RunningBroker, SalvageReport, StartError, StoredDirs, leave_first_users, run, salvage,
    start,
};
