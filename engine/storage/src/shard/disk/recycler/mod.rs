//! Keeps the files of deleted segments, so that new segments can reuse them.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `FileRecycler` type, its state and its invariants |
//! | `candidates` | The deleted segment files that are kept for a limited time |
//! | `reuse` | Reuses the files of deleted segments for new segments |

mod candidates;
pub(in crate::shard) mod reuse;
pub(in crate::shard) mod state;
