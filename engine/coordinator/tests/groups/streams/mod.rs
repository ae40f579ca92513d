//! Streams groups (KIP-1071).

mod assignment;
mod client;
mod membership;
mod topologies;
