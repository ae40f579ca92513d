//! A partition's producer state (KIP-98). It detects retries of idempotent producers, which receive the original
//! offset instead of being appended twice.
//!
//! For each producer ID the table holds the epoch and the last five batches, which is the most that a producer
//! may have in flight.
//!
//! | Module | Purpose |
//! |---|---|
//! | `table` | checks a batch's epoch and sequence number |
//! | `txn_boundaries` | updates the table when a transaction begins or ends |
//! | `entries` | the map of resident and evicted producers |
//! | `packed` | the compact form of evicted producers |
//! | `capacity` | the table's size and its limits |
//! | `refused` | keeps an unknown producer's later batches from overtaking a rejected one |
//! | `replaced_log` | keeps a producer's batches in order across a truncation |
//! | `error` | reasons for rejecting a batch or marker |
//! | `entry`, `marker` | the state of one producer |
//! | `displaced` | older batches that are needed to roll the state back to an earlier offset |
//! | `transactions` | open transactions and the last stable offset |
//! | `encoding` | the checkpoint encoding |
//! | `snapshot` | Kafka's `.snapshot` file |
//! | `uploaded` | the state with which a log continues after its uploaded records |
//!
//! Invariants:
//! - Evicting a producer changes only how its entry is held in memory.
//! - Each entry has at most [`BATCHES_KEPT`] batches in offset order.
//! - An entry has the epoch of its newest batch or marker, if there is one.

mod capacity;
mod displaced;
mod encoding;
mod entries;
mod entry;
mod error;
mod marker;
mod packed;
mod refused;
mod replaced_log;
mod snapshot;
mod table;
#[cfg(test)]
mod tests;
mod transactions;
mod txn_boundaries;
mod uploaded;

pub(crate) use capacity::{EVICTION_STEP, ProducerTally, STORED_BYTES_MAX};
pub use entries::PRODUCER_BYTES;
pub use entry::{BATCHES_KEPT, BatchMetadata, NO_COORDINATOR_EPOCH, ProducerEntry};
pub use error::ProducerError;
pub use refused::RefusedBatches;
pub(crate) use snapshot::SNAPSHOT_BYTES_MAX;
pub use table::{OPEN_MAX, ProducerTable, SequenceVerdict};
