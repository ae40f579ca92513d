//! Creates, rotates and deletes journal files.

use base::io::{DirEntry, Disk, DiskError, DiskResult, FileName, IO_BYTES_MAX, Open};

use super::state::Journal;
use crate::journal::{
    FILE_HEADER_BYTES, JournalFile, JournalRing, LANE_GUARD_NAME, Lane, file_name, file_number,
};

impl<D: Disk> Journal<D> {
    /// Switches to the next free journal file, or returns false if there is none. Relaxed writes in the previous file
    /// need no flush first, because the new header records the flush mark. The next flush covers both files.
    pub(super) async fn rotate_journal(&self, lane: Lane) -> DiskResult<bool> {
        if self.state(lane).ring.files() == 0 {
            self.prepare_journal(lane, self.env.settings().journal_bytes_first).await?;
        }
        let (file, first, defer_header) = {
            let state = &mut *self.state_mut(lane);
            let bytes = state.frame.disk_bytes();
            let last = state.ring.active();
            let Some(file) = state.ring.advance(state.sequence, bytes) else { return Ok(false) };
            // A file from an earlier run may have a corrupt header, in which case recovery identifies it only by its
            // first frame. Its new header must therefore be flushed before that frame is overwritten.
            let is_known = state.files.contains_key(&file.number);
            let follows_unflushed =
                state.flush_mark + 1 < state.sequence && last.is_some_and(|last| last != file);
            let defer_header =
                lane == Lane::Relaxed && is_known && follows_unflushed && state.ring.pin_previous();
            (file, state.sequence, defer_header)
        };
        if defer_header {
            self.begin_journal_deferred(file, first).await?;
        } else {
            self.begin_journal(file, first).await?;
            self.list_active_file(lane).await;
        }
        Ok(true)
    }

    /// Adds a new file to a lane.
    pub(in crate::shard) async fn prepare_journal(&self, lane: Lane, bytes: u64) -> DiskResult<()> {
        let number = {
            let mut state = self.state_mut(lane);
            state.next_file += 1;
            state.next_file - 1
        };
        let dir = FileName::core_dir(self.env.core);
        let name = dir.join(file_name(number));
        let handle = self.env.disk.open(&name, Open::OrCreate).await?;
        if let Err(error) = self.fill_journal(lane, &handle, &dir, bytes).await {
            self.space.record_if_out_of_space(&error);
            // Remove the partial file, so that repeated attempts on a failing disk do not fill it.
            self.env.disk.remove(&name).await?;
            return Err(error);
        }
        let mut state = self.state_mut(lane);
        state.files.insert(number, handle);
        state.ring.add(JournalFile { number, bytes });
        state.starved = false;
        drop(state);
        self.env.signals.files.notify();
        Ok(())
    }

    /// Allocates a new journal file and makes it durable.
    ///
    /// A file of the durable lane is filled with zeros, so that commits do not have to convert unwritten file system
    /// extents. That second write is skipped while the disk is saturated or there is a backlog.
    async fn fill_journal(&self, lane: Lane, handle: &D::File, dir: &FileName, bytes: u64) -> DiskResult<()> {
        self.env.disk.allocate(handle, bytes).await?;
        let should_fill =
            || lane == Lane::Durable && !self.state(lane).ring.has_held() && !self.buffer.is_disk_saturated();
        if should_fill() {
            let mut zeros = self.buffer.acquire_io_buffer(IO_BYTES_MAX).await;
            zeros[..IO_BYTES_MAX].fill(0);
            let chunk = self.env.disk.seal(zeros, IO_BYTES_MAX);
            for at in (0..bytes).step_by(IO_BYTES_MAX).take_while(|_| should_fill()) {
                self.env.disk.write(handle, at, chunk.clone()).await?;
            }
        }
        self.env.disk.flush(handle).await?;
        self.env.disk.sync_dir(dir).await
    }

    /// Records the number of an existing journal file, so that new files get higher numbers.
    fn reserve_file_number(&self, number: u32) {
        let mut state = self.state_mut(Lane::of_file(number));
        state.next_file = state.next_file.max(number + 1);
    }

    /// Takes over a file that an earlier run left in the core's directory, if it belongs to the journal. A file that
    /// is too small or surplus is deleted after the next checkpoint, unless it is held.
    pub(in crate::shard) fn adopt(&self, entry: &DirEntry) {
        let base = entry.name.base();
        self.has_guard.set(self.has_guard.get() || base == LANE_GUARD_NAME);
        // Never reuse the number of a quarantined journal file: a later quarantine would overwrite that file.
        let name = base.strip_prefix("damaged-").unwrap_or(base);
        let Some(number) = file_number(name) else { return };
        self.reserve_file_number(number);
        if name == base {
            let file = JournalFile { number, bytes: entry.len };
            let reuse = self.is_reusable(file);
            self.state_mut(file.lane()).ring.adopt(file, reuse);
        }
    }

    fn is_reusable(&self, file: JournalFile) -> bool {
        let settings = self.env.settings();
        file.bytes >= settings.journal_bytes_first
            && self.state(file.lane()).ring.files() < settings.journal_files
    }

    /// Whether the lane has a free file.
    pub(in crate::shard) fn has_free(&self, lane: Lane) -> bool {
        self.state(lane).ring.has_free()
    }

