//! The delivery state of a share group in one partition (KIP-932), without any I/O.
//!
//! | File | Purpose |
//! |---|---|
//! | `partition` | The state machine: acquisition, acknowledgement, lock expiry and the delivery limit |
//! | `spans` | The range map of unfinished records |
//! | `snapshot` | The durable part of the state, and its encoding |
//! | `dead_letter` | The record batches for a dead-letter topic (KIP-1191) |
//! | `round` | The sequence numbers that make dead letters idempotent |
//!
//! Only unfinished records are tracked. An untracked offset below the end offset is finished, and every offset
//! from the end offset on has yet to be delivered.

mod dead_letter;
mod partition;
mod round;
mod snapshot;
mod spans;
#[cfg(test)]
mod tests;

pub use dead_letter::{DeadLetterBatch, DeadLetterBatchError, DeadLetterContext, dead_letters_after};
pub use partition::{
    AcknowledgeError, AcknowledgeType, Acknowledgement, AcquireRequest, AcquiredRange, LogBatch,
    SharePartition,
};
pub use round::DeadLetterProducer;
pub use snapshot::{DeadLetterCause, DeadLetterRange, ShareSnapshot, UNFINISHED_RECORDS_MAX};
pub use spans::LockOwner;
