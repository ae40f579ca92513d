//! Removes files and directories at once, but reclaims their space gradually.
//!
//! Freeing gigabytes or thousands of files at once stalls all other writes to the file system. An obsolete file or
//! directory is therefore renamed to `cores/<core>/dead-<number>`, which is fast, and only that name is queued. Nothing
//! uses it again, so a queued removal cannot hit live data. A start queues the names that the previous run has left.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `FileRemover` type, and the renames that put obsolete files in the queue |
//! | `failed` | The removals that have failed and must be retried |
//! | `queue` | The queue and the pace that the shards of a log directory share |
//! | `reclaim` | Works through the queue, one step at a time |

mod failed;
pub(in crate::shard) mod queue;
mod reclaim;
pub(in crate::shard) mod state;
