//! Opens segment files within the descriptor limit, and flushes them so that they can be closed.

use crate::base::{Site, buggify};
use crate::io::{Disk, DiskFault, DiskResult, FileName, Open};
use crate::log::names::SegmentFile;
use crate::partition::hosted::Partition;
use crate::partition::segment_file::{FileKey, SegmentHandle};
use crate::shard::state::{Shard, State};

/// The descriptor budget per concurrent reader. Each holds up to four files (two segments and their indexes), and
/// readers together may use half of the limit.
const HANDLES_PER_READER: usize = 2 * 4;

/// A permit to open segment files for reading, released on drop.
pub(crate) struct ReaderPermit<'a, D: Disk> {
    shard: &'a Shard<D>,
}

impl<D: Disk> Drop for ReaderPermit<'_, D> {
    fn drop(&mut self) {
        let inner = &self.shard.inner;
        inner.readers.set(inner.readers.get() - 1);
        inner.reader_finished.notify();
    }
}

impl<D: Disk> Shard<D> {
    /// Waits for a permit to open segments. To avoid deadlock, the caller must not hold another permit or open files.
    pub(crate) async fn acquire_reader_permit(&self) -> ReaderPermit<'_, D> {
        let inner = &self.inner;
        let max = (inner.disk.files_max() / HANDLES_PER_READER).max(1);
        loop {
            let wait = inner.reader_finished.wait();
            if inner.readers.get() < max {
                inner.readers.set(inner.readers.get() + 1);
                return ReaderPermit { shard: self };
            }
            wait.await;
        }
    }

    /// Returns a segment or index file for writing, opening it if necessary. If too many files have unflushed writes,
    /// they are flushed first.
    ///
    /// # Errors
    /// Returns the disk error of the open or the flush.
    pub(crate) async fn file_to_write(&self, key: FileKey) -> DiskResult<SegmentHandle<D>> {
        if let Some(held) = self.inner.state.borrow_mut().segments.handles.get(key) {
            return Ok(held);
        }
        let needs_flush = self.inner.state.borrow().segments.handles.needs_flush();
        if needs_flush || buggify(Site::FlushWritten) {
            self.flush_written().await?;
        }
        let file = self.open_file(key, Open::OrCreate).await?;
        Ok(self.inner.state.borrow_mut().segments.handles.insert(key, file))
    }

    /// Opens a segment or index file. If the process is out of file descriptors, flushes, closes all idle files and
    /// retries once.
    pub(crate) async fn open_file(&self, key: FileKey, mode: Open) -> DiskResult<D::File> {
        let inner = &self.inner;
        let name = key.name();
        inner.state.borrow_mut().segments.handles.evict_if_full();
        if buggify(Site::CloseIdle) {
            inner.state.borrow_mut().segments.handles.close_idle();
        }
        match inner.disk.open(&name, mode).await {
            Err(error) if error.fault == DiskFault::NoDescriptor => {
                self.flush_written().await?;
                let closed = {
                    let mut state = inner.state.borrow_mut();
                    let before = state.segments.handles.count();
                    state.segments.handles.close_idle();
                    before - state.segments.handles.count()
                };
                tracing::warn!(core = inner.core.0, %error, closed, "out of file descriptors; closed idle segment files; consider raising the open-file limit");
                // Files are closed asynchronously, so give the kernel time to release the descriptors.
                inner.disk.pause().await;
                inner.disk.open(&name, mode).await
            }
            opened => opened,
        }
    }

    /// Flushes all segment writes and new directory entries. Calls are serialized, because the kernel reports a write
    /// error to only one of two concurrent flushes of a file.
    ///
    /// # Errors
    /// Returns the flush error. All the files then remain marked as unflushed.
    pub(crate) async fn flush_written(&self) -> DiskResult<()> {
        let inner = &self.inner;
        loop {
            let wait = inner.files.wait();
            if !inner.flushing.replace(true) {
                break;
            }
            wait.await;
        }
        let flushed = self.flush_written_locked().await;
        inner.flushing.set(false);
        inner.files.notify();
        flushed
    }

    async fn flush_written_locked(&self) -> DiskResult<()> {
        let inner = &self.inner;
        let (files, dirs, one_by_one) = {
            let mut state = inner.state.borrow_mut();
            for partition in state.partitions.iter_mut().flatten() {
                partition.segment.flushing = partition.segment.aligned;
            }
            let files = state.segments.handles.take_unflushed();
            state.segments.flushing_files = files.iter().map(|(key, _)| *key).collect();
            let dirs = std::mem::take(&mut state.segments.unsynced_dirs);
            let is_cheaper = state.journal.plan_flush(files.len() + dirs.partitions.len(), inner.disk.now());
            let one_by_one = !dirs.needs_full_sync && (is_cheaper || buggify(Site::FlushEach));
            (files, dirs, one_by_one)
        };
        let handles: Vec<D::File> = files.iter().map(|(_, file)| D::File::clone(file)).collect();
        let flushed = if one_by_one {
            let each = async {
                inner.disk.flush_each(&handles).await?;
                dirs.sync_each(&inner.disk, inner.core).await
            };
            each.await
        } else if dirs.is_empty() {
            inner.disk.flush_all(&handles).await
        } else {
            inner.disk.sync_all(&handles).await
        };
        drop(handles);
        let mut state = inner.state.borrow_mut();
        // Segment rolls wait until their file is no longer in this set.
        state.segments.flushing_files.clear();
        if let Err(error) = flushed {
            state.segments.unsynced_dirs.put_back(dirs);
            state.mark_flush_failed(&files);
            return Err(error);
        }
        // A concurrent flush for a roll or an extent may have received the write error instead of this flush.
        for (key, file) in &files {
            if state.by_key(key.partition).is_some_and(|p| p.flush_failed) {
                state.segments.handles.mark_unflushed(*key, file);
            }
        }
        for partition in state.partitions.iter_mut().flatten().filter(|p| !p.flush_failed) {
            let segment = &mut partition.segment;
            segment.flushed = segment.flushed.max(segment.flushing);
        }
        Ok(())
    }
}

impl<D: Disk> State<D> {
    /// A segment file whose contents are uncertain after a failed flush, if there is one.
    pub(crate) fn suspect_segment(&self) -> Option<FileName> {
        let mut suspects = self.partitions.iter().flatten().filter(|p| p.flush_failed);
        suspects.next().map(|p| p.segment_file(SegmentFile::Log))
    }

    /// Handles a failed flush of several files. The error does not identify the file, so all are marked unflushed, and
    /// the segment data written since the last successful flush is scheduled for rewriting.
    fn mark_flush_failed(&mut self, files: &[(FileKey, SegmentHandle<D>)]) {
        for (key, file) in files {
            let Some(slot) = self.slot(key.partition) else { continue };
            self.segments.handles.mark_unflushed(*key, file);
            let active = |p: &&mut Partition<D>| *key == p.file_key(SegmentFile::Log);
            if let Some(partition) = self.partition(slot).filter(active) {
                partition.on_flush_failed();
            }
        }
        for slot in 0..self.partitions.len() as u32 {
            if self.partition(slot).is_some_and(|p| p.flush_failed) {
                self.mark_write_due(slot);
            }
        }
    }
}
