//! Incremental fetch sessions (KIP-227).
//!
//! A client lists all its partitions in the first Fetch request. Later requests and responses contain only the
//! partitions that changed. [`SessionCache`] holds the state between requests. A connection without a
//! session has a private [`Session`], so that a full fetch also checks only the partitions that changed.
//!
//! Invariants:
//! - A cache never exceeds `slots` sessions or `bytes_max` bytes.
//! - Partitions that returned records move to the end of the session's order, so that no partition starves.
//! - A response omits a partition only if the client already has its current state.
//! - Each partition is either active, or is at the end of its log and watched. A fetch checks only active partitions.

mod cache;
mod state;
#[cfg(test)]
mod tests;
mod watch;

pub(crate) use cache::{SessionCache, SessionError, SessionLimits};
pub(crate) use state::{PartitionFetchParams, PartitionFetchStatus, Session, TopicRef};
pub(crate) use watch::Watchers;
