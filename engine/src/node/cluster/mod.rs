//! Cluster membership and control. Core 0 of each broker represents it in the metadata quorum.
//!
//! | file | responsibility |
//! |---|---|
//! | `bootstrap` | creating or joining a cluster at startup |
//! | `rpc_message`, `rpc_codec` | inter-broker messages and their encoding |
//! | `raft_driver` | driving the voter, publishing committed metadata and dispatching messages |
//! | `raft_inbox` | the queue of incoming Raft messages |
//! | `observe` | fetching committed metadata as an observer, and serving such fetches |
//! | `reconnects` | a voter's metadata fetch over each new connection |
//! | `metadata_repair`, `metadata_copy` | replacing corrupt metadata files with a copy from the active controller |
//! | `rollback`, `rollback_evidence` | detecting a rolled-back directory; preserving the data of a diverged broker |
//! | `sole_voter` | checking that no broker has later metadata than the only voter |
//! | `metadata_response` | encoding metadata fetch responses from shared buffers |
//! | `voters` | adding and replacing voters |
//! | `describe` | reporting the progress of voters and observers |
//! | `propose` | proposing a metadata change to the active controller |
//! | `change_log` | logging leader and ISR changes with their cause |
//! | `liveness` | broker registration, fencing and preferred leader election |
//! | `elections` | electing leaders for leaderless partitions |
//! | `log_query`, `log_report` | querying replica logs before an election |
//! | `upgrade` | raising the metadata version |
//! | `unclean` | unclean leader election |
//! | `unflushed` | tracking topics that may have unflushed acknowledged records |
//! | `reachability` | detecting that the voters cannot connect to this broker |
//! | `disk_health` | reporting a failed, slow or full disk |
//!
//! A standalone broker is a quorum of one. It uses the same code, but does not start the background tasks.

mod ailing;
pub(in crate::node) mod changed;
mod describe;
mod elections;
pub(crate) mod founding;
pub(in crate::node) mod hearing;
mod log_query;
pub(in crate::node) mod log_report;
mod metadata_copy;
mod metadata_repair;
pub(in crate::node) mod news;
mod observe;
pub(crate) mod presence;
pub(crate) mod propose;
mod reachability;
mod reconnects;
mod rollback;
pub(in crate::node) mod rollback_evidence;
mod rpc_codec;
mod sole_voter;
mod unclean;
mod unflushed;
mod upgrade;
pub(crate) mod voice;
mod voters;
pub(crate) mod word;
