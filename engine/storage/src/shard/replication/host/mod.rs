//! Adds partitions to the shard, removes them, and moves them between cores.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `PartitionHost` type and its dependencies |
//! | `file_copy` | Copies a partition's files to another log directory |
//! | `hand_over` | The shard operations that move a partition between two running cores |
//! | `hosting` | Creates and reconfigures the partitions of a shard |
//! | `removal` | Removes the partitions of deleted topics and the replicas that were reassigned |

pub(in crate::shard) mod file_copy;
pub(in crate::shard) mod hand_over;
pub(in crate::shard) mod hosting;
pub(in crate::shard) mod removal;
pub(in crate::shard) mod state;
