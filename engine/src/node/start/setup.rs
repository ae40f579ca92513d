//! The broker-wide startup configuration.

use std::sync::Arc;
use std::time::Duration;

use base::SharedBudget;
use metadata::config::{BrokerSettings, CleanerSettings, Listener};
use metadata::{Endpoint, METADATA_DIRECTORY};
use storage::shard::{
    BACKLOG_FILES_MAX, DiskScheduler, ScrubLimits, ShardSettings, SharedDirectory, ShutdownBudget,
    SpaceLimits,
};
use tiering::TieringSizes;
use uuid::Uuid;

use crate::node::client::connection::leases::ReadMemoryPressure;
use crate::node::context::client_security::ClientSecurity;
use crate::node::context::directory_status::DirectoryStatus;
use crate::node::context::last_write::LastWrite;
use crate::node::context::log_dirs::{LogDir, LogDirs};
use crate::node::context::process::CoreDirect;

/// The startup configuration and shared state that every core of a broker receives.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The cluster ID to use if this broker creates the cluster.
    pub cluster: Uuid,
    /// The id of the data directory.
    pub directory: Uuid,
    /// Whether the previous run ended in an unclean shutdown.
    pub unclean: bool,
    /// The absolute path of the data directory.
    pub data_dir: String,
    /// The broker's settings.
    pub settings: BrokerSettings,
    /// The advertised address of each listener, in listener order.
    pub advertised: Vec<Listener>,
    /// The listener that advertises each core as a node, if configured.
    pub direct: Option<CoreDirect>,
    /// The number of cores of all log directories, at least 1.
    pub cores: u16,
    /// Whether the broker rejects all writes (`server.read_only`).
    pub read_only: bool,
    /// The interval of each core's timer tick.
    pub tick: Duration,
    /// The memory and journal limits of each core.
    pub sizes: CoreSizes,
    /// The memory that all cores borrow from, beyond their minimums in `sizes`.
    pub memory: SharedBudget,
    /// The file descriptors that connections and segment files borrow.
    pub descriptors: SharedBudget,
    /// Authentication and quota state.
    pub clients: Arc<ClientSecurity>,
    /// Whether the data directory is still present and writable.
    pub directory_status: Arc<DirectoryStatus>,
    /// When any core last made records durable.
    pub last_write: LastWrite,
    /// How many cores are short of memory for reads.
    pub tight_cores: ReadMemoryPressure,
    /// The removal queue and the free space that the data directory's cores share.
    pub shared_directory: SharedDirectory,
    /// Schedules the I/O of the data directory's disk.
    pub scheduler: DiskScheduler,
    /// How much of the journal backlog the cores copy at shutdown, unless `journal.backlog_bytes` is set.
    pub shutdown_budget: ShutdownBudget,
    /// The log directories other than `data_dir`. `data_dir` holds the metadata, and gets the cores that these
    /// directories do not use.
    pub extra_dirs: Vec<LogDir>,
    /// Whether the data directory is a `metadata.log.dir` outside `log.dirs`, which gets no new replicas.
    pub is_metadata_only: bool,
}

/// The memory and journal limits of one core.
#[derive(Clone, Copy, Debug)]
pub struct CoreSizes {
    /// The full size of a journal file, used once the load requires it.
    pub journal_bytes: u64,
    /// The size of the first journal file.
    pub journal_bytes_first: u64,
    /// The maximum number of journal files.
    pub journal_files: usize,
    /// How much of their journals all cores of one disk together zero-fill while it is idle.
    pub journal_fill_bytes: u64,
    /// The guaranteed memory for receive buffers, and again for unsent responses.
    pub receive_bytes: usize,
    /// Whether `receive_bytes` is also the limit.
    pub is_receive_fixed: bool,
    /// The guaranteed memory for large requests that are received concurrently.
    pub requests_bytes_max: usize,
    /// The guaranteed memory for records copied into unsent responses.
    pub copy_bytes: usize,
    /// Whether `copy_bytes` is also the limit.
    pub is_copy_fixed: bool,
    /// The guaranteed memory for compaction's offset map.
    pub compaction_bytes: usize,
    /// The guaranteed memory for groups and their offsets, across all cores.
    pub group_bytes_max: usize,
    /// The guaranteed memory for transactional IDs, across all cores.
    pub transaction_bytes_max: usize,
    /// The guaranteed memory for producer state.
    pub producer_bytes: usize,
    /// The guaranteed memory for waiting fetches and fetch sessions.
    pub fetch_bytes: usize,
    /// The size from which a follower writes a closed segment from the leader directly to segment files. Smaller
    /// segments go through the follower's journal.
    pub adopted_bytes_min: u32,
    /// The size of uploaded objects, and the memory for uploads and remote reads.
    pub tiering: TieringSizes,
}

