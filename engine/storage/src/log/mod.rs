//! The data structures and logic of a partition's log, without I/O.
//!
//! A log is a sequence of segments. Each segment is a file of whole record batches with two sparse indexes, using
//! Kafka's file names and formats.
//!
//! Invariants:
//! - Batches are contiguous: a batch's position is the size of the segment before it was appended.
//! - Offsets increase without overlap, and an append starts at the log end offset.
//! - Replaying batches onto checkpointed state is idempotent: every `apply` and `on_batch` ignores a batch that
//!   it has already seen.
//! - Decoders treat their input as untrusted. They check counts and lengths against the available bytes and never
//!   panic.

pub mod cleaner;
pub mod corruption;
mod cursor;
pub mod epochs;
#[cfg(test)]
mod fixture;
pub mod index;
pub mod integrity;
pub(crate) mod local_retention;
pub mod lost_range;
pub mod names;
pub mod producers;
pub mod repair;
pub mod retention;
pub mod scan;
pub mod scrub;
pub mod segments;
pub mod set_aside;
pub mod timestamp_lookup;

pub use corruption::{CorruptRange, CorruptRanges, CorruptionCause};
pub use cursor::Malformed;
pub use epochs::{EpochEnd, LeaderEpochs};
pub use index::{AbortedTxn, IndexSearch, IndexTail};
pub use producers::ProducerTable;
pub use segments::{Segment, Segments};
