//! The record cache: keeps recently written and recently read bytes of a shard's files in memory.
//!
//! The cache has its own memory ([`base::io::Disk::take_cache_buffer`]), and three queues:
//!
//! | Queue | Entries | Evicted |
//! |---|---|---|
//! | written | segment blocks and offset index blocks, as the segment writer produced them | oldest first |
//! | pages | aligned 256 KiB *pages* that were read from a segment or a journal file | before written entries, down to an eighth of the cache |
//! | pool pages | pages for which there was no cache memory | when they exceed a quarter of the buffer pool, or the pool runs low |
//!
//! A scan of old data therefore displaces at most the oldest eighth of the written entries. Without cache memory, only
//! the last queue is used. The shares refer to the memory that the cache has, so a cache that is still growing behaves
//! like a full one of its current size.
//!
//! Memory is reused in whole slabs, so making space evicts entries until a slab has none left.
//!
//! Invariants:
//! - An entry holds the bytes that its file has, or will have after backfill, at that position. A component that
//!   replaces or removes such bytes invalidates the entries before its next await.
//! - An invalidation changes the *version* of the partition or journal file. A page is not inserted if its read was
//!   planned under an earlier version, because that read may have used a replaced or reused file.
//! - Nothing waits for cache memory. Bytes for which there is none are not cached.
//! - Cache memory never exceeds its limit through responses: an evicted entry counts until its last reader drops it.
//! - Scrubbing, verification and repair do not use the cache.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `RecordCache` type: memory, eviction and invalidation |
//! | `entries` | The index of the entries, and their eviction order |
//! | `key` | The names of entries and pages |
//! | `pages` | Loads each page once, however many readers need it |
//! | `pins` | Limits the cache memory that unsent responses hold |
//! | `segments` | Stores written bytes, and looks up byte ranges of segments |

pub(in crate::shard) mod entries;
pub(in crate::shard) mod key;
pub(in crate::shard) mod pages;
pub(in crate::shard) mod pins;
pub(in crate::shard) mod segments;
pub(in crate::shard) mod state;
