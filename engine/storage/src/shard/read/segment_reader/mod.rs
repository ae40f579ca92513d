//! Reads bytes and index entries from segment files, with a page cache and read-ahead.
//!
//! It does not interpret or verify record batches.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `SegmentReader` type, its state and its invariants |
//! | `page_cache` | The shard's cache of segment pages, which also tracks pages that are being read or queued for read-ahead |
//! | `pages` | Opens segments, reads their pages through the shard's cache, reads ahead and searches indexes |
//! | `probe` | Limits probes, which are the extra reads issued after a read error |
//! | `range` | Reads a byte range of a segment, up to the first unreadable block |
//! | `read_budget` | The memory budget for multi-page reads |
//! | `read_latency` | Tracks page read times to decide whether the OS page cache would be faster than direct I/O |
//! | `reserve` | Reserves memory from the readers' share of the buffer pool |
//! | `source` | A segment opened for reading |

pub(in crate::shard) mod page_cache;
pub(in crate::shard) mod pages;
pub(in crate::shard) mod probe;
pub(in crate::shard) mod range;
pub(in crate::shard) mod read_budget;
pub(in crate::shard) mod read_latency;
pub(in crate::shard) mod reserve;
pub(in crate::shard) mod source;
pub(in crate::shard) mod state;
