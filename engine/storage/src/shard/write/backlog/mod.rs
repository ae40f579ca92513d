//! Keeps records in their journal files while the disk is saturated, and reads them from there.
//!
//! The segment writer always indexes batches, rolls segments and advances the partition. It may *defer* the copy: it
//! skips the write and records a [`DeferredRange`](crate::partition::DeferredRange) in the partition's state. All
//! deferred ranges together are the *backlog*. The `Backfiller` writes them later, unless retention deletes them first.
//!
//! ```text
//! segment blocks   |....aaaa|aaaabbbb|bbbbbccc|ccc     |    a, b, c: deferred batches
//!                   written  deferred deferred open block
//! ```
//!
//! Invariants:
//! - A range consists of whole blocks that consecutive batches in flushed frames cover. Blocks shared with other
//!   batches and a segment's last block are written as usual, so backfill never rewrites data or sets a file's length.
//!   Extents and relaxed topics are never deferred.
//! - The ranges alone decide where a block is read from. The segment file holds arbitrary bytes in their place.
//! - A range names the journal addresses of its first and last batch. Batches that had the same segment position before
//!   a truncation or a crash lie outside those addresses.
//! - A range shrinks only after the backfilled blocks are flushed. A crash may restore it, which repeats the backfill.
//! - A journal file is retained while a range spans it, and then until neither checkpoint lists it. A read that
//!   overlaps the release of a file is repeated.
//! - A file's *map* locates its batches. It is derived from the frames and rebuilt if it is missing or corrupt, so no
//!   checkpoint waits for it and recovery does not read it.
//!
//! Memory holds a few words per range and per retained file, and a bounded cache of maps.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `Backlog` type, and the decision to defer |
//! | `file_io` | Opens retained journal files, and reads around their bad blocks |
//! | `limit` | Limits the size of the backlog, and the disk space that it wastes |
//! | `locate` | Finds the batches of a deferred range in the maps of the files that it spans |
//! | `map` | The map of one journal file, and its file format |
//! | `map_cache` | Loads, rebuilds, caches and saves maps |
//! | `read` | Reads segment blocks, taking deferred ones from journal files |
//! | `readers` | Tracks the partitions that fetches are reading, to predict whether they will share journal pages |
//! | `shared_pages` | Reads whole journal pages through the record cache when several partitions need them |
//! | `retained` | Restores, lists and releases the retained journal files |

pub(in crate::shard) mod file_io;
pub(in crate::shard) mod limit;
pub(in crate::shard) mod locate;
pub(in crate::shard) mod map;
pub(in crate::shard) mod map_cache;
pub(in crate::shard) mod read;
pub(in crate::shard) mod readers;
pub(in crate::shard) mod retained;
pub(in crate::shard) mod shared_pages;
pub(in crate::shard) mod state;
