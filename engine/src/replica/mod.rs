//! Replicas of a partition on several brokers: what its leader knows of the others, and what brokers say about it.
//!
//! | file | decides |
//! |---|---|
//! | `led` | what a follower is sent next, how far all in-sync replicas are, who joins them and who leaves |
//! | `copies` | the bytes between a leader and a follower |
//! | `continuity` | whether a follower can append a copy, or must discard its log first |
//! | `packing` | which of them leave from the log's memory |
//! | `lacks` | those between one that has damage and one that has not |
//! | `verification` | the messages that find an intact replica to rebuild from |
//! | `repair_tracker` | when repair in place has stalled, and which peers lack a corrupt range |
//!
//! Invariants: the high watermark never goes back, and is at most the durable end of each in-sync replica and of each that is about
//! to become one; a replica joins the in-sync ones once it has all that readers have seen.

mod continuity;
mod copies;
mod lacks;
mod led;
mod packing;
mod repair_tracker;
#[cfg(test)]
mod tests;
mod verification;

pub use continuity::Continuity;
pub use copies::{COPY_BYTES_MAX, Copied, Copies, Copy, Manner, Told, Tombstones, What};
pub(crate) use copies::{put_key, take_key, take_offset};
pub use lacks::{Given, Lack};
pub use led::{Led, MissingRecords, Need};
pub use packing::{Lent, Packed, Packing};
pub(crate) use repair_tracker::RepairTracker;
pub use verification::{LogCondition, VerifyLogRequest, VerifyLogResponse};
