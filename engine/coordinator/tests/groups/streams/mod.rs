//! Streams groups (KIP-1071).

mod assignment;
pub(crate) mod client;
mod membership;
mod topologies;
