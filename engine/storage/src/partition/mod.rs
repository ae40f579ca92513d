//! The state of one partition replica: its offsets, its batches in memory and its next segment write.
//!
//! This module only holds state and makes plans. [`crate::shard`] performs the I/O.
//!
//! | File | Contents |
//! |---|---|
//! | `assignment` | the partition's core, role and settings |
//! | `log_offsets` | log start, last stable offset, high watermark and log end |
//! | `hosted` | the `Partition` type, and how appends, commits and flushes change it |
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

pub(crate) mod assignment;
pub(crate) mod cursors;
pub(crate) mod deferred;
pub(crate) mod high_watermark;
pub(crate) mod hosted;
pub(crate) mod in_flight;
pub(crate) mod incoming_segment;
pub(crate) mod log_offsets;
pub(crate) mod next_write;
pub(crate) mod probes;
pub(crate) mod segment_file;
pub(crate) mod segment_writer;
pub(crate) mod stored;
pub(crate) mod tail;
pub(crate) mod tombstones;

pub use assignment::{HostedPartition, Role};
pub use deferred::{DeferredRange, DeferredRanges, JournalAddress};
pub use stored::PartitionState;
