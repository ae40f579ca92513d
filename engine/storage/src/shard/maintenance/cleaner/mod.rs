//! Compacts the closed segments of topics with `cleanup.policy=compact`.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `Cleaner` type, its state and its invariants |
//! | `choose` | The log cleaner's main loop, which repeatedly compacts the core's log with the highest dirty ratio |
//! | `rewrite` | Compaction I/O: reads a segment through a sliding window, and writes the files of the cleaned segment |
//! | `round` | One round of compaction over one partition |
//! | `swap` | Replaces a group of segments with their compacted segment, and recovers from a crash during the swap |

pub(in crate::shard) mod choose;
pub(in crate::shard) mod rewrite;
pub(in crate::shard) mod round;
pub(in crate::shard) mod state;
pub(in crate::shard) mod swap;
