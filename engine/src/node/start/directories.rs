//! Checks that the log directories and the metadata belong together, before recovery modifies any of them.

use base::io::{Disk, FileName};
use metadata::{Image, OpenError, has_journals};
use storage::shard::{StaleStorage, StartCounter, StartCounters};

use super::boot_error::BootError;
use super::setup::Setup;
use crate::node::context::log_dirs::{LogDir, LogDirFailure};
use crate::node::control::bootstrap::metadata_repair::RequiredMetadata;

/// The open log directories, after checking that none was restored from an older copy than the others.
pub(super) struct CheckedDirectories {
    dirs: Vec<LogDir>,
    counters: StartCounters,
    has_journals: bool,
    /// The data directories that hold replicas, but whose start counter does not link them to this metadata directory.
    unpaired: Vec<usize>,
}

impl CheckedDirectories {
    /// Compares the start counters of the log directories, to detect a directory that was restored from an older
    /// copy. Modifies nothing on disk.
    pub(super) async fn check<D: Disk>(setup: &Setup, disks: &[D]) -> Result<CheckedDirectories, BootError> {
        let dirs: Vec<LogDir> = setup.log_dirs().iter().filter(|dir| dir.cores > 0).cloned().collect();
        let ids = std::iter::once(setup.directory).chain(dirs[1..].iter().map(|dir| dir.id));
        let counters = StartCounters::read(&Vec::from_iter(ids.zip(disks.iter().cloned()))).await;
        let is_used = has_journals(&disks[0]).await.map_err(OpenError::Disk)?;
        let mut checked = CheckedDirectories { dirs, counters, has_journals: is_used, unpaired: Vec::new() };
        if let Some(stale) = checked.counters.stale_directories().next() {
            return Err(checked.refusal(stale));
        }
        for (at, disk) in disks.iter().enumerate().skip(1) {
            let failed = |error| LogDirFailure::new(&checked.dirs[at], &error);
            checked.has_journals |= has_journals(disk).await.map_err(failed)?;
            if checked.counters.is_unpaired(at)
                && !disk.list(&FileName::new("topics")).await.map_err(failed)?.is_empty()
            {
                checked.unpaired.push(at);
            }
        }
        Ok(checked)
    }

    /// Returns the requirements that the metadata must meet, according to the log directories.
    pub(super) fn required_metadata(&self) -> RequiredMetadata {
        RequiredMetadata {
            must_exist: self.has_journals,
            index: self.counters.metadata_index(),
            history: self.counters.history(),
        }
    }

    /// Fails if the metadata is older than the log directories or does not belong to them, because recovery would
    /// then drop replicas from the checkpoints.
    pub(super) fn check_metadata(&self, setup: &Setup, image: &Image) -> Result<(), BootError> {
        match self.counters.stale_metadata(image.position().index) {
            Some(_) if image.cluster().is_none() => return Err(OpenError::Missing.into()),
            Some(stale) => return Err(self.refusal(stale)),
            None => {}
        }
        let mut unpaired = self.unpaired.iter().map(|&at| &self.dirs[at]);
        match unpaired.find(|dir| !image.knows_directory(setup.settings.node_id, dir.id)) {
            Some(_) if image.cluster().is_none() => Err(OpenError::Missing.into()),
            Some(dir) => {
                let reason = "it holds replicas, but the metadata does not know it. Put back the metadata directory \
                              that it was used with, or move its contents aside";
                Err(LogDirFailure::new(dir, &reason).into())
            }
            None => Ok(()),
        }
    }

    /// Whether the directories have been used, but no start counter says with which metadata.
    pub(super) fn has_lost_counters(&self) -> bool {
        self.has_journals && self.counters.metadata_index() == 0
    }

    /// Returns the initial value of the start counter for this run of the broker.
    pub(super) fn start_counter(&self) -> StartCounter {
        self.counters.resume()
    }

    fn refusal(&self, stale: StaleStorage) -> BootError {
        let message = stale.describe(&Vec::from_iter(self.dirs.iter().map(|dir| dir.path.as_str())));
        match stale {
            StaleStorage::DataDirectory(at) => LogDirFailure::new(&self.dirs[at], &message).into(),
            _ => BootError::OutdatedMetadata(message),
        }
    }
}
