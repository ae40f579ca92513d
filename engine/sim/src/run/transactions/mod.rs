//! Transactions over one machine's storage: producers begin, commit and abort, consumers read committed records, and the machine
//! crashes.
//!
//! | file | what |
//! |---|---|
//! | [`plan`] | what a seed wants to happen |
//! | `partitions` | which there are |
//! | `run` | carries it out |
//! | [`trouble`] | what a rough disk does meanwhile |
//! | `model` | what a partition holds, as its clients know it, and what must hold |
//! | `consumer` | takes the records of aborted transactions out of an answer, as Kafka's consumers do |
//!
//! What must hold, after every recovery and of every read in between:
//!
//! - the last stable offset is the high watermark, or where the first transaction begins that is open or whose marker is above it; it
//!   never goes back, unless the log is cut;
//! - who reads committed records is given each of them, and none of a transaction that is open or was aborted;
//! - each open transaction is known, with its producer's epoch and its first offset.
//!
//! On a rough disk a read, a cut or a start may be refused. What is answered must hold all the same, and once the disk is healed all is read
//! that lasting damage does not stand before.

pub(in crate::run) mod consumer;
mod model;
mod partitions;
pub mod plan;
mod run;
pub mod trouble;

pub use plan::Plan;
