//! Copies the backlog from journal files to segments. `backlog` describes the protocol.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `Backfiller` type |
//! | `pass` | Reads a journal file once for all partitions, and writes what has accumulated |
//! | `staging` | Plans the reads of a pass, and holds their bytes until they are written |
//! | `schedule` | Decides when to backfill, and which partitions |
//! | `space` | Keeps backfill from filling the disk with copies that release no journal file |
//! | `step` | Copies the start of a partition's first deferred range |
//! | `divert` | Copies a backlog to segment files that were set aside |

mod divert;
pub(in crate::shard) mod pass;
pub(in crate::shard) mod schedule;
pub(in crate::shard) mod space;
pub(in crate::shard) mod staging;
pub(in crate::shard) mod state;
pub(in crate::shard) mod step;
