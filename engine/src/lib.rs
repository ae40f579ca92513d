//! The broker: Kafka request handlers, and the drivers of the state machines in the `storage`, `coordinator` and
//! `cluster` crates.
//!
//! Like those crates, it is deterministic: it never accesses a clock, file, socket, thread or random source directly.
//! It reaches the outside world through three traits:
//!
//! - [`base::io::Disk`] for files
//! - [`base::io::Runtime`] for tasks, clocks, randomness and other cores
//! - [`base::io::Network`] for connections to other brokers
//!
//! The `runtime` and `server` crates implement them for a real machine. The `sim-machine` crate implements them with
//! seeded fault injection.

pub mod memory;
pub mod node;
pub mod shard_count;
pub mod telemetry;
