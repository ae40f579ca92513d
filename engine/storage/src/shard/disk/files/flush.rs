//! Flushes segment files and their directory entries.
//!
//! Flushes are serialized, because the kernel reports a write error to only one of two concurrent flushes of a file.

use base::io::{Disk, DiskFault, DiskResult};
use base::{PartitionKey, Site, buggify};

use super::state::{FilesState, SegmentFiles};
use super::unsynced_dirs::UnsyncedDirs;
use crate::log::names::SegmentFile;
use crate::partition::hosted::Partition;
use crate::partition::segment_file::{FileKey, SegmentHandle};
use crate::shard::context::table::state::Partitions;

/// The maximum number of files to flush individually instead of syncing the whole file system. Many flushes delay
/// producers, because segment writes wait for a flush once too many files are unflushed, and producers wait for
/// segment writes. With 10,000 partitions, 1,700 flushes stalled producers for 0.2 s, and for seconds on a busy disk.
const INDIVIDUAL_FLUSHES_MAX: usize = 256;

/// What a flush covers.
#[derive(Clone, Copy)]
enum FlushScope<'a> {
    All,
    /// One partition's files and directory entries.
    Partition(PartitionKey),
    /// The files of these partitions, without their directory entries.
    Files(&'a [PartitionKey]),
}

impl FlushScope<'_> {
    fn for_each_partition<D: Disk>(self, table: &mut Partitions<D>, visit: fn(&mut Partition<D>)) {
        let keys = match &self {
            FlushScope::All => return table.iter_mut().for_each(visit),
            FlushScope::Partition(key) => std::slice::from_ref(key),
            FlushScope::Files(keys) => keys,
        };

        for key in keys {
            table.slot(*key).and_then(|slot| table.partition(slot)).into_iter().for_each(visit);
        }
    }
}

impl<D: Disk> SegmentFiles<D> {
    /// Flushes all segment writes and new directory entries.
    ///
    /// # Errors
    /// Returns the flush error. All the files then remain marked as unflushed.
    pub async fn flush_written(&self) -> DiskResult<()> {
        self.flush(FlushScope::All, &[]).await
    }

    /// Like [`Self::flush_written`], for one partition.
    ///
    /// # Errors
    /// Returns the flush error.
    pub async fn flush_partition(&self, key: PartitionKey) -> DiskResult<()> {
        self.flush(FlushScope::Partition(key), &[]).await
    }

    /// Flushes the segment writes of these partitions, and the files in `others`. Directory entries stay unsynced.
    pub(in crate::shard) async fn flush_files_of(
        &self,
        keys: &[PartitionKey],
        others: &[D::File],
    ) -> DiskResult<()> {
        self.flush(FlushScope::Files(keys), others).await
    }

    /// The number of flushes that have failed since startup.
    pub(in crate::shard) fn failed_flushes(&self) -> u64 {
        self.state.borrow().failed_flushes
    }

    /// Records that the data of a failed flush has been written to `file` again.
    pub(in crate::shard) fn mark_rewritten(&self, key: FileKey, file: &SegmentHandle<D>) {
        self.mark_unflushed(key, file);
        self.state.borrow_mut().has_new_rewrite = true;
    }

    async fn flush(&self, scope: FlushScope<'_>, others: &[D::File]) -> DiskResult<()> {
        loop {
            let wait = self.env.signals.files.wait();
            if !self.flushing.replace(true) {
                break;
            }
            wait.await;
        }

        // Callers take a partition that needs no rewrite as flushed, so a rewrite must not end during the last flush.
        let flushed = loop {
            let flushed = self.flush_locked(scope, others).await;
            if flushed.is_err() || !self.state.borrow().has_new_rewrite {
                break flushed;
            }
        };

        self.flushing.set(false);
        self.env.signals.files.notify();
        flushed
    }

