//! [`PartitionMover`](state::PartitionMover) moves partitions to other cores while they stay online, and removes the
//! replicas that were reassigned to other brokers.
//!
//! | file | responsibility |
//! |---|---|
//! | `state` | the state of `PartitionMover` |
//! | `run` | crash-safe moves between cores, one partition at a time |
//! | `remove_replica` | deleting a replica that was reassigned to another broker |

mod remove_replica;
mod run;
pub(crate) mod state;
