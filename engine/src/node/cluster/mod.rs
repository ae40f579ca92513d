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

pub(crate) mod bootstrap;
pub(in crate::node) mod change_log;
mod describe;
mod disk_health;
mod elections;
pub(crate) mod liveness;
mod log_query;
pub(in crate::node) mod log_report;
mod metadata_copy;
mod metadata_repair;
pub(in crate::node) mod metadata_response;
mod observe;
pub(crate) mod propose;
pub(crate) mod raft_driver;
pub(in crate::node) mod raft_inbox;
mod reachability;
mod reconnects;
mod rollback;
pub(in crate::node) mod rollback_evidence;
mod rpc_codec;
pub(crate) mod rpc_message;
mod sole_voter;
mod unclean;
mod unflushed;
mod upgrade;
mod voters;
