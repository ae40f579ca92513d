//! Switches journal files, and writes the header that starts each use of a file.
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

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use base::io::{BLOCK, Disk, DiskResult, FileName, IO_BYTES_MAX};
use zerocopy::IntoBytes;

use super::files::{FILL_STEP_BYTES, JournalFiles};
use super::inventory::JournalInventory;
use super::open_frame::OpenFrame;
use super::progress::LaneProgress;
use crate::journal::{
    FILE_HEADER_BYTES, FileHeader, JournalFile, Lane, PerLane, file_number, next_incarnation,
};
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::causes::OfflineCause;
use crate::shard::context::health::state::Health;
use crate::shard::write::buffer::state::WriteBuffer;

/// Returns the first incarnation of a newly created relaxed lane. A clean shutdown deletes that lane, so its
/// numbering restarts from the `durable` lane's incarnation, which every startup raises. A file restored from an
/// earlier run is then recognized as stale. Each increment of `durable` leaves a range for 65,536 relaxed files.
fn first_relaxed_incarnation(durable: u64) -> u64 {
    let base = Lane::Relaxed.incarnation_base();
    base + (durable << 16) % base
}

/// Moves a lane to its next journal file, and owns the header of the active one.
pub(crate) struct JournalRotator<D: Disk> {
    env: Rc<ShardEnv<D>>,
    health: Rc<Health<D>>,
    buffer: Rc<WriteBuffer<D>>,
    progress: Rc<PerLane<LaneProgress>>,
    frames: Rc<PerLane<OpenFrame<D::Buf>>>,
    files: Rc<JournalFiles<D>>,
    inventory: Rc<JournalInventory<D>>,
    incarnations: PerLane<Cell<u64>>,
    /// The active file's header allows state entries.
    allows_state_entries: PerLane<Cell<bool>>,
    /// The relaxed lane's active file and its header block, while the header awaits its deferred flush.
    deferred_header: RefCell<Option<(D::File, D::Chunk)>>,
}

impl<D: Disk> JournalRotator<D> {
    #[expect(clippy::too_many_arguments, reason = "each dependency is passed explicitly")]
    pub(super) fn new(
        env: &Rc<ShardEnv<D>>,
        health: &Rc<Health<D>>,
        buffer: &Rc<WriteBuffer<D>>,
        progress: &Rc<PerLane<LaneProgress>>,
        frames: &Rc<PerLane<OpenFrame<D::Buf>>>,
        files: &Rc<JournalFiles<D>>,
        inventory: &Rc<JournalInventory<D>>,
        incarnation: u64,
    ) -> Rc<Self> {
        Rc::new(JournalRotator {
            env: Rc::clone(env),
            health: Rc::clone(health),
            buffer: Rc::clone(buffer),
            progress: Rc::clone(progress),
            frames: Rc::clone(frames),
            files: Rc::clone(files),
            inventory: Rc::clone(inventory),
            incarnations: PerLane([incarnation, Lane::Relaxed.incarnation_base()].map(Cell::new)),
            allows_state_entries: PerLane::default(),
            deferred_header: RefCell::new(None),
        })
    }

    /// The highest incarnation used by any of the lane's files.
    pub(in crate::shard) fn incarnation(&self, lane: Lane) -> u64 {
        self.incarnations[lane].get()
    }

    /// Whether the header of the lane's active file allows state entries.
    pub(super) fn allows_state_entries(&self, lane: Lane) -> bool {
        self.allows_state_entries[lane].get()
    }

    /// Whether the header of the lane's active file awaits its flush.
    pub(super) fn has_deferred_header(&self, lane: Lane) -> bool {
        lane == Lane::Relaxed && self.deferred_header.borrow().is_some()
    }

    /// Makes the lane's next journal file use an incarnation above `incarnation`. The lane must have no active file.
    pub(super) fn restart_at(&self, lane: Lane, incarnation: u64) {
        assert!(self.files.active_file(lane).is_none(), "renumbered a lane that has an active file");
        self.incarnations[lane].set(incarnation.max(lane.incarnation_base()));
        self.allows_state_entries[lane].set(false);
        self.forget_deferred_header(lane);
    }

    /// Switches to the next free journal file, or returns false if there is none. Relaxed writes in the previous file
    /// need no flush first, because the new header records the flush mark. The next flush covers both files.
    pub(super) async fn rotate_journal(&self, lane: Lane) -> DiskResult<bool> {
        if self.files.ring(lane).files() == 0 {
            self.files.prepare_journal(lane, self.env.settings().journal_bytes_first).await?;
        }
        let progress = &self.progress[lane];
        assert_eq!(progress.in_flight(), 0, "switched journal files with frames in flight");
        assert!(!self.has_deferred_header(lane), "at most one header may await its flush");
        let (first, bytes) = (progress.sequence(), self.frames[lane].builder().disk_bytes());
        let last = self.files.active_file(lane);
        let Some(file) = self.files.advance(lane, first, bytes) else { return Ok(false) };
        // Do not defer the header's flush for a file from an earlier run. Its old header may be corrupt, in which
        // case recovery identifies the file only by its first frame. The new header must be durable before that frame
        // is overwritten.
        let is_known = self.files.handle_in(lane, file.number).is_some();
        let follows_unflushed = progress.flush_mark() + 1 < first && last.is_some_and(|last| last != file);
        if lane == Lane::Relaxed && is_known && follows_unflushed && self.files.pin_previous() {
            self.begin_journal_deferred(file, first).await?;
        } else {
            self.begin_journal(file, first).await?;
            self.list_active_file(lane).await;
        }
        Ok(true)
    }

