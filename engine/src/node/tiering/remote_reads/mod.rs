//! [`RemoteReads`](state::RemoteReads) shows clients one log that spans the bucket and the local disk.
//!
//! The shard's log start offset is only the *local* start. Offsets below it are read from the bucket, and so are
//! uploaded offsets whose local copy is corrupt.
//!
//! | file | responsibility |
//! |---|---|
//! | `state` | the state of `RemoteReads`, and waiting for the bucket with a deadline |
//! | `tiers` | which tier holds an offset, and whether this replica can know that |
//! | `batches` | iterating over the batches of a block |
//! | `read` | reads that never wait, for fetches, share fetches and dead letters |
//! | `headers`, `header_lookups` | background lookups of the epoch and timestamp at an offset |
//! | `times` | timestamp searches across both tiers |
//! | `compare` | which local records are known to be uploaded |
//! | `epochs` | the end offsets of leader epochs that the local log has dropped |
//!
//! Invariants:
//!
//! - An offset is reported as deleted only if this core's metadata proves it. A follower can learn of a higher local
//!   start before it learns of the upload that allowed it, or even that the topic is tiered.
//! - Records that cannot be read cause an empty result or a retriable error. They are never skipped.
//! - A fetch never waits for the bucket outside the purgatory, and every other wait has a deadline.

mod batches;
mod compare;
mod epochs;
mod header_lookups;
mod headers;
pub(crate) mod read;
pub(crate) mod state;
pub(crate) mod tiers;
mod times;
