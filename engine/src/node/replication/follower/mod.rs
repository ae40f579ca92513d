//! [`Follower`](state::Follower) appends the batches that leaders on other brokers push to this core.
//!
//! | file | responsibility |
//! |---|---|
//! | `state` | the state of `Follower` |
//! | `inbox` | the order in which requests are applied |
//! | `deferred` | how entries that wait for disk I/O are applied concurrently |
//! | `append` | how a follower applies one partition entry |
//! | `prepare` | the checks and truncations before an unusual entry |
//! | `respond` | when a follower responds to the leader |
//! | `divergence` | which truncations a follower refuses |
//! | `set_aside` | which records a follower saves before it truncates |

mod append;
mod deferred;
mod divergence;
mod inbox;
mod prepare;
mod respond;
mod set_aside;
pub(crate) mod state;