    /// Starts an empty journal file that can hold `bytes` of frames, creating one if necessary. `first` is the sequence
    /// number of the file's first frame.
    pub(in crate::shard) async fn fresh_journal(
        &self,
        lane: Lane,
        first: u64,
        bytes: usize,
    ) -> DiskResult<D::File> {
        assert!(self.progress[lane].has_failed(), "only a failover may supersede frames in flight");
        loop {
            let file = self.files.advance(lane, first, bytes);
            match file {
                Some(file) => return self.begin_journal(file, first).await,
                None => {
                    let needed = (FILE_HEADER_BYTES + bytes as u64).next_multiple_of(IO_BYTES_MAX as u64);
                    let file_bytes = needed.max(self.env.settings().journal_bytes_first);
                    self.files.add_file(lane, file_bytes, FILL_STEP_BYTES).await?;
                }
            }
        }
    }

    /// Lists the lane's active file in the inventory, once its header is durable.
    pub(in crate::shard) async fn list_active_file(&self, lane: Lane) {
        assert!(!self.has_deferred_header(lane), "listed a journal file whose header may be lost");
        self.inventory.list_active_file(lane, self.incarnation(lane)).await;
    }

    /// Starts a journal file at frame sequence `first`. The header is durable on return.
    async fn begin_journal(&self, file: JournalFile, first: u64) -> DiskResult<D::File> {
        let (handle, block) = self.new_header(file, first).await?;
        match file.lane() {
            Lane::Durable => {
                // Under a heavy load, this may be the only write that is small enough to show the disk's latency.
                let began = self.env.disk.now();
                self.env.disk.write(&handle, 0, block).await?;
                self.env.disk.record_write_time(self.env.disk.now().since(began));
                self.env.disk.flush(&handle).await?;
            }
            Lane::Relaxed => self.env.disk.write_durably(&handle, 0, block).await?,
        }
        self.on_journal_started();
        Ok(handle)
    }

    /// Like [`Self::begin_journal`], but leaves the header's flush to a background task.
    async fn begin_journal_deferred(&self, file: JournalFile, first: u64) -> DiskResult<()> {
        let (handle, block) = self.new_header(file, first).await?;
        self.env.disk.write_cached(&handle, 0, block.clone()).await?;
        *self.deferred_header.borrow_mut() = Some((handle, block));
        self.env.signals.flush_wakeup.notify();
        self.on_journal_started();
        Ok(())
    }

    /// Flushes the header of the relaxed lane's active file, if that was deferred.
    pub(super) async fn flush_deferred_header(&self) -> DiskResult<()> {
        let Some((file, block)) = self.deferred_header.borrow().clone() else { return Ok(()) };
        let incarnation = self.incarnation(Lane::Relaxed);
        let written = self.env.disk.write_durably(&file, 0, block).await;
        // The result is irrelevant if the lane has failed over to another file.
        if incarnation == self.incarnation(Lane::Relaxed) {
            written?;
            self.files.unpin();
            self.forget_deferred_header(Lane::Relaxed);
            self.list_active_file(Lane::Relaxed).await;
        }
        Ok(())
    }

    fn forget_deferred_header(&self, lane: Lane) {
        if lane == Lane::Relaxed {
            self.deferred_header.take();
        }
    }

    async fn new_header(&self, file: JournalFile, first: u64) -> DiskResult<(D::File, D::Chunk)> {
        let header = {
            let lane = file.lane();
            // The header invalidates the frames from `first` on in all earlier files.
            assert!(
                first > self.progress[lane].acknowledged(),
                "header supersedes acknowledged frame {first}"
            );
            let mut highest = self.incarnation(lane);
            if lane == Lane::Relaxed && highest <= Lane::Relaxed.incarnation_base() {
                highest = first_relaxed_incarnation(self.incarnation(Lane::Durable));
            }
            self.incarnations[lane].set(next_incarnation(highest, self.env.core.0));
            self.forget_deferred_header(lane);
            self.files.set_starved(lane, false);
            self.allows_state_entries[lane].set(self.frames[lane].last_state() >= first);
            let flushed = self.progress[lane].flush_mark().min(first - 1);
            let header = FileHeader::new(self.env.core.0, self.incarnation(lane), first, flushed);
            if self.allows_state_entries(lane) { header.with_states() } else { header }
        };
        let handle = self.files.open(file).await?;
        self.files.until_writable(file.number, FILE_HEADER_BYTES).await?;

        let mut block = self.buffer.acquire_io_buffer(BLOCK).await;
        block[..BLOCK].fill(0);
        block[..header.as_bytes().len()].copy_from_slice(header.as_bytes());
        Ok((handle, self.env.disk.seal(block, BLOCK)))
    }

    fn on_journal_started(&self) {
        // With a new journal file, the shard no longer needs a checkpoint to free one. Clear that offline cause here,
        // because no further checkpoint may become due to clear it.
        if !self.files.is_starved() {
            self.health.clear_offline_cause(OfflineCause::Checkpoint);
        }
        // The journal may now be half full, in which case another file must be preallocated.
        self.env.signals.writer_wakeup.notify();
    }

    /// Deletes the relaxed lane's files.
    pub(super) async fn remove_relaxed_files(&self) -> DiskResult<()> {
        let dir = FileName::core_dir(self.env.core);
        for entry in self.env.disk.list(&dir).await? {
            if file_number(entry.name.base()).map(Lane::of_file) == Some(Lane::Relaxed) {
                self.env.disk.remove(&entry.name).await?;
            }
        }
        self.env.disk.sync_dir(&dir).await?;
        self.files.clear(Lane::Relaxed);
        Ok(())
    }
}
