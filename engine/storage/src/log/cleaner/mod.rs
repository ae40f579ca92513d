//! Log compaction logic, without I/O.
//!
//! A compaction round has two passes. First [`OffsetMapBuilder`] scans the dirty part of the log and stores each
//! key's latest offset in an [`OffsetMap`]. Then [`RecordFilter`] filters all segments below the map's end
//! offset, and each [`SegmentGroup`] is rewritten as one segment.
//!
//! | Module | Purpose |
//! |---|---|
//! | `plan` | finds the cleanable range, decides whether compaction is due, and groups segments |
//! | `map` | the fixed-size map from key to latest offset |
//! | `map_builder` | fills the map |
//! | `round` | the inputs of a round |
//! | `filter` | selects the batches and records to retain |
//! | `transactions` | tracks aborted transactions and removable markers |
//! | `throttle` | limits the I/O rate |
//! | `swap` | the persisted state that makes segment replacement crash-safe |
//!
//! Invariants:
//! - A record keeps its offset, and a batch keeps its last offset.
//! - A key's latest record is retained unless it is an expired tombstone.
//! - Unreadable batches are retained unchanged.
//! - Repeating a round on its own output, with the same current time, changes nothing.

mod filter;
mod map;
mod map_builder;
mod plan;
mod round;
mod swap;
#[cfg(test)]
mod tests;
mod throttle;
mod transactions;

pub use filter::{BatchRetention, RecordFilter, RoundStats};
pub use map::{KeyHash, OffsetMap};
pub use map_builder::OffsetMapBuilder;
pub use plan::{CleanLimits, Cleanable, CompactionInputs, SegmentGroup, cleanable, groups, is_due};
pub use round::Round;
pub use swap::{SWAP_BYTES_MAX, Swap};
pub use throttle::Throttle;
pub use transactions::{Aborted, Transactions};
