//! The implementation of the `ringlog` binary.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`cli`] | Argument parsing, logging, the console producer and consumer, and `doctor` |
//! | [`log`] | Offline inspection and verification of data directories |
//!
//! The `server` crate implements the broker, `perf` implements `bench` and `report`, and `commands` implements the
//! administrative commands. All commands use the Kafka client in the `client` crate, and the
//! formatting and exit codes in the `text` crate.

pub mod cli;
pub mod log;

/// The commit of this build, or `development` for a development build.
const COMMIT: &str = env!("BUILD_COMMIT");

/// The version and the commit, for display.
pub const BUILD: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("BUILD_COMMIT"), ")");
