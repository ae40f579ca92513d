//! The broker process: what `ringlog serve` runs. Sockets, threads and files; [`engine::node`] decides.
//!
//! | folder | what |
//! |---|---|
//! | `config` | settings: where they come from and which one wins |
//! | `tls` | encryption, and the files that it needs |
//! | `cores` | where the executors run |
//! | `runtime` | the node's door to executors, clocks, threads and chance |
//! | `net` | sockets and frames; knows no Kafka |
//! | `peer` | connections to other brokers |
//! | `admin` | the broker's own pages: for people, metrics, health |
//! | `start` | joins them: opens the data directory, recovers, starts one executor per core |

pub mod admin;
pub mod config;
pub mod cores;
pub mod net;
pub mod peer;
pub mod runtime;
mod start;
pub mod tls;

/// The version of this build.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The commit that it was built from; `development` where nobody installs it.
pub const COMMIT: &str = env!("RINGLOG_COMMIT");

/// Both.
pub const BUILD: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("RINGLOG_COMMIT"), ")");

pub use config::{Config, Refused, Sources};
pub use start::{PendingRecovery, Running, StartError, leave_first_users, run, start};
