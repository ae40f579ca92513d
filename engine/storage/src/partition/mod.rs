//! The state of one partition replica: its offsets, its batches in memory and its next segment write.
//!
//! This module only holds state and makes plans. [`crate::shard`] performs the I/O. The fields of `Partition` are
//! private to this module.
//!
//! | File | Contents |
//! |---|---|
//! | `assignment` | the partition's core, role and settings |
//! | `log_offsets` | log start, last stable offset, high watermark and log end |
//! | `hosted` | the `Partition` type: how it is created, rebuilt and stored, and its invariants |
//! | `access` | read access to a partition, and the parts that other modules may change directly |
//! | `append` | how a batch is appended, made durable and evicted |
//! | `prefetch` | loading a partition into the CPU cache before it is used |
//! | `replication` | changes of the role, the leader epoch and the high watermark |
//! | `active_segment` | opening, preallocating, flushing, sealing and rolling the active segment |
//! | `residue` | the deleted records that remain in a reused segment file |
//! | `maintenance` | the changes made by retention, compaction and backfill |
//! | `replay` | the changes made by recovery |
//! | `locks` | the write lock, the maintenance lock and their guards |
//! | `quiescence` | whether appends are paused for a truncation or a move |
//! | `health` | failed writes and flushes, quarantine and missing files |
//! | `revision` | whether segment files were replaced during a read or a copy |
//! | `lane` | the partition's journal lane and last frame |
//! | `write_queues` | which of the segment writer's queues contain the partition |
//! | `schedule` | when backfill, compaction and orphan cleanup may run next |
//! | `stored` | the state that checkpoints persist |
//! | `high_watermark` | how much of a persisted high watermark is valid after a restart |
//! | `deferred` | the segment ranges whose bytes are still in journal files |
//! | `tail` | the newest durable batches in memory, and their eviction |
//! | `in_flight` | batches that are not yet durable, kept for replication |
//! | `segment_file` | keys and handles of segment files |
//! | `segment_writer` | the write state of the active segment |
//! | `next_write` | planning the next segment write and applying its result |
//! | `incoming_segment` | a closed segment that is being copied from the leader |
//! | `tombstones` | which tombstones and transaction markers other replicas still need |
//! | `cursors` | positions of sequential reads, and read-ahead sizing |
//! | `probes` | the rate limit for extra reads after a read error |

mod access;
mod active_segment;
pub(crate) mod append;
pub(crate) mod assignment;
pub(crate) mod cursors;
pub(crate) mod deferred;
pub(crate) mod health;
pub(crate) mod high_watermark;
pub(crate) mod hosted;
pub(crate) mod in_flight;
pub(crate) mod incoming_segment;
pub(crate) mod lane;
pub(crate) mod locks;
pub(crate) mod log_offsets;
mod maintenance;
pub(crate) mod next_write;
pub(crate) mod prefetch;
pub(crate) mod probes;
pub(crate) mod quiescence;
mod replay;
mod replication;
mod residue;
pub(crate) mod revision;
pub(crate) mod schedule;
pub(crate) mod segment_file;
pub(crate) mod segment_writer;
pub(crate) mod stored;
pub(crate) mod tail;
pub(crate) mod tombstones;
pub(crate) mod write_queues;

pub use assignment::{HostedPartition, Role};
pub use deferred::{DeferredRange, DeferredRanges, JournalAddress};
pub use stored::PartitionState;
