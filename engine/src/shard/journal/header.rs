//! Writes the header that starts each use of a journal file.
//!
//! Flushing the header also flushes all segment data in the device's cache, which takes tens of milliseconds if nothing
//! else flushes regularly. Between relaxed frames the flush is therefore *deferred*: the header is written like those
//! frames and flushed in the background. A power loss may then lose the header and the frames after it, which relaxed
//! topics allow.
//!
//! Three rules make this safe:
//!
//! - Until the header is durable, no frame is flushed and no further file is started. Durable data thus never depends
//!   on a header that may be lost, and at most one header is at risk.
//! - Until then, the previous file is not reused ([`crate::journal::Ring::pin_previous`]), because recovery needs a
//!   header at or before the end of its checkpoint.
//! - Every startup skips one incarnation. Frames may reach the disk without their header, and must never be mistaken
//!   for frames from a later use of the file.

use std::cell::Cell;

use zerocopy::IntoBytes;

use super::state::HeaderState;
use crate::io::{BLOCK, Disk, DiskResult, FileName, Open};
use crate::journal::{FileHeader, JournalFile, file_name, next_incarnation};
use crate::shard::health::offline_state::OfflineCause;
use crate::shard::state::Shard;

impl<D: Disk> Shard<D> {
    /// Starts a journal file at frame sequence `first`. The header is durable on return.
    pub(super) async fn begin_journal(&self, file: JournalFile, first: u64) -> DiskResult<D::File> {
        let (handle, block) = self.new_header(file, first).await?;
        self.inner.disk.write_durably(&handle, 0, block).await?;
        self.on_journal_started();
        Ok(handle)
    }

    /// Like [`Shard::begin_journal`], but leaves the header's flush to a background task.
    pub(super) async fn begin_journal_deferred(&self, file: JournalFile, first: u64) -> DiskResult<()> {
        let (handle, block) = self.new_header(file, first).await?;
        self.inner.disk.write_cached(&handle, 0, block.clone()).await?;
        self.inner.state.borrow_mut().journal.header = HeaderState::Deferred(handle, block);
        self.inner.placed.notify();
        self.on_journal_started();
        Ok(())
    }

    /// Flushes deferred headers until the commit workers have `ended`.
    pub(super) async fn run_header_flusher(&self, ended: &Cell<bool>) {
        loop {
            let wait = self.inner.placed.wait();
            let deferred = self.inner.state.borrow().journal.deferred_header();
            let Some((incarnation, file, block)) = deferred else {
                if ended.get() {
                    return;
                }
                wait.await;
                continue;
            };
            let written = self.inner.disk.write_durably(&file, 0, block).await;
            self.inner.state.borrow_mut().journal.complete_header_flush(incarnation, written);
            self.inner.files.notify();
        }
    }

    async fn new_header(&self, file: JournalFile, first: u64) -> DiskResult<(D::File, D::Chunk)> {
        let header = {
            let journal = &mut self.inner.state.borrow_mut().journal;
            journal.incarnation = next_incarnation(journal.incarnation, self.inner.core.0);
            journal.header = HeaderState::Durable;
            journal.starved = false;
            journal.allows_state_entries = journal.last_state >= first;
            let flushed = journal.flush_mark.min(first - 1);
            let header = FileHeader::new(self.inner.core.0, journal.incarnation, first, flushed);
            if journal.allows_state_entries { header.with_states() } else { header }
        };
        let handle = self.journal_handle(file).await?;
        let mut block = self.acquire_io_buffer(BLOCK).await;
        block[..BLOCK].fill(0);
        block[..header.as_bytes().len()].copy_from_slice(header.as_bytes());
        Ok((handle, self.inner.disk.seal(block, BLOCK)))
    }

    fn on_journal_started(&self) {
        // The shard no longer needs a checkpoint to free a file. Clear that cause here, as none may become due.
        self.clear_offline_cause(OfflineCause::Checkpoint);
        // The journal may now be half full, in which case another file must be preallocated.
        self.inner.writer_wakeup.notify();
    }

    async fn journal_handle(&self, file: JournalFile) -> DiskResult<D::File> {
        if let Some(handle) = self.inner.state.borrow().journal.files.get(&file.number) {
            return Ok(handle.clone());
        }
        let name = FileName::core_dir(self.inner.core).join(file_name(file.number));
        let handle = self.inner.disk.open(&name, Open::Existing).await?;
        self.inner.state.borrow_mut().journal.files.insert(file.number, handle.clone());
        Ok(handle)
    }
}
