//! Writes the records that a share group has given up on to its dead-letter topic (KIP-1191).
//!
//! | File | Purpose |
//! |---|---|
//! | `writer` | Reads the original records, and appends the dead letters locally or through another broker |
//! | `topic` | Validates the dead-letter topic, and creates it if permitted |
//!
//! A record is archived only after its dead letter is committed, and an idempotent producer writes it, so a failure
//! neither loses nor duplicates it. As in Kafka, a misconfigured dead-letter topic does not block the group: the dead
//! letters are dropped with an error.

mod topic;
pub(super) mod writer;
