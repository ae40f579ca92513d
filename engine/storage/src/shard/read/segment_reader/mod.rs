//! Reads bytes and index entries from segment files, through the record cache and with read-ahead.
//!
//! It does not interpret or verify record batches.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `SegmentReader` type and its state |
//! | `page_reads` | Tracks the pages that are queued for read-ahead or failed to read |
//! | `pages` | Opens segments, reads their pages through the shard's cache, reads ahead and searches indexes |
//! | `probe` | Limits probes, which are the extra reads issued after a read error |
//! | `range` | Reads a byte range of a segment, up to the first unreadable block |
//! | `read_budget` | The memory budget for multi-page reads |
//! | `reserve` | Reserves memory from the readers' share of the buffer pool |
//! | `source` | A segment opened for reading |

pub(in crate::shard) mod page_reads;
pub(in crate::shard) mod pages;
pub(in crate::shard) mod probe;
pub(in crate::shard) mod range;
pub(in crate::shard) mod read_budget;
pub(in crate::shard) mod reserve;
pub(in crate::shard) mod source;
pub(in crate::shard) mod state;
