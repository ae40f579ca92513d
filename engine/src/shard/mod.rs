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
//! Background tasks are `async` over [`crate::io::Disk`]. They never hold a `RefCell` borrow across an await.
//!
//! # Components
//!
//! Each component has one folder, and its fields are private to that folder. A component calls only components
//! listed before it, and wakes later ones through the signals in `env`. A produced batch passes through `Appender`,
//! `Journal`, `Committer`, `WriteBuffer`, `SegmentWriter` and `Checkpointer`, in that order.
//!
//! | Folder | Component | Purpose |
//! |---|---|---|
//! | `clock` | `ShardClock` | Keeps the shard's current time and detects wall clock jumps |
//! | `health` | `Health` | Tracks whether the shard is online, offline after a disk failure, or shutting down |
//! | `table` | `PartitionTable` | Holds the partitions of one core, indexed by key and by slot |
//! | `space` | `SpaceMonitor` | Tracks free disk space and decides which writes it allows |
//! | `buffer` | `WriteBuffer` | Manages the acknowledged batches that are still in memory |
//! | `journal` | `Journal` | The write-ahead log that all partitions of a core share |
//! | `backlog` | `Backlog` | Keeps records in their journal files while the disk is saturated, and reads them from there |
//! | `recycler` | `FileRecycler` | Disposes of deleted segment files, by reusing them or by reclaiming their space gradually |
//! | `files` | `SegmentFiles` | Opens, caches and flushes segment and index files within the core's descriptor limit |
//! | `segment_reader` | `SegmentReader` | Reads bytes and index entries from segment files, with a page cache and read-ahead |
//! | `verifier` | `SegmentVerifier` | Verifies the batches of a segment and quarantines corrupt ranges |
//! | `reader` | `LogReader` | Serves fetches and offset lookups, from memory if possible and otherwise from segments |
//! | `writer` | `SegmentWriter` | Copies acknowledged batches to their segments, rolls segments and handles their I/O errors |
//! | `backfill` | `Backfiller` | Copies the backlog from journal files to segments |
//! | `commit` | `Committer` | Runs the group commit, which writes and flushes sealed frames and their extents |
//! | `append` | `Appender` | Checks batches against producer state, assigns their offsets and adds them to the open frame |
//! | `checkpoint` | `Checkpointer` | Records the state of all partitions in checkpoints, so that older journal files can be reused |
//! | `cleaner` | `Cleaner` | Compacts the closed segments of topics with `cleanup.policy=compact` |
//! | `scrubber` | `Scrubber` | Searches segments for corruption in the background, and repairs it with data from other replicas |
//! | `quiesce` | `Quiescer` | Pauses a partition and flushes its records, before a truncation, a segment copy or a move |
//! | `truncation` | `Truncator` | Truncates or discards a partition's log, and journals the resulting state |
//! | `copier` | `SegmentCopier` | Writes a leader's closed segments directly to a lagging follower's files |
//! | `retention` | `Retention` | Advances log start offsets and deletes old segments, by time, by size or on request |
//! | `replica_log` | `ReplicaLog` | The storage interface for replication: roles, high watermarks, leader reads and follower appends |
//! | `set_aside` | `SetAside` | Keeps truncated records and stray replicas that may be the last copy |
//! | `host` | `PartitionHost` | Adds partitions to the shard, removes them, and moves them between cores |
//!
//! # Other modules
//!
//! | File | Purpose |
//! |---|---|
//! | `api` | Accessors for the components, and shortcuts to the most common operations |
//! | `close` | Clean shutdown: drains the journal and truncates every segment and index file to its exact length |
//! | `components` | Constructs and connects the components of a shard |
//! | `counters` | The counters and gauges of a shard |
//! | `env` | The environment that every component runs in: the disk, the settings, the signals and the counters |
//! | `fetched` | Results and errors of partition reads |
//! | `invariants` | Invariants of a shard that hold at every await point |
//! | `journal_watch` | Saves the records of journal files that are deleted while the shard runs |
//! | `open` | Opens a recovered shard and advances its clock |
//! | `quiesce_error` | The error returned when quiescing a partition or journaling its state fails |
//! | `replicated_batch` | Validates the offsets of batches from a leader, and fills the gaps that compaction left between them |
//! | `settings` | The inputs for building a shard: its settings and its checkpointed state |
//! | `stats` | Collects the counters and gauges of all components |
//! | `tasks` | Starts a shard's background tasks |
//! | `transfer` | Helpers for writing several buffers to consecutive file positions without allocating, and for yielding |
//! | `inventory` | Records which files must exist, and checks a directory before recovery |
//! | `recovery` | Rebuilds a shard from its checkpoints and journal at startup |
//! | `salvage` | Rebuilds an incomplete log directory offline, from the files that remain |

