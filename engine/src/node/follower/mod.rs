//! [`Follower`](state::Follower) appends the batches that leaders on other brokers push to this core.
//!
//! | file | responsibility |
//! |---|---|
//! | `state` | the state of `Follower` |
//! | `append` | how a follower applies replication requests |
//! | `respond` | when a follower responds to the leader |
//! | `divergence` | which truncations a follower refuses |
//! | `set_aside` | which records a follower saves before it truncates |

mod append;
mod divergence;
mod respond;
mod set_aside;
pub(crate) mod state;