    /// Keeps a durable file from being reused or deleted until [`Journal::release`]. See [`JournalRing::hold`].
    pub(in crate::shard) fn hold(&self, number: u32) {
        self.reserve_file_number(number);
        self.state_mut(Lane::Durable).ring.hold(number);
    }

    /// Ends [`Journal::hold`]. A retained file returns to the ring if `reuse` is set and the ring needs it. Otherwise
    /// [`Journal::remove_failed_journals`] deletes it.
    pub(in crate::shard) fn release(&self, number: u32, reuse: bool) {
        let retained = self.state(Lane::Durable).ring.retained(number);
        let reuse = reuse && retained.is_some_and(|file| self.is_reusable(file));
        self.state_mut(Lane::Durable).ring.release(number, reuse);
        self.env.signals.files.notify();
    }

    /// The length of a held file, once it has left the ring.
    pub(in crate::shard) fn retained_bytes(&self, number: u32) -> Option<u64> {
        self.state(Lane::Durable).ring.retained(number).map(|file| file.bytes)
    }

    /// Whether the durable lane has fewer than `journal.files` files.
    pub(in crate::shard) fn has_vacancy(&self) -> bool {
        self.state(Lane::Durable).ring.files() < self.env.settings().journal_files
    }

    /// Whether the relaxed lane has left files or checkpoint fields that releases without lanes reject.
    pub(in crate::shard) fn has_relaxed_files(&self) -> bool {
        self.has_guard.get() || self.relaxed_position(self.durable()).is_some()
    }

    /// Deletes the relaxed lane at shutdown. Both checkpoints must cover all its frames.
    pub(in crate::shard) async fn remove_relaxed_files(&self) -> DiskResult<()> {
        let dir = FileName::core_dir(self.env.core);
        for entry in self.env.disk.list(&dir).await? {
            if file_number(entry.name.base()).map(Lane::of_file) == Some(Lane::Relaxed) {
                self.env.disk.remove(&entry.name).await?;
            }
        }
        self.env.disk.sync_dir(&dir).await?;
        self.env.disk.remove(&dir.join(LANE_GUARD_NAME)).await?;
        self.env.disk.sync_dir(&dir).await?;
        self.has_guard.set(false);
        self.state_mut(Lane::Relaxed).ring = JournalRing::new();
        self.restart_at(Lane::Relaxed, 1, 0);
        self.unflushed.take();
        Ok(())
    }

    /// Marks the active journal file as failed, so that no further frame is acknowledged on it.
    pub(in crate::shard) fn mark_journal_failed(&self, lane: Lane, error: &DiskError) {
        if !self.lanes[lane].failed.replace(true) && !self.health.has_lost_directory() {
            tracing::error!(
                core = self.env.core.0,
                ?lane,
                %error,
                "journal commit failed; rewriting unacknowledged records to another journal file"
            );
            self.env.stats().journals_failed += 1;
        }
        self.env.signals.committed.notify();
    }

    /// Starts an empty journal file that can hold `bytes` of frames, creating one if necessary. `first` is the sequence
    /// number of the file's first frame.
    pub(in crate::shard) async fn fresh_journal(
        &self,
        lane: Lane,
        first: u64,
        bytes: usize,
    ) -> DiskResult<D::File> {
        loop {
            let file = self.state_mut(lane).ring.advance(first, bytes);
            match file {
                Some(file) => return self.begin_journal(file, first).await,
                None => {
                    let needed = (FILE_HEADER_BYTES + bytes as u64).next_multiple_of(IO_BYTES_MAX as u64);
                    self.prepare_journal(lane, needed.max(self.env.settings().journal_bytes_first)).await?;
                }
            }
        }
    }

    /// Deletes failed and surplus journal files whose frames are no longer needed.
    pub(in crate::shard) async fn remove_failed_journals(&self) {
        let obsolete = Lane::ALL.map(|lane| match lane {
            Lane::Durable => self.state_mut(lane).ring.take_deletable_except_last(),
            Lane::Relaxed => self.state_mut(lane).ring.take_deletable(),
        });
        for file in obsolete.into_iter().flatten() {
            self.state_mut(file.lane()).files.remove(&file.number);
            let name = FileName::core_dir(self.env.core).join(file_name(file.number));
            if let Err(error) = self.env.disk.remove(&name).await {
                tracing::warn!(%error, "could not delete an obsolete journal file; it still uses disk space");
            }
        }
    }

    /// Stops writing to the active file after an I/O error.
    pub(in crate::shard) fn fail_active_file(&self, lane: Lane) -> Option<u32> {
        if lane == Lane::Relaxed {
            self.suspect_unflushed();
        }
        self.state_mut(lane).ring.fail_active()
    }

    /// Marks the active file for deletion instead of reuse, because a timed-out write may still reach it.
    pub(in crate::shard) fn discard_active_file(&self, lane: Lane) {
        self.state_mut(lane).ring.discard_active();
    }

    /// Makes the active file available for another attempt.
    pub(in crate::shard) fn free_active_file(&self, lane: Lane) {
        self.state_mut(lane).ring.free_active();
    }

    pub(in crate::shard) fn active_file(&self, lane: Lane) -> Option<JournalFile> {
        self.state(lane).ring.active()
    }

    /// Reserves space for a frame in the active file, and returns the file and the position.
    pub(in crate::shard) fn reserve(
        &self,
        lane: Lane,
        sequence: u64,
        bytes: usize,
    ) -> Option<(JournalFile, u64)> {
        self.state_mut(lane).ring.reserve(sequence, bytes)
    }
}
