//! A segment's sparse offset and time indexes and its aborted transaction index, in Kafka's formats.
//!
//! | `.index` bytes | field | | `.timeindex` bytes | field |
//! |---|---|---|---|---|
//! | 0–3 | offset − base offset | | 0–7 | largest timestamp so far, ms |
//! | 4–7 | position in the `.log` | | 8–11 | last offset of its batch − base offset |
//!
//! A batch is indexed once more than `index.interval.bytes` have been appended since the previous entry. The
//! offset entry holds the batch's *last* offset and its position. If the largest timestamp has increased, a time
//! entry is added at the same point, and also on a roll or a clean shutdown. Both indexes are therefore strictly
//! increasing, and a lookup returns the largest entry that does not exceed the target.
//!
//! Index files grow in whole 4 KiB blocks. Newer entries stay in an [`IndexTail`], in memory and in the
//! checkpoint. A block holds 341⅓ time entries, so an entry can span two blocks.

mod aborted;
mod checksums;
mod entry;
mod interval;
mod search;
mod tail;

pub use aborted::{AbortedIndex, AbortedIndexes, AbortedTxn};
pub use checksums::{GROUP_ENTRIES, GroupChecksums};
pub use entry::{Check, Entry, OffsetEntry, TimeEntry};
pub use interval::{DueEntries, IndexInterval, NO_TIMESTAMP, TimestampOffset};
pub use search::{IndexSearch, SearchStep};
pub use tail::{FileTail, IndexTail, Lookup};
