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
//! - The *backlog* is the segment data whose copy was deferred. It is read from the journal until it is *backfilled*.
//! - A *slot* is a partition's index in the shard's partition table.
//!
//! Invariants:
//! - A batch is neither visible nor acknowledged before its frame is durable (for a relaxed topic: written).
//! - For every partition, `log start <= high watermark` and `written end <= high watermark <= log end`.
//! - A frame is durable only when its extents are too. Extents go only to allocated blocks of files with durable
//!   directory entries.
//! - An active segment file receives only full blocks. The open block is kept in memory and in the checkpoint, so the
//!   only copy of acknowledged data is never overwritten.
//! - A journal file is reused only after a checkpoint covers all its frames and the backlog no longer needs it.
//!
//! Background tasks are `async` over [`base::io::Disk`]. They never hold a `RefCell` borrow across an await.
//!
//! # Components
//!
//! Each component has one folder, and its fields are private to that folder. `components` constructs them in dependency
//! order: a component calls only those built before it, and wakes later ones through the signals in `context::env`. A
//! produced batch passes through `Appender`, `Journal`, `Committer`, `WriteBuffer`, `SegmentWriter` and `Checkpointer`.
//!
//! | Module | Purpose |
//! |---|---|
//! | `scheduler` | Shares the disk's operations and bandwidth between the kinds of I/O |
//! | `context` | The state that all components of a shard share |
//! | `cache` | The record cache |
//! | `disk` | Disk space and the files of segments |
//! | `write` | The write path: from an append through the journal to segments and checkpoints |
//! | `read` | The read path: fetches, offset lookups and checksum verification |
//! | `maintenance` | Background work on segments |
//! | `replication` | Operations that replication and partition moves need |
//! | `startup` | Checking, recovering and salvaging a log directory before the shard opens |
//! | `api` | Accessors for the components, and shortcuts to the most common operations |
//! | `close` | Clean shutdown: drains the journal and truncates every segment and index file to its exact length |
//! | `components` | Constructs and connects the components of a shard |
//! | `invariants` | Invariants of a shard that hold at every await point |
//! | `open` | Opens a recovered shard and advances its clock |
//! | `stats` | Collects the counters and gauges of all components |
//! | `tasks` | Starts a shard's background tasks |

mod api;
mod cache;
mod close;
mod components;
mod context;
mod disk;
mod invariants;
mod maintenance;
mod open;
mod read;
mod replication;
mod scheduler;
mod startup;
mod stats;
mod tasks;
mod write;

pub use cache::pins::CachePin;
pub use cache::state::RecordCache;
pub use components::Shard;
pub use context::clock::state::ShardClock;
pub use context::counters::{LogStats, ShardStats};
pub use context::health::state::Health;
pub use context::settings::{ADOPTED_BYTES_MIN, BACKLOG_FILES_MAX, ShardSettings};
pub use context::shutdown_budget::ShutdownBudget;
pub use context::table::observers::{CommittedBatches, LogObserver, LogSummary};
pub use context::table::state::PartitionTable;
pub use disk::directory::SharedDirectory;
pub use disk::files::state::SegmentFiles;
pub use disk::remover::state::FileRemover;
pub use disk::space::admission::{
    AppendPurpose, CRITICAL_FREE_BYTES, NO_SPACE_BACKOFF, SpaceLevel, SpaceLimits,
};
pub use disk::space::state::SpaceMonitor;
pub use maintenance::cleaner::state::Cleaner;
pub use maintenance::retention::delete_records::{DeleteRecords, DeleteRecordsError};
pub use maintenance::retention::state::Retention;
pub use maintenance::retention::tiered::UploadBacklog;
pub use maintenance::scrubber::repair::RepairError;
pub use maintenance::scrubber::scrub::ScrubReport;
pub use maintenance::scrubber::state::{ScrubLimits, Scrubber};
pub use read::fetched::{FetchError, FetchedBatches, Isolation, LogBounds, MemoryRead};
pub use read::reader::history::ProducerView;
pub use read::reader::load::LogLoader;
pub use read::reader::peek::{PeekPosition, PeekResult};
pub use read::reader::state::LogReader;
pub use read::reader::times::TimedOffset;
pub use read::verifier::quarantine::KnownCorruption;
pub use read::verifier::state::SegmentVerifier;
pub use replication::copier::copy::SegmentCopyError;
pub use replication::copier::state::SegmentCopier;
pub use replication::host::file_copy::{CopyPhase, FileCopyError, FileLengths, FilesVersion};
pub use replication::host::hand_over::{PartitionHandover, QuiescedPartition};
pub use replication::host::removal::WithdrawnReplica;
pub use replication::host::state::PartitionHost;
pub use replication::quiesce_error::QuiesceError;
pub use replication::replica_log::state::ReplicaLog;
pub use replication::replica_log::view::{ReplicaOffsets, ReplicaView};
pub use replication::set_aside::state::SetAsideError;
pub use replication::truncation::state::Truncator;
pub use replication::truncation::truncate::TruncateError;
pub use scheduler::load::{COMMITS_PER_SHARD, DiskLimits, RateLimit, iops_per_shard};
pub use scheduler::shared::DiskScheduler;
pub use startup::inventory::check::{check_directory, reset_inventory};
pub use startup::inventory::discrepancy::{DISCREPANCY_REMEDY, Discrepancy, DiscrepancyKind};
pub use startup::inventory::start_counter::{StaleStorage, StartCounter, StartCounters};
pub use startup::inventory::survey::{ReplicaSurvey, record_only_copies, survey_replicas};
pub use startup::recovery::coverage::CheckpointCoverage;
pub use startup::recovery::error::{LossPolicy, RecoveryError};
pub use startup::recovery::merge::JournalReader;
pub use startup::recovery::read_frame::ReadFrame;
pub use startup::recovery::recover::{CoreJournal, prepare_recovery, recover};
pub use startup::recovery::replay::ReplayEnd;
pub use startup::recovery::report::RecoveryReport;
pub use startup::recovery::stray_filter::StrayFilter;
pub use startup::recovery::stray_filter::{checkpointed_backlog_cores, checkpointed_epochs};
pub use startup::salvage::directory::{SalvageReplica, salvage_directory};
pub use startup::salvage::partition::SalvagedPartition;
pub use write::append::outcome::{AppendError, Appended};
pub use write::append::state::Appender;
pub use write::append::transactions::{Marker, OpenTransaction};
pub use write::backlog::map::{JournalMap, MappedBatch};
pub use write::backlog::retained::RetainedFile;
pub use write::buffer::state::WriteBuffer;
pub use write::checkpoint::decode_error::CheckpointDecodeError;
pub use write::checkpoint::format::{Checkpoint, decode_state};
pub use write::checkpoint::state::Checkpointer;
pub use write::commit::extents::read_extent_blocks;
pub use write::commit::state::Committer;
pub use write::journal::frame_times::{FRAMES_KEPT, FrameTimes};
pub use write::journal::published::BatchPiece;
pub use write::journal::state::Journal;
pub use write::journal::ticket::{Offline, Ticket};

pub use crate::partition::prefetch::PREFETCH_PARTITIONS;
