//! Tracks new directory entries, so that they can be made durable without syncing the whole file system.

use std::collections::BTreeSet;

use base::io::{Disk, DiskFault, DiskResult, FileName};
use base::{Bug, CoreId, PartitionKey, planted};

use crate::shard::scheduler::scheduled_disk::ScheduledDisk;

/// The directories in which files were created or renamed since the last sync.
#[derive(Default)]
pub(super) struct UnsyncedDirs {
    /// Partitions whose directories have new entries. The directories themselves may also be new.
    pub(super) partitions: BTreeSet<PartitionKey>,
    /// Whether a directory outside `partitions` has changed too, so that the whole file system must be synced.
    pub(super) needs_full_sync: bool,
}

impl UnsyncedDirs {
    pub(super) fn is_empty(&self) -> bool {
        self.partitions.is_empty() && !self.needs_full_sync
    }

    /// Takes one partition's directory, if it is unsynced.
    pub(super) fn take(&mut self, key: PartitionKey) -> UnsyncedDirs {
        UnsyncedDirs { partitions: self.partitions.take(&key).into_iter().collect(), needs_full_sync: false }
    }

    /// Marks the directories of a failed sync as unsynced again.
    pub(super) fn put_back(&mut self, mut taken: UnsyncedDirs) {
        self.partitions.append(&mut taken.partitions);
        self.needs_full_sync |= taken.needs_full_sync;
    }

    /// Syncs the partition directories and their ancestors. Also syncs the core's directory, because reused segment
    /// files are renamed out of it.
    ///
    /// # Errors
    /// Returns any disk error, but ignores directories that have been deleted.
    pub(super) async fn sync_each<D: Disk>(&self, disk: &ScheduledDisk<D>, core: CoreId) -> DiskResult<()> {
        if self.partitions.is_empty() || planted(Bug::ForgetNewNames) {
            return Ok(());
        }
        let topics = FileName::new("topics");
        disk.make_dir(&topics).await?;
        let mut dirs = BTreeSet::from([topics, FileName::core_dir(core)]);
        for key in &self.partitions {
            dirs.extend([FileName::topic_dir(key.topic), FileName::partition_dir(*key)]);
        }
        for dir in &dirs {
            match disk.sync_dir(dir).await {
                Err(error) if error.fault == DiskFault::NotFound => {}
                synced => synced?,
            }
        }
        Ok(())
    }
}
