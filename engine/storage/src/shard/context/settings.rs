//! The inputs for building a shard: its settings and its checkpointed state.

use std::time::Duration;

use base::io::IO_BYTES_MAX;
use base::{CoreId, SharedBudget};
use metadata::config::BacklogLimit;

use super::shutdown_budget::ShutdownBudget;
use crate::partition::assignment::HostedPartition;
use crate::partition::stored::PartitionState;
use crate::shard::disk::directory::SharedDirectory;
use crate::shard::disk::space::admission::SpaceLimits;
use crate::shard::scheduler::shared::DiskScheduler;

/// Limits and tuning parameters for one core's storage.
#[derive(Clone, Debug)]
pub struct ShardSettings {
    /// The size of each journal file that is added as load grows.
    pub journal_bytes: u64,
    /// The size of the first journal file, which is preallocated before the shard serves requests.
    pub journal_bytes_first: u64,
    /// The maximum number of journal files in each lane (durable and relaxed), excluding files that are retained only
    /// for deferred segment writes.
    pub journal_files: usize,
    /// How much of the journal is created and zero-filled while the disk is idle, including the first file. It is this
    /// shard's share of `journal.fill_bytes`.
    pub journal_fill_bytes: u64,
    /// How much may stay in journal files instead of being copied to segments.
    pub backlog_limit: BacklogLimit,
    /// The most journal files that the backlog may retain, if its limit follows the disk.
    pub backlog_files_max: usize,
    /// How much of the backlog a clean shutdown copies, if its limit follows the disk.
    pub shutdown_budget: ShutdownBudget,
    /// While a journal frame is in flight, the next frame starts its write only once it holds this many bytes.
    pub frame_bytes_early: usize,
    /// The threshold for writing a batch of a durable topic directly to its segment. It applies to the part of the
    /// batch that fills complete 4 KiB blocks of the segment file.
    pub extent_bytes_min: usize,
    /// The threshold that applies instead of `extent_bytes_min` in a reused segment file, where a direct write to the
    /// segment needs no separate flush.
    pub extent_bytes_min_reused: usize,
    /// How long a relaxed topic's partition keeps using the journal's durable lane after a transactional batch or
    /// marker.
    pub durable_after_transaction: Duration,
    /// Deleted segment files smaller than this are not kept for reuse.
    pub reuse_bytes_min: u64,
    /// How long deleted records may stay in journal files, checkpoints and reused files before they are erased.
    pub erasure_delay: Duration,
    /// Closed segments smaller than this are replicated through the follower's journal instead of as a segment copy.
    pub adopted_bytes_min: u32,
    /// The memory that all shards borrow from.
    pub memory: SharedBudget,
    /// The guaranteed memory for the producer state of all partitions.
    pub producer_bytes: usize,
    /// The initial `producer.id.expiration.ms`. See `Retention::set_producer_expiration`.
    pub producer_expiration_ms: u64,
    /// The guaranteed memory for compaction's offset map.
    pub compaction_bytes: usize,
    /// The file descriptors that connections and the segment files of all shards borrow.
    pub descriptors: SharedBudget,
    /// The initial `log.retention.check.interval.ms`. See `Retention::set_retention_check_interval`.
    pub retention_check_interval_ms: u64,
    /// Whether consumers are directed to followers, so that followers should cache the records that they write.
    pub followers_serve_consumers: bool,
    /// Serve reads only: appends, deletions and retention are disabled.
    pub read_only: bool,
    /// The initial read rate limit of the segment scrubber; 0 disables scrubbing. See `Scrubber::set_scrub_limits`.
    pub scrub_bytes_per_second: u64,
    /// The minimum time between the starts of two scrub passes.
    pub scrub_interval_ms: u64,
    /// The initial free-space limits. See `SpaceMonitor::set_space_limits`.
    pub space: SpaceLimits,
    /// The state that the shards of the log directory share.
    pub directory: SharedDirectory,
    /// The scheduler that all shards on this disk share.
    pub scheduler: DiskScheduler,
    /// Whether the wall clock is synchronized externally, for example by NTP, and can be trusted after downtime.
    pub clock_synchronised: bool,
}

/// The smallest extent, which is a direct write of a batch to its segment. Below this size, the extra write and flush
/// cost more than writing the bytes to both the journal and the segment. In measurements, 160 KiB batches benefit and
/// 64 KiB batches do not.
const EXTENT_BYTES_MIN: usize = IO_BYTES_MAX / 2;

