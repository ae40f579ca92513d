//! Pauses a partition and flushes its records, before a truncation, a segment copy or a move.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `Quiescer` type and its dependencies |
//! | `guard` | Keeps a partition quiesced, for the duration of a task or of a move |
//! | `pause` | Quiesces a partition: flushes all its records to segment files and blocks further changes |

pub(in crate::shard) mod guard;
pub(in crate::shard) mod pause;
pub(in crate::shard) mod state;
