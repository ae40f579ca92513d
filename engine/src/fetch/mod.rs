//! Incremental fetch sessions (KIP-227).
//!
//! A client lists all its partitions in the first Fetch request. Later requests and responses contain only the
//! partitions that changed. [`SessionCache`] holds the state between requests.
//!
//! Invariants:
//! - A cache never exceeds `slots` sessions or `bytes_max` bytes.
//! - Partitions that returned records move to the end of the session's order, so that no partition starves.
//! - A response omits a partition only if the client already has its current state.

mod cache;
mod session;
#[cfg(test)]
mod tests;

pub use cache::{SESSION_EVICTION, SESSION_VICTIMS_MAX, SessionCache, SessionError, SessionLimits};
pub use session::{PartitionFetchParams, PartitionFetchStatus, Session, TopicRef};
