//! Preallocates and rotates journal files, and flushes the writes of relaxed topics.

use super::state::{Journal, Unflushed};
use crate::base::{Now, Site, buggify};
use crate::io::{Disk, DiskError, DiskResult, FileName, IO_BYTES_MAX, Open};
use crate::journal::{FILE_HEADER_BYTES, JournalFile, file_name};

impl<D: Disk> Journal<D> {
    /// Switches to the next free journal file, or returns false if there is none. Relaxed writes in the previous file
    /// need no flush first, because the new header records the flush mark. The next flush covers both files.
    pub(super) async fn rotate_journal(&self) -> DiskResult<bool> {
        let (file, first, defer_header) = {
            let state = &mut *self.state.borrow_mut();
            let bytes = state.frame.disk_bytes();
            let last = state.ring.active();
            let Some(file) = state.ring.advance(state.sequence, bytes) else { return Ok(false) };
            let unflushed = last.filter(|last| state.unflushed.bytes > 0 && *last != file);
            // The reused file's old frames are covered by a checkpoint and no longer need a flush.
            state.unflushed_files.retain(|&number| number != file.number);
            state.unflushed_files.extend(unflushed.map(|last| last.number));
            // A file from an earlier run may have a corrupt header, in which case recovery identifies it only by its
            // first frame. Its new header must therefore be flushed before that frame is overwritten.
            let is_known = state.files.contains_key(&file.number);
            let defer_header =
                is_known && unflushed.is_some() && !state.needs_journal_flush() && state.ring.pin_previous();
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
    pub(in crate::shard) async fn prepare_journal(&self, bytes: u64) -> DiskResult<()> {
        let number = {
            let mut state = self.state.borrow_mut();
            state.next_file += 1;
            state.next_file - 1
        };
        let dir = FileName::core_dir(self.env.core);
        let name = dir.join(file_name(number));
        let handle = self.env.disk.open(&name, Open::OrCreate).await?;
        if let Err(error) = self.fill_journal(&handle, &dir, bytes).await {
            self.space.record_if_out_of_space(&error);
            // Remove the partial file, so that repeated attempts on a failing disk do not fill it.
            self.env.disk.remove(&name).await?;
            return Err(error);
        }
        let mut state = self.state.borrow_mut();
        state.files.insert(number, handle);
        state.ring.add(JournalFile { number, bytes });
        drop(state);
        self.env.signals.files.notify();
        Ok(())
    }

    /// Allocates, zero-fills and flushes a new journal file, and syncs its directory.
    async fn fill_journal(&self, handle: &D::File, dir: &FileName, bytes: u64) -> DiskResult<()> {
        self.env.disk.allocate(handle, bytes).await?;
        let mut zeros = self.buffer.acquire_io_buffer(IO_BYTES_MAX).await;
        zeros[..IO_BYTES_MAX].fill(0);
        let chunk = self.env.disk.seal(zeros, IO_BYTES_MAX);
        let mut at = 0;
        while at < bytes {
            self.env.disk.write(handle, at, chunk.clone()).await?;
            at += IO_BYTES_MAX as u64;
        }
        self.env.disk.flush(handle).await?;
        self.env.disk.sync_dir(dir).await
    }

    /// Flushes previous journal files that still hold unflushed relaxed writes.
    pub(in crate::shard) async fn flush_previous_journals(&self) -> DiskResult<()> {
        let previous: Vec<(u32, D::File)> = {
            let state = self.state.borrow();
            let open = |number: &u32| Some((*number, state.files.get(number)?.clone()));
            state.unflushed_files.iter().filter_map(open).collect()
        };
        for (flushed, file) in previous {
            self.env.disk.flush(&file).await?;
            self.state.borrow_mut().unflushed_files.retain(|&number| number != flushed);
        }
        Ok(())
    }

    /// Flushes all relaxed writes in the journal.
    pub(super) async fn flush_journal(&self) -> DiskResult<()> {
        let file = {
            let state = self.state.borrow();
            let active = state.ring.active();
            active.and_then(|file| state.files.get(&file.number).cloned())
        };
        let mark = self.durable.get();
        if let Some(file) = file
            && self.state.borrow().unflushed.bytes > 0
        {
            self.flush_previous_journals().await?;
            self.env.disk.flush(&file).await?;
            self.env.stats().flushes += 1;
        }
        let mut state = self.state.borrow_mut();
        state.unflushed = Unflushed::default();
        state.flush_mark = state.flush_mark.max(mark);
        Ok(())
    }

    /// Schedules a flush of everything appended so far, including frames that are open or in flight.
    pub(in crate::shard) fn request_flush(&self) {
        let last = self.last_ticket().0;
        self.state.borrow_mut().flush_requested = last;
        self.flush_relaxed_if_due(self.clock.now());
    }

    /// Schedules a flush of relaxed writes if one was requested or `flush.ms` has passed. The commit path handles
    /// `flush.messages`.
    pub(in crate::shard) fn flush_relaxed_if_due(&self, now: Now) {
        let mut state = self.state.borrow_mut();
        let table = self.table.borrow();
        let Some(since) = state.unflushed.since else { return };
        let limit = table.iter().map(|p| p.settings.flush_ms).min();
        let age = now.mono.since(since.mono).as_millis() as u64;
        let is_requested = state.flush_mark < state.flush_requested;
        if is_requested || limit.is_some_and(|limit| age >= limit) || buggify(Site::FlushRelaxed) {
            state.unflushed.due = true;
            drop(state);
            drop(table);
            self.env.signals.commit_wakeup.notify();
        }
    }

    /// Marks the active journal file as failed, so that no further frame is acknowledged on it.
    pub(in crate::shard) fn mark_journal_failed(&self, error: &DiskError) {
        if !self.journal_failed.replace(true) && !self.health.has_lost_directory() {
            tracing::error!(
                core = self.env.core.0,
                %error,
                "journal commit failed; rewriting unacknowledged records to another journal file"
            );
            self.env.stats().journals_failed += 1;
        }
        self.env.signals.committed.notify();
    }

    /// Starts an empty journal file that can hold `bytes` of frames, creating one if necessary. `first` is the sequence
    /// number of the file's first frame.
    pub(in crate::shard) async fn fresh_journal(&self, first: u64, bytes: usize) -> DiskResult<D::File> {
        loop {
            let file = self.state.borrow_mut().ring.advance(first, bytes);
            match file {
                Some(file) => return self.begin_journal(file, first).await,
                None => {
                    let needed = (FILE_HEADER_BYTES + bytes as u64).next_multiple_of(IO_BYTES_MAX as u64);
                    self.prepare_journal(needed.max(self.env.settings().journal_bytes_first)).await?;
                }
            }
        }
    }

    /// Deletes failed journal files whose frames are no longer needed.
    pub(in crate::shard) async fn remove_failed_journals(&self) {
        let obsolete = self.state.borrow_mut().ring.take_deletable();
        for file in obsolete {
            self.state.borrow_mut().files.remove(&file.number);
            let name = FileName::core_dir(self.env.core).join(file_name(file.number));
            if let Err(error) = self.env.disk.remove(&name).await {
                tracing::warn!(%error, "could not delete a failed journal file; it still uses disk space");
            }
        }
    }

    /// Stops writing to the active file after an I/O error.
    pub(in crate::shard) fn fail_active_file(&self) -> Option<u32> {
        self.state.borrow_mut().ring.fail_active()
    }

    /// Marks the active file for deletion instead of reuse, because a timed-out write may still reach it.
    pub(in crate::shard) fn discard_active_file(&self) {
        self.state.borrow_mut().ring.discard_active();
    }

    /// Makes the active file available for another attempt.
    pub(in crate::shard) fn free_active_file(&self) {
        self.state.borrow_mut().ring.free_active();
    }

    pub(in crate::shard) fn active_file(&self) -> Option<JournalFile> {
        self.state.borrow().ring.active()
    }

    /// Reserves space for a frame in the active file, and returns the file and the position.
    pub(in crate::shard) fn reserve(&self, sequence: u64, bytes: usize) -> Option<(JournalFile, u64)> {
        self.state.borrow_mut().ring.reserve(sequence, bytes)
    }
}