impl Setup {
    /// The advertised endpoint of each listener.
    #[must_use]
    pub fn endpoints(&self) -> Vec<Endpoint> {
        let listeners = self.advertised.iter();
        listeners.map(|l| Endpoint { name: l.name.clone(), host: l.host.clone(), port: l.port }).collect()
    }

    /// All log directories.
    ///
    /// # Panics
    /// Panics if no core is left for the metadata directory.
    #[must_use]
    pub fn log_dirs(&self) -> LogDirs {
        let taken: u16 = self.extra_dirs.iter().map(|dir| dir.cores).sum();
        assert!(taken < self.cores, "the metadata directory needs a core");
        let first = LogDir {
            id: METADATA_DIRECTORY,
            path: self.data_dir.clone(),
            cores: self.cores - taken,
            is_metadata_only: self.is_metadata_only,
            status: self.directory_status.clone(),
            shared_directory: self.shared_directory.clone(),
            scheduler: self.scheduler.clone(),
        };
        LogDirs(std::iter::once(first).chain(self.extra_dirs.iter().cloned()).collect())
    }

    /// The settings for opening a shard in `dir`.
    #[must_use]
    pub fn shard_settings(&self, dir: &LogDir, clock_synchronised: bool) -> ShardSettings {
        let scrub = scrub_limits(&self.settings, self.cores);
        ShardSettings {
            journal_bytes: self.sizes.journal_bytes,
            journal_bytes_first: self.sizes.journal_bytes_first,
            journal_files: self.sizes.journal_files,
            journal_fill_bytes: self.sizes.journal_fill_bytes / self.cores_on_disk_of(dir),
            backlog_limit: self.settings.backlog_limit.share(self.cores),
            backlog_files_max: BACKLOG_FILES_MAX / usize::from(dir.cores.max(1)),
            shutdown_budget: self.shutdown_budget.clone(),
            adopted_bytes_min: self.sizes.adopted_bytes_min,
            memory: self.memory.clone(),
            producer_bytes: self.sizes.producer_bytes,
            producer_expiration_ms: self.settings.producer_id_expiration_ms,
            compaction_bytes: self.sizes.compaction_bytes,
            descriptors: self.descriptors.clone(),
            retention_check_interval_ms: self.settings.retention_check_interval_ms,
            scrub_bytes_per_second: scrub.bytes_per_second,
            followers_serve_consumers: self.settings.selects_by_rack,
            read_only: self.read_only,
            scrub_interval_ms: scrub.interval_ms,
            space: space_limits(&self.settings, dir.cores),
            directory: dir.shared_directory.clone(),
            scheduler: dir.scheduler.clone(),
            clock_synchronised,
            ..ShardSettings::default()
        }
    }

    /// The number of cores in all log directories that share a disk with `dir`, at least 1.
    fn cores_on_disk_of(&self, dir: &LogDir) -> u64 {
        let dirs = self.log_dirs();
        let on_disk = dirs.0.iter().filter(|other| other.scheduler.is_same_disk(&dir.scheduler));
        let cores: u16 = on_disk.map(|other| other.cores).sum();
        u64::from(cores.max(dir.cores).max(1))
    }

    /// One core's share of the log cleaner's resources.
    #[must_use]
    pub fn cleaner(&self, settings: &BrokerSettings) -> CleanerSettings {
        settings.cleaner.share(self.cores)
    }

    /// The memory that a use may borrow from, which is none if a setting fixes its size.
    pub(crate) fn memory_unless(&self, is_fixed: bool) -> SharedBudget {
        if is_fixed { SharedBudget::default() } else { self.memory.clone() }
    }
}

/// The free-space limits for a log directory with this many cores.
#[must_use]
pub fn space_limits(settings: &BrokerSettings, cores: u16) -> SpaceLimits {
    SpaceLimits { floor: settings.disk_floor_bytes, ballast: settings.disk_ballast_bytes, shards: cores }
}

/// One core's share of the scrubber's read rate, and the scrub interval.
pub(crate) fn scrub_limits(settings: &BrokerSettings, cores: u16) -> ScrubLimits {
    ScrubLimits {
        bytes_per_second: settings.scrub_bytes_per_second.div_ceil(u64::from(cores)),
        interval_ms: settings.scrub_interval_ms,
    }
}
