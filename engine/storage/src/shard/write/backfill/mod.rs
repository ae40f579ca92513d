//! Copies the backlog from journal files to segments. `backlog` describes the protocol.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `Backfiller` type |
//! | `schedule` | Decides when to backfill, and which partitions |
//! | `step` | Copies the start of a partition's first deferred range |

pub(in crate::shard) mod schedule;
pub(in crate::shard) mod state;
pub(in crate::shard) mod step;
