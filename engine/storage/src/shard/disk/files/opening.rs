//! Opens segment files within the descriptor limit.

use base::io::{Disk, DiskFault, DiskResult, FileName, Open};
use base::{Site, buggify};
use futures_util::FutureExt;

use super::state::SegmentFiles;
use crate::partition::segment_file::{FileKey, SegmentHandle};

/// The number of file descriptors budgeted per concurrent reader. A reader opens up to four files (two segments and
/// their indexes). That is doubled, because all readers together may use only half of the descriptor limit.
const HANDLES_PER_READER: usize = 2 * 4;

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

    /// Opens a segment or index file.
    pub(in crate::shard) async fn open_file(&self, key: FileKey, mode: Open) -> DiskResult<D::File> {
        self.open_name(&key.name(), mode).await
    }

    /// Opens any file of a partition.
    pub(in crate::shard) async fn open_name(&self, name: &FileName, mode: Open) -> DiskResult<D::File> {
        self.with_descriptor(async || self.env.disk.open(name, mode).await).await
    }

    /// Writes a file with [`Disk::write_small`]. The next flush makes it durable.
    pub(in crate::shard) async fn write_small(&self, name: &FileName, bytes: &[u8]) -> DiskResult<()> {
        self.with_descriptor(async || self.env.disk.write_small(name, bytes.to_vec()).await).await?;
        self.require_full_sync();
        Ok(())
    }

    /// Runs an operation that opens a file. If the process is out of file descriptors, flushes, closes all idle files
    /// and retries once.
    async fn with_descriptor<T>(&self, operation: impl AsyncFn() -> DiskResult<T>) -> DiskResult<T> {
        self.state.borrow_mut().handles.evict_if_full();
        if buggify(Site::CloseIdle) {
            self.state.borrow_mut().handles.close_idle();
        }

        match operation().await {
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
                operation().await
            }
            opened => opened,
        }
    }
}
