//! The storage engine and all broker logic.
//!
//! The crate is deterministic: it never accesses a clock, file, socket, thread or random source directly. It
//! reaches the outside world through three traits:
//!
//! - [`io::Disk`] for files
//! - [`io::Runtime`] for tasks, clocks, randomness and other cores
//! - [`io::Network`] for connections to other brokers
//!
//! The `store` and `server` crates implement them for a real machine. The `sim` crate implements them with seeded
//! fault injection.

pub mod base;
pub mod config;
pub mod controller;
pub mod fetch;
pub mod group;
pub mod io;
pub mod journal;
pub mod log;
pub mod metadata;
pub mod node;
pub mod partition;
pub mod peer;
pub mod quorum;
pub mod record;
pub mod replica;
pub mod security;
pub mod shard;
pub mod share;
pub mod telemetry;
pub mod txn;
