//! This broker's log directories and the cores that serve them.

use std::ops::Deref;
use std::sync::Arc;

use base::CoreId;
use cluster::controller::LocalCordon;
use metadata::config::BrokerSettings;
use metadata::{BrokerDirectory, DirectoryHealth, locate};
use storage::shard::{DiskScheduler, SharedDirectory};
use uuid::Uuid;

use super::directory_status::DirectoryStatus;

/// One log directory.
#[derive(Clone, Debug)]
pub struct LogDir {
    /// The directory ID, or [`METADATA_DIRECTORY`](metadata::METADATA_DIRECTORY).
    pub id: Uuid,
    /// The absolute path.
    pub path: String,
    /// The number of cores that serve the directory. It is 0 if the directory failed to open, and `id` is then
    /// ignored.
    pub cores: u16,
    /// Whether the directory is reserved for the metadata, and so gets no new replicas.
    pub is_metadata_only: bool,
    /// Whether the directory is still present and writable.
    pub status: Arc<DirectoryStatus>,
    /// The removal queue and the free space that the directory's cores share.
    pub shared_directory: SharedDirectory,
    /// Schedules the I/O of the directory's disk.
    pub scheduler: DiskScheduler,
}

impl LogDir {
    /// A directory with a fresh status.
    #[must_use]
    pub fn new(id: Uuid, path: String, cores: u16) -> LogDir {
        LogDir {
            id,
            path,
            cores,
            is_metadata_only: false,
            status: Arc::default(),
            shared_directory: SharedDirectory::default(),
            scheduler: DiskScheduler::default(),
        }
    }
}

/// A data directory that cannot be used. The broker repeats its startup with that directory offline.
#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "the log directory {path} is offline ({reason}): free space if it is full; otherwise repair it or remove it \
     from log.dirs, then restart the broker"
)]
pub struct LogDirFailure {
    /// The directory's absolute path.
    pub path: String,
    /// The cause.
    pub reason: String,
}

impl LogDirFailure {
    /// A failure of `dir`, which must not be the metadata directory.
    #[must_use]
    pub fn new(dir: &LogDir, reason: &impl ToString) -> LogDirFailure {
        LogDirFailure { path: dir.path.clone(), reason: reason.to_string() }
    }

    /// Logs the failure, and returns an offline `LogDir` that no core serves.
    #[must_use]
    pub fn into_offline_dir(self, id: Uuid) -> LogDir {
        tracing::error!("{self}");
        let dir = LogDir::new(id, self.path.clone(), 0);
        dir.status.mark_lost(self.to_string());
        dir
    }
}

/// All log directories, starting with the metadata directory. Core numbers are assigned consecutively to the
/// directories in this order.
#[derive(Clone, Debug)]
pub struct LogDirs(pub(in crate::node) Vec<LogDir>);

impl Deref for LogDirs {
    type Target = [LogDir];

    fn deref(&self) -> &[LogDir] {
        &self.0
    }
}

impl LogDirs {
    /// The cores of the directory at `index`.
    pub fn cores(&self, index: usize) -> impl Iterator<Item = CoreId> + use<> {
        let first = self.first_core(index);
        (first..first + self[index].cores).map(CoreId)
    }

    /// The index of a core's directory.
    ///
    /// # Panics
    /// Panics if the core does not exist.
    #[must_use]
    pub fn index_of(&self, core: CoreId) -> usize {
        (0..self.len())
            .find(|&index| core.0 < self.first_core(index + 1))
            .expect("every core has a directory")
    }

    /// A core's directory.
    #[must_use]
    pub fn of_core(&self, core: CoreId) -> &LogDir {
        &self[self.index_of(core)]
    }

    /// Returns a core's number within its log directory. The core's shard and files use this number, so they do not
    /// depend on the other directories.
    #[must_use]
    pub fn local_core(&self, core: CoreId) -> CoreId {
        CoreId(core.0 - self.first_core(self.index_of(core)))
    }

    /// Returns the core in `directory` that hosts a partition whose metadata has the core number `core`, or `None` if
    /// that directory is not open.
    #[must_use]
    pub fn core_in(&self, directory: Uuid, core: CoreId) -> Option<CoreId> {
        locate(self.iter().map(|dir| (dir.id, dir.cores)), directory, core).map(|(_, core)| core)
    }

    /// Returns the log directories to register at startup. The list is empty if the broker has only one directory.
    pub(in crate::node) fn registration(&self) -> Vec<BrokerDirectory> {
        let register = |dir: &LogDir| BrokerDirectory {
            id: dir.id,
            path: dir.path.clone(),
            cores: dir.cores,
            is_metadata_only: dir.is_metadata_only,
            health: if dir.cores == 0 { DirectoryHealth::Offline } else { DirectoryHealth::Healthy },
        };
        self.iter().filter(|_| self.len() > 1).map(register).collect()
    }

    /// Returns which of these directories the configuration file cordons, which excludes them from new replicas.
    /// `settings` must not include dynamic overrides.
    pub(in crate::node) fn cordon(&self, settings: &BrokerSettings) -> LocalCordon {
        LocalCordon::new(settings, self.iter().map(|dir| dir.path.clone()).collect())
    }

    fn first_core(&self, index: usize) -> u16 {
        self[..index].iter().map(|dir| dir.cores).sum()
    }
}
