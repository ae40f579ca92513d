//! The implementation of the `ringlog` binary.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`cli`] | Argument parsing, the client and admin commands, and exit codes |
//! | [`log`] | Offline inspection and verification of data directories |
//! | `printable` | Escaping of untrusted text for the terminal |
//!
//! The `server` crate implements the broker. The `perf` crate implements `bench` and `report`. The commands use the
//! Kafka client in the `client` crate.

pub mod cli;
pub mod log;
mod printable;

/// The commit of this build, or `development` for a development build.
const COMMIT: &str = env!("BUILD_COMMIT");

/// The version and the commit, for display.
pub const BUILD: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("BUILD_COMMIT"), ")");
