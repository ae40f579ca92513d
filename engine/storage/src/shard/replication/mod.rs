//! Operations that replication and partition moves need.
//!
//! | Module | Component | Purpose |
//! |---|---|---|
//! | `replica_log` | `ReplicaLog` | The storage interface for replication: roles, high watermarks, leader reads and follower appends |
//! | `replicated_batch` | | Validates the offsets of batches from a leader, and fills the gaps that compaction left between them |
//! | `copier` | `SegmentCopier` | Writes a leader's closed segments directly to a lagging follower's files |
//! | `truncation` | `Truncator` | Truncates or discards a partition's log, and journals the resulting state |
//! | `quiesce` | `Quiescer` | Pauses a partition and flushes its records, before a truncation, a segment copy or a move |
//! | `quiesce_error` | | The error returned when quiescing a partition or journaling its state fails |
//! | `set_aside` | `SetAside` | Keeps truncated records and stray replicas that may be the last copy |
//! | `host` | `PartitionHost` | Adds partitions to the shard, removes them, and moves them between cores |

pub(super) mod copier;
pub(super) mod host;
pub(super) mod quiesce;
pub(super) mod quiesce_error;
pub(super) mod replica_log;
pub(super) mod replicated_batch;
pub(super) mod set_aside;
pub(super) mod truncation;
