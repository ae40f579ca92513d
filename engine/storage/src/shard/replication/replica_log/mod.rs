//! The storage interface for replication: roles, high watermarks, leader reads and follower appends.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `ReplicaLog` type and its dependencies |
//! | `replicate` | The storage side of replication |
//! | `view` | Reads a replica's state and its in-flight batches after one look-up |
//! | `lost_range` | Describes a leader's corrupt range to a follower |
//! | `tombstones` | Connects replication to each partition's `TombstoneGuard`, whose module explains the rules |

mod lost_range;
pub(in crate::shard) mod replicate;
pub(in crate::shard) mod state;
pub(in crate::shard) mod tombstones;
pub(in crate::shard) mod view;
