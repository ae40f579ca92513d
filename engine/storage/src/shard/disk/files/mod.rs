//! Opens, caches and flushes segment and index files within the core's descriptor limit.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `SegmentFiles` type, its state and its invariants |
//! | `cache` | An LRU cache of open segment and index files |
//! | `flush` | Flushes segment files and their directory entries |
//! | `opening` | Opens segment files within the descriptor limit |
//! | `unsynced_dirs` | Tracks new directory entries, so that they can be made durable without syncing the whole file system |

pub(in crate::shard) mod cache;
mod flush;
pub(in crate::shard) mod opening;
pub(in crate::shard) mod state;
pub(in crate::shard) mod unsynced_dirs;
