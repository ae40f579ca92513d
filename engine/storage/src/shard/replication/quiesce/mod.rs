//! Pauses a partition and flushes its records, before a truncation, a segment copy or a move.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `Quiescer` type and its dependencies |
//! | `pause` | Quiesces a partition: flushes all its records to segment files and blocks further changes |

pub(in crate::shard) mod pause;
pub(in crate::shard) mod state;
