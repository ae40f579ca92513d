//! The metadata quorum. [`MetadataQuorum`](state::MetadataQuorum) runs this broker's voter or observer on core 0.
//! [`QuorumClient`](client::QuorumClient) gives every core access to it.
//!
//! A standalone broker is a quorum of one. It uses the same code, but does not start the background tasks.
//!
//! | file | responsibility |
//! |---|---|
//! | `state` | the state of `MetadataQuorum` |
//! | `raft_driver` | driving the voter and publishing committed metadata |
//! | `raft_inbox` | the queue of incoming Raft messages |
//! | `keep_alive` | heartbeats while the voter is blocked |
//! | `observe` | fetching committed metadata as an observer, and serving such fetches |
//! | `preview` | fetching committed metadata into memory while the disk is slow |
//! | `reconnects` | a voter's metadata fetch over each new connection |
//! | `describe` | reporting the progress of voters and observers |
//! | `replica_progress` | the fetch and catch-up times of one voter or observer |
//! | `health` | whether the quorum can afford to lose another node |
//! | `propose` | proposing a metadata change to the active controller |
//! | `turns` | keeping uploads from starving other changes |
//! | `change_log` | logging leader and ISR changes with their cause |
//! | `election_log` | logging changes of the active controller |
//! | `isr_batches` | combining the ISR changes of all cores |
//! | `client` | metadata changes from any core |
//! | `boxed_change` | the form in which `client` forwards a change |
//! | `changes` | deciding and committing one change at a time |
//! | `requested_change` | retrying a client's change until its timeout |
//! | `error` | the errors of metadata changes |
//! | `publisher` | the listener that applies committed metadata on each core |
//! | `metadata_copy` | copying the metadata to a starting broker |
//! | `restored_controller` | comparing a sole dedicated controller's metadata with that of its brokers |
//! | `entry_base` | tying each entry to the history that it continues |
//! | `rollback` | detecting a rolled-back directory; preserving the data of a diverged broker |
//! | `rollback_evidence` | the stored metadata progress of other brokers |
//! | `voter_set` | reading and changing the voter set |

mod boxed_change;
pub(crate) mod change_log;
pub(crate) mod changes;
pub(crate) mod client;
mod describe;
mod election_log;
mod entry_base;
pub(crate) mod error;
pub(crate) mod health;
mod isr_batches;
mod keep_alive;
pub(crate) mod metadata_copy;
mod observe;
mod preview;
pub(crate) mod propose;
pub(crate) mod publisher;
mod raft_driver;
pub(crate) mod raft_inbox;
pub(crate) mod reconnects;
mod replica_progress;
pub(crate) mod requested_change;
pub(crate) mod restored_controller;
mod rollback;
pub(crate) mod rollback_evidence;
pub(crate) mod state;
mod turns;
mod voter_set;
