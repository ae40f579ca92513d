//! [`PartitionMover`](state::PartitionMover) moves partitions to other cores while they stay online, and removes the
//! replicas that were reassigned. [`DirectoryMover`](directory_move::DirectoryMover) moves replicas between log
//! directories.
//!
//! | file | responsibility |
//! |---|---|
//! | `state` | the state of `PartitionMover` |
//! | `run` | crash-safe moves between the cores of one log directory |
//! | `pause`, `produce_gate` | holding Produce requests during a move |
//! | `rebalance` | the moves that keep the cores evenly loaded |
//! | `delete_partition` | removing the partitions of deleted topics |
//! | `remove_replica` | deleting a replica that was reassigned to another broker or log directory |
//! | `retire_replica` | setting such a replica aside if it may be the last copy |
//! | `directory_move` | crash-safe moves between log directories |
//! | `directory_queue` | the stored requests for those moves |
//! | `directory_copy` | the throttled copy of a replica's files |
//! | `endpoints` | the steps of those moves on the source and destination cores |
//! | `abandoned_intent` | removing the marker of such a move after it was abandoned |

pub(in crate::node) mod abandoned_intent;
mod delete_partition;
mod directory_copy;
pub(in crate::node) mod directory_move;
pub(in crate::node) mod directory_queue;
mod endpoints;
mod pause;
mod produce_gate;
mod rebalance;
mod remove_replica;
mod retire_replica;
mod run;
pub(crate) mod state;