mod api;
mod append;
mod backfill;
mod backlog;
mod buffer;
mod checkpoint;
mod cleaner;
mod clock;
mod close;
mod commit;
mod components;
mod copier;
mod counters;
mod env;
mod fetched;
mod files;
mod health;
mod host;
mod invariants;
mod inventory;
mod journal;
mod journal_watch;
mod open;
mod quiesce;
mod quiesce_error;
mod reader;
mod recovery;
mod recycler;
mod replica_log;
mod replicated_batch;
mod retention;
mod salvage;
mod scrubber;
mod segment_reader;
mod set_aside;
mod settings;
mod space;
mod stats;
mod table;
mod tasks;
mod transfer;
mod truncation;
mod verifier;
mod writer;

pub use append::batch::{AppendError, Appended};
pub use append::state::Appender;
pub use append::transactions::{Marker, OpenTransaction};
pub use backlog::map::{JournalMap, MappedBatch};
pub use backlog::retained::RetainedFile;
pub use buffer::state::WriteBuffer;
pub use checkpoint::decode_error::CheckpointDecodeError;
pub use checkpoint::format::{Checkpoint, decode_state};
pub use checkpoint::state::Checkpointer;
pub use cleaner::state::Cleaner;
pub use clock::state::ShardClock;
pub use commit::extents::read_extent_blocks;
pub use commit::state::Committer;
pub use components::Shard;
pub use copier::copy::SegmentCopyError;
pub use copier::state::SegmentCopier;
pub use counters::{LogStats, ShardStats};
pub use fetched::{FetchError, FetchedBatches, Isolation, LogBounds, MemoryRead};
pub use files::state::SegmentFiles;
pub use health::state::Health;
pub(crate) use host::file_copy::{CopyPhase, FileCopyError, FileLengths, FilesVersion};
pub use host::hand_over::{PartitionHandover, QuiescedPartition};
pub use host::hosting::WithdrawnReplica;
pub use host::state::PartitionHost;
pub use inventory::check::{check_directory, reset_inventory};
pub use inventory::discrepancy::{DISCREPANCY_REMEDY, Discrepancy, DiscrepancyKind};
pub use inventory::start_counter::{StaleStorage, StartCounter, StartCounters};
pub use journal::frame_times::{FRAMES_KEPT, FrameTimes};
pub use journal::state::Journal;
pub use journal::ticket::{Offline, Ticket};
pub use quiesce_error::QuiesceError;
pub use reader::history::ProducerView;
pub use reader::load::LogLoader;
pub use reader::peek::{PeekPosition, PeekResult};
pub use reader::state::LogReader;
pub use reader::times::TimedOffset;
pub use recovery::coverage::CheckpointCoverage;
pub use recovery::error::{LossPolicy, RecoveryError};
pub use recovery::merge::JournalReader;
pub use recovery::read_frame::ReadFrame;
pub use recovery::recover::{CoreJournal, prepare_recovery, recover};
pub use recovery::replay::ReplayEnd;
pub use recovery::report::RecoveryReport;
pub use recovery::stray_filter::StrayFilter;
pub(crate) use recovery::stray_filter::checkpointed_epochs;
pub use recycler::state::FileRecycler;
pub use replica_log::replicate::ReplicaOffsets;
pub use replica_log::state::ReplicaLog;
pub use retention::delete_records::{DeleteRecords, DeleteRecordsError};
pub use retention::state::Retention;
pub use salvage::directory::{SalvageReplica, salvage_directory};
pub use salvage::partition::SalvagedPartition;
pub use scrubber::repair::RepairError;
pub use scrubber::scrub::ScrubReport;
pub use scrubber::state::{ScrubLimits, Scrubber};
pub(crate) use set_aside::state::SetAsideError;
pub use settings::{ADOPTED_BYTES_MIN, ShardSettings};
pub use space::admission::{AppendPurpose, CRITICAL_FREE_BYTES, NO_SPACE_BACKOFF, SpaceLevel, SpaceLimits};
pub use space::state::SpaceMonitor;
pub use space::turns::SpaceTurns;
pub use table::producers::PRODUCERS_PER_CORE_MAX;
pub use table::state::PartitionTable;
pub use truncation::state::Truncator;
pub use truncation::truncate::TruncateError;
pub use verifier::quarantine::KnownCorruption;
pub use verifier::state::SegmentVerifier;
