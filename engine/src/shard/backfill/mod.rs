//! Copies the backlog from journal files to segments. `backlog` describes the protocol.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `Backfiller` type |
//! | `schedule` | Decides when to backfill, and which partitions |
//! | `step` | Copies the start of a partition's first deferred range |

pub(super) mod schedule;
pub(super) mod state;
pub(super) mod step;
