//! The storage engine of one core: partition logs, the journal (a write-ahead log) and the read path.
//!
//! A [`Shard`] owns the partitions of one core. An append adds a batch to the open journal frame. The group commit
//! writes and flushes the frame, and only then makes its batches visible. After the acknowledgement, the segment writer
//! copies the batches to their segments and takes checkpoints so that journal files can be reused.
//!
//! Terms:
//! - A *frame* is the unit of group commit: one journal write with entries for any number of partitions.
//! - An *extent* is the block-aligned part of large batches, written directly to the segment instead of the journal.
//! - The *open block* is the last, partial 4 KiB block of a partition's active segment.
//! - A *slot* is a partition's index in the shard's partition table.
//!
//! Invariants:
//! - A batch is neither visible nor acknowledged before its frame is durable (for a relaxed topic: written).
//! - For every partition, `log start <= high watermark` and `written end <= high watermark <= log end`.
//! - A frame is durable only when its extents are too. Extents go only to allocated blocks of files with durable
//!   directory entries.
//! - An active segment file receives only full blocks. The open block is kept in memory and in the checkpoint, so the
//!   only copy of acknowledged data is never overwritten.
//! - A journal file is reused only after a checkpoint covers all its frames.
//!
//! Background tasks are `async` over [`crate::io::Disk`]. They never hold a borrow of the state across an await.
//!
//! | module | responsibility |
//! |---|---|
//! | `state` | in-memory state, and the signals between tasks |
//! | `settings` | shard configuration |
//! | `open`, `close` | startup and clean shutdown |
//! | `hosting` | creating, reconfiguring and deleting partitions |
//! | `tasks` | starting the background tasks |
//! | `quiesce` | pausing a partition and journaling its full state |
//! | `truncate` | log truncation |
//! | `committed` | which records of a replica are known to have been committed |
//! | `replicate` | leader-side reads and follower-side appends for replication |
//! | `segment_copy` | copying closed segments from the leader, bypassing the journal |
//! | `tombstones` | which tombstones and transaction markers other replicas still need |
//! | `hand_over` | moving a partition to another core |
//! | `append`, `large` | adding validated batches to the open frame |
//! | `producers` | limits on producer state |
//! | `storage_refusals` | the error for batches that follow a storage error |
//! | `ticket`, `changes` | waiting for durability, and notifying delayed requests |
//! | `journal` | group commit and journal files |
//! | `segments` | writing and deleting segment files |
//! | `checkpoint` | checkpoints, which free journal files |
//! | `reads` | the read path |
//! | `cleaner` | log compaction |
//! | `damage` | detecting and repairing corruption |
//! | `health` | disk failures, free space and clock checks |
//! | `recovery` | recovery at startup |
//! | `invariants` | invariant checks |
//! | `transactions` | transaction verification and markers |
//! | `transfer` | multi-buffer writes |

mod append;
mod changes;
mod checkpoint;
mod cleaner;
mod close;
mod committed;
mod damage;
mod hand_over;
mod health;
mod hosting;
mod invariants;
mod journal;
mod large;
mod open;
mod producers;
mod quiesce;
mod reads;
mod recovery;
mod replicate;
mod segment_copy;
mod segments;
mod settings;
mod state;
mod storage_refusals;
mod tasks;
mod ticket;
mod tombstones;
mod transactions;
mod transfer;
mod truncate;

pub use append::{AppendError, Appended};
pub use checkpoint::decode_error::CheckpointDecodeError;
pub use checkpoint::format::Checkpoint;
pub use damage::quarantine::KnownCorruption;
pub use damage::repair::RepairError;
pub use damage::scrub::ScrubReport;
pub use damage::scrub_state::ScrubLimits;
pub use hand_over::{PartitionHandover, QuiescedPartition};
pub use health::counters::{LogStats, ShardStats};
pub use health::space::{AppendPurpose, CRITICAL_FREE_BYTES, NO_SPACE_BACKOFF, SpaceLevel, SpaceLimits};
pub use hosting::WithdrawnReplica;
pub use journal::extents::read_extent_blocks;
pub use journal::frame_times::{FRAMES_KEPT, FrameTimes};
pub use producers::PRODUCERS_PER_CORE_MAX;
pub use quiesce::QuiesceError;
pub use reads::fetched::{FetchError, FetchedBatches, Isolation, LogBounds, MemoryRead};
pub use reads::history::ProducerView;
pub use reads::load::LogLoader;
pub use reads::peek::{PeekPosition, PeekResult};
pub use reads::times::TimedOffset;
pub use recovery::error::{LossPolicy, RecoveryError};
pub use recovery::recover::{CoreJournal, prepare_recovery, recover};
pub use recovery::replay::{CheckpointCoverage, FrameReader, ReadFrame, ReplayEnd};
pub use recovery::report::RecoveryReport;
pub use replicate::ReplicaOffsets;
pub use segment_copy::SegmentCopyError;
pub use segments::delete_records::{DeleteRecords, DeleteRecordsError};
pub use settings::{ADOPTED_BYTES_MIN, ShardSettings};
pub use state::Shard;
pub use ticket::{Offline, Ticket};
pub use transactions::{Marker, OpenTransaction};
pub use truncate::TruncateError;
