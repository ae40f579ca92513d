//! Disposes of deleted segment files, by reusing them or by reclaiming their space gradually.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `FileRecycler` type, its state and its invariants |
//! | `deleted_files` | The queue of deleted files whose disk space has not been reclaimed yet |
//! | `deletion` | Deletes files immediately, but reclaims their space gradually |
//! | `reuse` | Reuses the files of deleted segments for new segments |

pub(in crate::shard) mod deleted_files;
pub(in crate::shard) mod deletion;
pub(in crate::shard) mod reuse;
pub(in crate::shard) mod state;