/// The smallest extent in a reused segment file, which needs no extra flush. Below this size, the extra write costs
/// more than writing the bytes to both the journal and the segment. With 64 KiB batches, extents give 1.3 to 1.6
/// times the throughput.
const EXTENT_BYTES_MIN_REUSED: usize = 40 * 1024;

/// How long a relaxed partition stays in the journal's durable lane after a transactional batch. Changing to that
/// lane delays the partition's appends by one flush. This time is far longer than a flush, so non-transactional
/// producers can neither starve a waiting transaction nor cause a lane change for each batch.
const DURABLE_AFTER_TRANSACTION: Duration = Duration::from_secs(10);

/// Deleted records must leave the disk within ten minutes. The load gets most of that time to overwrite them at no cost,
/// and it exceeds the default retention check interval, so that deleted segment files last until the next check. The
/// rest is for the erasure itself and for the removal queue, which empties within two minutes.
const ERASURE_DELAY: Duration = Duration::from_secs(7 * 60);

/// The default minimum size for copying a closed segment directly to a follower's files. Adding the copied segment to
/// the follower's log takes eight flushes, and a disk writes about this many bytes in that time.
pub const ADOPTED_BYTES_MIN: u32 = 512 * 1024;

/// The budget for producer state of a shard that is opened without a memory plan, as the offline tools do.
const PRODUCER_BYTES_DEFAULT: usize = 128 * 1024 * 1024;

/// The most journal files that the shards of a log directory retain together under the default backlog limit, which
/// is 1 TiB in files of the default size. Every checkpoint lists each file, and a start reads its header: this many
/// reads take 6 s on a volume with 3,000 IOPS.
pub const BACKLOG_FILES_MAX: usize = 16_384;

impl ShardSettings {
    /// The erasure delay for what a start finds, which may have been deleted long before. By default it is one minute.
    pub(in crate::shard) fn erasure_delay_after_start(&self) -> Duration {
        self.erasure_delay / 7
    }

    /// How often the erasure deadlines are checked. By default that is every ten seconds.
    pub(in crate::shard) fn erasure_check_interval(&self) -> Duration {
        self.erasure_delay / 42
    }
}

impl Default for ShardSettings {
    fn default() -> Self {
        ShardSettings {
            journal_bytes: 64 * 1024 * 1024,
            journal_bytes_first: 8 * 1024 * 1024,
            journal_files: 4,
            journal_fill_bytes: 0,
            backlog_limit: BacklogLimit::FollowsDisk,
            backlog_files_max: BACKLOG_FILES_MAX,
            shutdown_budget: ShutdownBudget::default(),
            frame_bytes_early: 256 * 1024,
            extent_bytes_min: EXTENT_BYTES_MIN,
            extent_bytes_min_reused: EXTENT_BYTES_MIN_REUSED,
            durable_after_transaction: DURABLE_AFTER_TRANSACTION,
            reuse_bytes_min: 1024 * 1024,
            erasure_delay: ERASURE_DELAY,
            adopted_bytes_min: ADOPTED_BYTES_MIN,
            memory: SharedBudget::default(),
            producer_bytes: PRODUCER_BYTES_DEFAULT,
            producer_expiration_ms: 86_400_000,
            compaction_bytes: usize::MAX,
            descriptors: SharedBudget::default(),
            retention_check_interval_ms: 300_000,
            followers_serve_consumers: false,
            read_only: false,
            scrub_bytes_per_second: 0,
            scrub_interval_ms: 0,
            space: SpaceLimits::default(),
            directory: SharedDirectory::default(),
            scheduler: DiskScheduler::default(),
            clock_synchronised: true,
        }
    }
}

/// The state of one core as loaded from the checkpoints.
pub(crate) struct CoreState {
    pub(crate) core: CoreId,
    /// The sequence number of the next journal frame. Frames with lower numbers are obsolete.
    pub(crate) next_sequence: u64,
    /// The highest incarnation used by any of the core's journal files.
    pub(crate) incarnation: u64,
    /// The generation of the newest checkpoint.
    pub(crate) checkpoint_generation: u64,
    pub(crate) partitions: Vec<(HostedPartition, PartitionState)>,
}
