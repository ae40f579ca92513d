//! The storage interface for replication: roles, high watermarks, leader reads and follower appends.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `ReplicaLog` type and its dependencies |
//! | `replicate` | The storage side of replication |
//! | `tombstones` | Connects replication to each partition's `TombstoneGuard`, whose module explains the rules |

pub(super) mod replicate;
pub(super) mod state;
pub(super) mod tombstones;