    async fn flush_locked(&self, scope: FlushScope<'_>, others: &[D::File]) -> DiskResult<()> {
        let scope = if self.state.borrow().unsynced_dirs.needs_full_sync { FlushScope::All } else { scope };
        scope.for_each_partition(&mut self.table.borrow_mut(), Partition::begin_flush);
        let (files, dirs) = self.state.borrow_mut().begin_flush(scope);

        let handles: Vec<D::File> = files.iter().map(|(_, file)| &**file).chain(others).cloned().collect();
        let flushed = self.sync(&handles, &dirs).await;
        drop(handles);

        let mut state = self.state.borrow_mut();
        let mut table = self.table.borrow_mut();
        state.flushing_files.clear();
        if let Err(error) = flushed {
            state.failed_flushes += 1;
            state.unsynced_dirs.put_back(dirs);
            self.mark_flush_failed(&mut state, &mut table, &files);
            return Err(error);
        }

        // The kernel may have reported a write error to the concurrent flush of an extent, and not to this flush.
        for (key, file) in &files {
            if table.by_key(key.partition).is_some_and(|p| p.health().needs_rewrite()) {
                state.handles.mark_unflushed(*key, file);
            }
        }
        scope.for_each_partition(&mut table, Partition::complete_flush);
        Ok(())
    }

    async fn sync(&self, files: &[D::File], dirs: &UnsyncedDirs) -> DiskResult<()> {
        let disk = &self.env.disk;
        if dirs.needs_full_sync || !self.should_flush_each(files.len() + dirs.partitions.len()) {
            return if dirs.is_empty() { disk.flush_all(files).await } else { disk.sync_all(files).await };
        }

        disk.flush_each(files).await?;
        match dirs.sync_each(disk, self.env.core).await {
            // A file system sync opens no directory.
            Err(error) if error.fault == DiskFault::NoDescriptor => disk.sync_all(files).await,
            synced => synced,
        }
    }

    /// A file system sync also writes the dirty data of other shards and processes, in one burst that stalls commits on
    /// a limited disk. It is the faster way while no commits are running.
    fn should_flush_each(&self, flushes: usize) -> bool {
        let is_serving = !self.env.is_recovering() && !self.health.is_stopping();
        (is_serving && flushes <= INDIVIDUAL_FLUSHES_MAX) != buggify(Site::FlushEach)
    }

    /// Handles a failed flush of several files. The error does not identify the file, so all are marked unflushed, and
    /// the segment data written since the last successful flush is scheduled for rewriting.
    fn mark_flush_failed(
        &self,
        state: &mut FilesState<D>,
        table: &mut Partitions<D>,
        files: &[(FileKey, SegmentHandle<D>)],
    ) {
        for (key, file) in files {
            let Some(slot) = table.slot(key.partition) else { continue };
            state.handles.mark_unflushed(*key, file);
            let active = |p: &&mut Partition<D>| *key == p.file_key(SegmentFile::Log);
            if let Some(partition) = table.partition(slot).filter(active) {
                partition.health_mut().on_flush_failed();
            }
        }

        // An offline partition is retried on the next tick, so that a lasting fault causes no busy loop.
        for slot in 0..table.slots().len() as u32 {
            if table.partition(slot).is_some_and(|p| p.health().needs_rewrite() && !p.health().is_offline()) {
                self.buffer.mark_write_due(table, slot);
            }
        }
    }

    /// Waits until no checkpoint is flushing `file`. The kernel may report a write error to the checkpoint's flush
    /// instead of to the caller's own flush.
    pub(in crate::shard) async fn until_no_checkpoint_flushes(&self, file: FileKey) {
        loop {
            let wait = self.env.signals.files.wait();
            if !self.state.borrow().flushing_files.contains(&file) {
                return;
            }
            wait.await;
        }
    }
}

impl<D: Disk> FilesState<D> {
    /// Takes the unflushed files and the unsynced directories in `scope`.
    fn begin_flush(&mut self, scope: FlushScope<'_>) -> (Vec<(FileKey, SegmentHandle<D>)>, UnsyncedDirs) {
        let (files, dirs) = match scope {
            FlushScope::All => (self.handles.take_unflushed(), std::mem::take(&mut self.unsynced_dirs)),
            FlushScope::Partition(key) => {
                (self.handles.take_unflushed_of(&[key]), self.unsynced_dirs.take(key))
            }
            FlushScope::Files(keys) => (self.handles.take_unflushed_of(keys), UnsyncedDirs::default()),
        };

        self.has_new_rewrite = false;
        self.flushing_files = files.iter().map(|(key, _)| *key).collect();
        (files, dirs)
    }
}
