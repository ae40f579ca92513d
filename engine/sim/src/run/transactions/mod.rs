//! Simulates transactions on one machine's storage. Producers begin, commit and abort transactions, and consumers
//! read committed records, while the machine crashes and restarts.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`plan`] | the actions generated from a seed |
//! | `partitions` | the partitions of a run |
//! | `run` | executes the plan |
//! | [`disk_faults`] | the disk faults that `--rough` injects |
//! | `model` | a partition's expected contents and invariants |
//! | `consumer` | filters aborted records out of a response, as Kafka's consumers do |
//!
//! Invariants after every recovery and every read:
//! - The last stable offset is the first offset of the earliest transaction that is open or whose marker is above
//!   the high watermark. Without such a transaction it is the high watermark. Only truncation lowers it.
//! - A `read_committed` consumer receives every committed record, and none from an open or aborted transaction.
//! - A power loss takes no acknowledged transactional batch or marker, even from a relaxed topic.
//! - Each open transaction is tracked with its producer epoch and first offset.
//!
//! With disk faults a read, truncation or startup may fail, but successful results must still be correct. Once
//! faults stop, all records before any permanent corruption must be readable.

pub(in crate::run) mod consumer;
pub mod disk_faults;
mod model;
mod partitions;
pub mod plan;
mod run;

pub use plan::Plan;
