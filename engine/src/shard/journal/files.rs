//! Preallocates and rotates journal files, and flushes the writes of relaxed topics.

use super::state::Unflushed;
use crate::base::{Now, Site, buggify};
use crate::io::{Disk, DiskResult, FileName, IO_BYTES_MAX, Open};
use crate::journal::{JournalFile, file_name};
use crate::shard::state::Shard;

impl<D: Disk> Shard<D> {
    /// Switches to the next free journal file, or returns false if there is none. Relaxed writes in the previous file
    /// need no flush first, because the new header records the flush mark. The next flush covers both files.
    pub(crate) async fn rotate_journal(&self) -> DiskResult<bool> {
        let (file, first, defer_header) = {
            let mut guard = self.inner.state.borrow_mut();
            let state = &mut *guard;
            let bytes = state.frame.disk_bytes();
            let last = state.journal.ring.active();
            let Some(file) = state.journal.ring.advance(state.sequence, bytes) else { return Ok(false) };
            let unflushed = last.filter(|last| state.journal.unflushed.bytes > 0 && *last != file);
            // The reused file's old frames are covered by a checkpoint and no longer need a flush.
            state.journal.unflushed_files.retain(|&number| number != file.number);
            state.journal.unflushed_files.extend(unflushed.map(|last| last.number));
            // A file from an earlier run may have a corrupt header, in which case recovery identifies it only by its
            // first frame. Its new header must therefore be flushed before that frame is overwritten.
            let is_known = state.journal.files.contains_key(&file.number);
            let defer_header = is_known
                && unflushed.is_some()
                && !state.needs_journal_flush()
                && state.journal.ring.pin_previous();
            (file, state.sequence, defer_header)
        };
        if defer_header {
            self.begin_journal_deferred(file, first).await?;
        } else {
            self.begin_journal(file, first).await?;
        }
        Ok(true)
    }

    /// Creates a journal file and fills it with zeros, so that later flushes do not have to convert unwritten file
    /// system extents.
    pub(crate) async fn prepare_journal(&self, bytes: u64) -> DiskResult<()> {
        let number = {
            let mut state = self.inner.state.borrow_mut();
            state.journal.next_file += 1;
            state.journal.next_file - 1
        };
        let dir = FileName::core_dir(self.inner.core);
        let name = dir.join(file_name(number));
        let handle = self.inner.disk.open(&name, Open::OrCreate).await?;
        if let Err(error) = self.fill_journal(&handle, &dir, bytes).await {
            self.record_if_out_of_space(&error);
            // Remove the partial file, so that repeated attempts on a failing disk do not fill it.
            self.inner.disk.remove(&name).await?;
            return Err(error);
        }
        let mut state = self.inner.state.borrow_mut();
        state.journal.files.insert(number, handle);
        state.journal.ring.add(JournalFile { number, bytes });
        drop(state);
        self.inner.files.notify();
        Ok(())
    }

    /// Allocates, zero-fills and flushes a new journal file, and syncs its directory.
    async fn fill_journal(&self, handle: &D::File, dir: &FileName, bytes: u64) -> DiskResult<()> {
        self.inner.disk.allocate(handle, bytes).await?;
        let mut zeros = self.acquire_io_buffer(IO_BYTES_MAX).await;
        zeros[..IO_BYTES_MAX].fill(0);
        let chunk = self.inner.disk.seal(zeros, IO_BYTES_MAX);
        let mut at = 0;
        while at < bytes {
            self.inner.disk.write(handle, at, chunk.clone()).await?;
            at += IO_BYTES_MAX as u64;
        }
        self.inner.disk.flush(handle).await?;
        self.inner.disk.sync_dir(dir).await
    }

    /// Flushes previous journal files that still hold unflushed relaxed writes.
    pub(super) async fn flush_previous_journals(&self) -> DiskResult<()> {
        let previous: Vec<(u32, D::File)> = {
            let state = self.inner.state.borrow();
            let open = |number: &u32| Some((*number, state.journal.files.get(number)?.clone()));
            state.journal.unflushed_files.iter().filter_map(open).collect()
        };
        for (flushed, file) in previous {
            self.inner.disk.flush(&file).await?;
            self.inner.state.borrow_mut().journal.unflushed_files.retain(|&number| number != flushed);
        }
        Ok(())
    }

    /// Flushes all relaxed writes in the journal.
    pub(crate) async fn flush_journal(&self) -> DiskResult<()> {
        let file = {
            let state = self.inner.state.borrow();
            let active = state.journal.ring.active();
            active.and_then(|file| state.journal.files.get(&file.number).cloned())
        };
        let mark = self.inner.durable.get();
        if let Some(file) = file
            && self.inner.state.borrow().journal.unflushed.bytes > 0
        {
            self.flush_previous_journals().await?;
            self.inner.disk.flush(&file).await?;
            self.inner.state.borrow_mut().stats.flushes += 1;
        }
        let mut state = self.inner.state.borrow_mut();
        state.journal.unflushed = Unflushed::default();
        state.journal.flush_mark = state.journal.flush_mark.max(mark);
        Ok(())
    }

    /// Schedules a flush of everything appended so far, including frames that are open or in flight.
    pub(crate) fn request_flush(&self) {
        let last = self.last_ticket().0;
        self.inner.state.borrow_mut().journal.flush_requested = last;
        self.flush_relaxed_if_due(self.inner.now.get());
    }

    /// Schedules a flush of relaxed writes if one was requested or `flush.ms` has passed. The commit path handles
    /// `flush.messages`.
    pub(crate) fn flush_relaxed_if_due(&self, now: Now) {
        let mut state = self.inner.state.borrow_mut();
        let Some(since) = state.journal.unflushed.since else { return };
        let limit = state.partitions.iter().flatten().map(|p| p.settings.flush_ms).min();
        let age = now.mono.since(since.mono).as_millis() as u64;
        let is_requested = state.journal.flush_mark < state.journal.flush_requested;
        if is_requested || limit.is_some_and(|limit| age >= limit) || buggify(Site::FlushRelaxed) {
            state.journal.unflushed.due = true;
            drop(state);
            self.inner.commit_wakeup.notify();
        }
    }

    /// Waits for a buffer for the shard's own writes. The wait is short because appends leave a reserve in the pool.
    pub(crate) async fn acquire_io_buffer(&self, bytes: usize) -> D::Buf {
        loop {
            let wait = self.inner.capacity_freed.wait();
            if let Some(buffer) = self.inner.disk.take(bytes) {
                return buffer;
            }
            {
                let mut state = self.inner.state.borrow_mut();
                if state.evict(bytes, &self.inner.disk) {
                    continue;
                }
            }
            // Eviction has scheduled segment writes for the batches that it could not free.
            self.inner.writer_wakeup.notify();
            wait.await;
        }
    }
}
