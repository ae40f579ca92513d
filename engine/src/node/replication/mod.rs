//! The local replicas: leading, following, repairing, moving and removing them.
//!
//! | Module | Component | Purpose |
//! |---|---|---|
//! | `repair` | `ReplicaRepair` | Repairs and rebuilds replicas |
//! | `replicas` | `ReplicaManager` | Replica roles, leader appends, replication streams and the ISR |
//! | `follower` | `Follower` | Appends batches from leaders |
//! | `moves` | `PartitionMover` | Moves between cores and log directories; removal of reassigned replicas |
//! | `keep_replicas` | | Keeps replicas in the log directory that has their files |
//! | `quarantine` | | Returns a quarantined replica and its coordinator to service |
//! | `replaced_leader` | | Gives up partitions before a slow disk has stored their leader change |
//! | `set_aside_expiry` | | Counts set-aside records, and deletes those that are redundant |
//! | `deleted_topics` | | Removes the files of deleted topics |

pub(super) mod deleted_topics;
pub(super) mod follower;
pub(super) mod keep_replicas;
pub(super) mod moves;
pub(super) mod quarantine;
pub(super) mod repair;
pub(super) mod replaced_leader;
pub(super) mod replicas;
pub(super) mod set_aside_expiry;
