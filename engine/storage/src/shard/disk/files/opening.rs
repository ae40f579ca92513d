//! Opens segment files within the descriptor limit, and flushes them so that they can be closed.

use base::io::{Disk, DiskFault, DiskResult, Open};
use base::{Site, buggify};
use futures_util::FutureExt;

use super::state::{FilesState, SegmentFiles};
use crate::log::names::SegmentFile;
use crate::partition::hosted::Partition;
use crate::partition::segment_file::{FileKey, SegmentHandle};
use crate::shard::context::table::state::Partitions;

/// The number of file descriptors budgeted per concurrent reader. A reader opens up to four files (two segments and
/// their indexes). That is doubled, because all readers together may use only half of the descriptor limit.
const HANDLES_PER_READER: usize = 2 * 4;

/// The maximum number of files to flush individually instead of syncing the whole file system. Many flushes delay
/// producers, because segment writes wait for a flush once too many files are unflushed, and producers wait for
/// segment writes. With 10,000 partitions, 1,700 flushes stalled producers for 0.2 s, and for seconds on a busy disk.
const INDIVIDUAL_FLUSHES_MAX: usize = 256;

/// A permit to open segment files for reading, released on drop.
pub(crate) struct ReaderPermit<'a, D: Disk> {
    files: &'a SegmentFiles<D>,
}

impl<D: Disk> Drop for ReaderPermit<'_, D> {
    fn drop(&mut self) {
        self.files.readers.set(self.files.readers.get() - 1);
        self.files.reader_finished.notify();
    }
}

impl<D: Disk> SegmentFiles<D> {
    /// Waits for a permit to open segments. To avoid deadlock, the caller must not hold another permit or open files.
    pub(in crate::shard) async fn acquire_reader_permit(&self) -> ReaderPermit<'_, D> {
        let max = (self.env.disk.files_max() / HANDLES_PER_READER).max(1);
        loop {
            let wait = self.reader_finished.wait();
            if self.readers.get() < max {
                self.readers.set(self.readers.get() + 1);
                return ReaderPermit { files: self };
            }
            wait.await;
        }
    }

    /// Returns a segment or index file for writing, opening it if necessary. If too many files have unflushed writes,
    /// they are flushed first.
    ///
    /// # Errors
    /// Returns the disk error of the open or the flush.
    pub(in crate::shard) async fn file_to_write(&self, key: FileKey) -> DiskResult<SegmentHandle<D>> {
        if let Some(held) = self.state.borrow_mut().handles.get(key) {
            return Ok(held);
        }
        let needs_flush = self.state.borrow().handles.needs_flush();
        if needs_flush || buggify(Site::FlushWritten) {
            self.flush_written().boxed_local().await?;
        }
        let file = self.open_file(key, Open::OrCreate).boxed_local().await?;
        Ok(self.state.borrow_mut().handles.insert(key, file))
    }

    /// Opens a segment or index file. If the process is out of file descriptors, flushes, closes all idle files and
    /// retries once.
    pub(in crate::shard) async fn open_file(&self, key: FileKey, mode: Open) -> DiskResult<D::File> {
        let name = key.name();
        self.state.borrow_mut().handles.evict_if_full();
        if buggify(Site::CloseIdle) {
            self.state.borrow_mut().handles.close_idle();
        }
        match self.env.disk.open(&name, mode).await {
            Err(error) if error.fault == DiskFault::NoDescriptor => {
                self.flush_written().boxed_local().await?;
                let closed = {
                    let mut state = self.state.borrow_mut();
                    let before = state.handles.count();
                    state.handles.close_idle();
                    before - state.handles.count()
                };
                tracing::warn!(core = self.env.core.0, %error, closed, "out of file descriptors; closed idle segment files; consider raising the open-file limit");
                // Files are closed asynchronously, so give the kernel time to release the descriptors.
                self.env.disk.pause().await;
                self.env.disk.open(&name, mode).await
            }
            opened => opened,
        }
    }

    /// Flushes all segment writes and new directory entries. Calls are serialized, because the kernel reports a write
    /// error to only one of two concurrent flushes of a file.
    ///
    /// # Errors
    /// Returns the flush error. All the files then remain marked as unflushed.
    pub async fn flush_written(&self) -> DiskResult<()> {
        loop {
            let wait = self.env.signals.files.wait();
            if !self.flushing.replace(true) {
                break;
            }
            wait.await;
        }
        let flushed = self.flush_written_locked().await;
        self.flushing.set(false);
        self.env.signals.files.notify();
        flushed
    }

    /// A file system sync also writes the dirty data of other shards and processes, in one burst that stalls commits on
    /// a limited disk. It is the faster way while no commits are running.
    fn should_flush_each(&self, flushes: usize) -> bool {
        let is_serving = !self.env.is_recovering() && !self.health.is_stopping();
        (is_serving && flushes <= INDIVIDUAL_FLUSHES_MAX) != buggify(Site::FlushEach)
    }

    async fn flush_written_locked(&self) -> DiskResult<()> {
        let (files, dirs, one_by_one) = {
            let mut state = self.state.borrow_mut();
            let mut table = self.table.borrow_mut();
            for partition in table.iter_mut() {
                partition.begin_flush();
            }
            let files = state.handles.take_unflushed();
            state.flushing_files = files.iter().map(|(key, _)| *key).collect();
            let dirs = std::mem::take(&mut state.unsynced_dirs);
            let one_by_one =
                !dirs.needs_full_sync && self.should_flush_each(files.len() + dirs.partitions.len());
            (files, dirs, one_by_one)
        };
        let handles: Vec<D::File> = files.iter().map(|(_, file)| D::File::clone(file)).collect();
        let flushed = if one_by_one {
            let each = async {
                self.env.disk.flush_each(&handles).await?;
                match dirs.sync_each(&self.env.disk, self.env.core).await {
                    // A file system sync opens no directory.
                    Err(error) if error.fault == DiskFault::NoDescriptor => {
                        self.env.disk.sync_all(&handles).await
                    }
                    synced => synced,
                }
            };
            each.await
        } else if dirs.is_empty() {
            self.env.disk.flush_all(&handles).await
        } else {
            self.env.disk.sync_all(&handles).await
        };
        drop(handles);
        let mut state = self.state.borrow_mut();
        let mut table = self.table.borrow_mut();
        // Clearing this set unblocks segment rolls, which wait until their file is no longer being flushed.
        state.flushing_files.clear();
        if let Err(error) = flushed {
            state.unsynced_dirs.put_back(dirs);
            self.mark_flush_failed(&mut state, &mut table, &files);
            return Err(error);
        }
        // The kernel may have reported a write error to a concurrent flush, for a segment roll or an extent, and not
        // to this flush.
        for (key, file) in &files {
            if table.by_key(key.partition).is_some_and(|p| p.health().needs_rewrite()) {
                state.handles.mark_unflushed(*key, file);
            }
        }
        for partition in table.iter_mut() {
            partition.complete_flush();
        }
        Ok(())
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
        for slot in 0..table.slots().len() as u32 {
            if table.partition(slot).is_some_and(|p| p.health().needs_rewrite()) {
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
