//! The storage interface for replication: roles, high watermarks, leader reads and follower appends.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `ReplicaLog` type and its dependencies |
//! | `replicate` | The storage side of replication |
//! | `tombstones` | Connects replication to each partition's `TombstoneGuard`, whose module explains the rules |

pub(in crate::shard) mod replicate;
pub(in crate::shard) mod state;
pub(in crate::shard) mod tombstones;
