//! What a partition remembers of its idempotent producers (KIP-98), so that a retry is answered
//! with the original offset instead of being appended twice.
//!
//! Per producer id: its epoch and its last five batches, as many as a producer may have in flight.
//! Invariants: at most [`PRODUCERS_MAX`] entries and [`BATCHES_KEPT`] batches each, whose offsets
//! rise; an entry's epoch is that of its newest batch or marker, if it has any.
//!
//! | file | decides |
//! |---|---|
//! | `table` | what is to be done with a batch |
//! | `ends` | how transactions begin and end |
//! | `error` | why a batch or a marker is refused |
//! | `entry`, `marker` | what is remembered of one producer |
//! | `displaced` | which older batches are kept to go back to an earlier offset |
//! | `transactions` | which transactions are open, and what is below all that are undecided |
//! | `stored` | all of it in a checkpoint |
//! | `snapshot` | Kafka's `.snapshot` file |

mod displaced;
mod ends;
mod entry;
mod error;
mod marker;
mod snapshot;
mod stored;
mod table;
#[cfg(test)]
mod tests;
mod transactions;

pub use entry::{BATCHES_KEPT, BatchMemo, NO_COORDINATOR_EPOCH, ProducerEntry};
pub use error::ProducerError;
pub use table::{OPEN_MAX, PRODUCERS_MAX, ProducerTable, Verdict};
