//! Writes the header that starts each use of a journal file.
//!
//! Flushing the header also flushes all segment data in the device's cache, which takes tens of milliseconds if nothing
//! else flushes regularly. In the relaxed lane the flush is therefore *deferred*: the header is written like the
//! frames and flushed in the background. A power loss may then lose the header and the frames after it, which relaxed
//! topics allow.
//!
//! Three rules make this safe:
//!
//! - Until the header is durable, no frame is flushed and no further file is started. Durable data thus never depends
//!   on a header that may be lost, and at most one header is at risk.
//! - Until then, the previous file is not reused ([`crate::journal::JournalRing::pin_previous`]), because recovery
//!   needs a header at or before the end of its checkpoint.
//! - Every startup skips one incarnation. Frames may reach the disk without their header, and must never be mistaken
//!   for frames from a later use of the file.

use base::io::{BLOCK, Disk, DiskResult, FileName, Open};
use zerocopy::IntoBytes;

use super::state::Journal;
use crate::journal::{
    FileHeader, JournalFile, LANE_GUARD_NAME, Lane, file_name, lane_guard, next_incarnation,
};
use crate::shard::context::health::causes::OfflineCause;

/// A clean shutdown resets the relaxed lane. Its numbering restarts from the `durable` incarnation, which every start
/// raises, so that a file restored from an earlier run is recognized as stale. Each step leaves room for 65,536 files.
fn first_relaxed_incarnation(durable: u64) -> u64 {
    let base = Lane::Relaxed.incarnation_base();
    base + (durable << 16) % base
}

impl<D: Disk> Journal<D> {
    /// Starts a journal file at frame sequence `first`. The header is durable on return.
    pub(super) async fn begin_journal(&self, file: JournalFile, first: u64) -> DiskResult<D::File> {
        if file.lane() == Lane::Relaxed && !self.has_guard.get() {
            self.env
                .disk
                .replace(&FileName::core_dir(self.env.core).join(LANE_GUARD_NAME), lane_guard())
                .await?;
            self.has_guard.set(true);
        }
        let (handle, block) = self.new_header(file, first).await?;
        match file.lane() {
            Lane::Durable => {
                self.env.disk.write(&handle, 0, block).await?;
                self.env.disk.flush(&handle).await?;
            }
            Lane::Relaxed => self.env.disk.write_durably(&handle, 0, block).await?,
        }
        self.on_journal_started();
        Ok(handle)
    }

    /// Like [`Journal::begin_journal`], but leaves the header's flush to a background task.
    pub(super) async fn begin_journal_deferred(&self, file: JournalFile, first: u64) -> DiskResult<()> {
        let (handle, block) = self.new_header(file, first).await?;
        self.env.disk.write_cached(&handle, 0, block.clone()).await?;
        self.state_mut(Lane::Relaxed).deferred_header = Some((handle, block));
        self.flush_wakeup.notify();
        self.on_journal_started();
        Ok(())
    }

    /// Flushes the header of the relaxed lane's active file, if that was deferred.
    pub(super) async fn flush_deferred_header(&self) -> DiskResult<()> {
        let Some((file, block)) = self.state(Lane::Relaxed).deferred_header.clone() else { return Ok(()) };
        let incarnation = self.incarnation(Lane::Relaxed);
        let written = self.env.disk.write_durably(&file, 0, block).await;
        // The result is irrelevant if the lane has failed over to another file.
        if incarnation == self.incarnation(Lane::Relaxed) {
            written?;
            self.state_mut(Lane::Relaxed).ring.unpin();
            self.state_mut(Lane::Relaxed).deferred_header = None;
            self.list_active_file(Lane::Relaxed).await;
        }
        Ok(())
    }

    async fn new_header(&self, file: JournalFile, first: u64) -> DiskResult<(D::File, D::Chunk)> {
        let header = {
            let durable = self.incarnation(Lane::Durable);
            let journal = &mut *self.state_mut(file.lane());
            if file.lane() == Lane::Relaxed && journal.incarnation <= Lane::Relaxed.incarnation_base() {
                journal.incarnation = first_relaxed_incarnation(durable);
            }
            journal.incarnation = next_incarnation(journal.incarnation, self.env.core.0);
            journal.deferred_header = None;
            journal.starved = false;
            journal.allows_state_entries = journal.last_state >= first;
            let flushed = journal.flush_mark.min(first - 1);
            let header = FileHeader::new(self.env.core.0, journal.incarnation, first, flushed);
            if journal.allows_state_entries { header.with_states() } else { header }
        };
        let handle = self.journal_handle(file).await?;
        let mut block = self.buffer.acquire_io_buffer(BLOCK).await;
        block[..BLOCK].fill(0);
        block[..header.as_bytes().len()].copy_from_slice(header.as_bytes());
        Ok((handle, self.env.disk.seal(block, BLOCK)))
    }

    fn on_journal_started(&self) {
        // The shard no longer needs a checkpoint to free a file. Clear that cause here, as none may become due.
        if !self.is_starved() {
            self.health.clear_offline_cause(OfflineCause::Checkpoint);
        }
        // The journal may now be half full, in which case another file must be preallocated.
        self.env.signals.writer_wakeup.notify();
    }

    async fn journal_handle(&self, file: JournalFile) -> DiskResult<D::File> {
        if let Some(handle) = self.state(file.lane()).files.get(&file.number) {
            return Ok(handle.clone());
        }
        let name = FileName::core_dir(self.env.core).join(file_name(file.number));
        let handle = self.env.disk.open(&name, Open::Existing).await?;
        self.state_mut(file.lane()).files.insert(file.number, handle.clone());
        Ok(handle)
    }
}
