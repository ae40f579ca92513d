//! Writes the records that a share group has given up on to its dead-letter topic (KIP-1191).
//!
//! | File | Purpose |
//! |---|---|
//! | `writer` | Reads the original records, and appends the dead letters locally or through another broker |
//! | `topic` | Validates the dead-letter topic, and creates it if permitted |
//! | `stall` | Why dead letters are waiting |
//!
//! A record is archived only after its dead letter is committed, and an idempotent producer writes it, so a failure
//! neither loses nor duplicates it. Unlike in Kafka, dead letters also wait for a misconfigured topic. They keep their
//! place in the lock limit, so the share partition stops delivering once it has that many.

pub(in crate::node) mod stall;
mod topic;
pub(in crate::node) mod writer;
