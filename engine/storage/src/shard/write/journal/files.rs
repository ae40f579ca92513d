//! Creates, tracks and deletes journal files, and finds those that another process has deleted, replaced or truncated.

use std::cell::{Ref, RefCell, RefMut};
use std::rc::Rc;

use base::io::{DirEntry, Disk, DiskError, DiskFault, DiskOp, DiskResult, FileName, IO_BYTES_MAX, Open};
use rustc_hash::FxHashMap;

use super::progress::LaneProgress;
use crate::journal::{FILE_HEADER_BYTES, JournalFile, JournalRing, Lane, PerLane, file_name, file_number};
use crate::shard::context::env::ShardEnv;
use crate::shard::disk::remover::state::FileRemover;
use crate::shard::disk::space::state::SpaceMonitor;
use crate::shard::scheduler::budget::IoClass;
use crate::shard::scheduler::load::Load;

/// The size of one write of zeros.
pub(super) const FILL_STEP_BYTES: u64 = IO_BYTES_MAX as u64;

/// A part of a journal file that should be zero-filled.
#[derive(Clone, Copy)]
pub(super) struct UnfilledRange {
    pub(super) file: JournalFile,
    pub(super) at: u64,
    /// A multiple of [`FILL_STEP_BYTES`], and never 0.
    pub(super) bytes: u64,
}

/// The journal files of both lanes, with their open handles.
pub(crate) struct JournalFiles<D: Disk> {
    env: Rc<ShardEnv<D>>,
    space: Rc<SpaceMonitor<D>>,
    remover: Rc<FileRemover<D>>,
    progress: Rc<PerLane<LaneProgress>>,
    lanes: PerLane<RefCell<LaneFiles<D::File>>>,
}

/// The files of one lane.
struct LaneFiles<F> {
    ring: JournalRing,
    /// The open files, by number.
    handles: FxHashMap<u32, F>,
    /// Where the unwritten file system extents begin in each file that this run created. Older files count as written.
    unwritten_from: FxHashMap<u32, u64>,
    /// The write or flush of zeros that is in flight or has failed, by file. Such a file gets no further zeros.
    zero_writes: FxHashMap<u32, ZeroWrite>,
    /// Whether zeros have changed the active file's metadata since the last commit began.
    has_unflushed_zeros: bool,
    next_file: u32,
    /// Whether the open frame is waiting for a free journal file.
    starved: bool,
}

/// A background write or flush of zeros that has not succeeded.
struct ZeroWrite {
    /// The position of a write, or `None` for a flush.
    at: Option<u64>,
    /// `None` while the operation is in flight.
    error: Option<DiskError>,
}

impl<F> LaneFiles<F> {
    fn new(lane: Lane) -> Self {
        LaneFiles {
            ring: JournalRing::new(),
            handles: FxHashMap::default(),
            unwritten_from: FxHashMap::default(),
            zero_writes: FxHashMap::default(),
            has_unflushed_zeros: false,
            next_file: lane.first_file(),
            starved: false,
        }
    }
}

impl<D: Disk> JournalFiles<D> {
    pub(super) fn new(
        env: &Rc<ShardEnv<D>>,
        space: &Rc<SpaceMonitor<D>>,
        remover: &Rc<FileRemover<D>>,
        progress: &Rc<PerLane<LaneProgress>>,
    ) -> Rc<Self> {
        Rc::new(JournalFiles {
            env: Rc::clone(env),
            space: Rc::clone(space),
            remover: Rc::clone(remover),
            progress: Rc::clone(progress),
            lanes: PerLane::from_fn(|lane| RefCell::new(LaneFiles::new(lane))),
        })
    }

    fn state(&self, lane: Lane) -> Ref<'_, LaneFiles<D::File>> {
        self.lanes[lane].borrow()
    }

    fn state_mut(&self, lane: Lane) -> RefMut<'_, LaneFiles<D::File>> {
        self.lanes[lane].borrow_mut()
    }

    /// Borrows the ring that tracks the lane's journal files. The borrow must end before the next call that changes a
    /// file.
    pub(super) fn ring(&self, lane: Lane) -> Ref<'_, JournalRing> {
        Ref::map(self.state(lane), |state| &state.ring)
    }

    /// Like [`Self::ring`], for the changes that erasure makes.
    pub(super) fn ring_mut(&self, lane: Lane) -> RefMut<'_, JournalRing> {
        RefMut::map(self.state_mut(lane), |state| &mut state.ring)
    }

    /// Whether an open frame waits for a journal file.
    pub(in crate::shard) fn is_starved(&self) -> bool {
        Lane::ALL.into_iter().any(|lane| self.state(lane).starved)
    }

    /// Whether this lane's open frame waits for a journal file.
    pub(super) fn is_lane_starved(&self, lane: Lane) -> bool {
        self.state(lane).starved
    }

    pub(super) fn set_starved(&self, lane: Lane, starved: bool) {
        self.state_mut(lane).starved = starved;
    }

    /// The journal bytes that no checkpoint covers yet.
    pub(in crate::shard) fn bytes_used(&self) -> u64 {
        Lane::ALL.into_iter().map(|lane| self.state(lane).ring.bytes_used()).sum()
    }

    /// Adds a new file to a lane.
    pub(in crate::shard) async fn prepare_journal(&self, lane: Lane, bytes: u64) -> DiskResult<()> {
        self.add_file(lane, bytes, bytes).await
    }

    /// Like [`Self::prepare_journal`], but leaves all after the first `fill_bytes` to the background fill.
    pub(super) async fn add_file(&self, lane: Lane, bytes: u64, fill_bytes: u64) -> DiskResult<()> {
        let number = {
            let mut state = self.state_mut(lane);
            state.next_file += 1;
            state.next_file - 1
        };
        let dir = FileName::core_dir(self.env.core);
        let name = dir.join(file_name(number));
        // Fail if the file number is outside the lane's range, because recovery would not find the file. That can
        // happen if an unrelated file with a high number was found in the directory.
        if Lane::of_file(number) != lane || file_number(name.base()) != Some(number) {
            return Err(DiskError { op: DiskOp::Open, file: name, fault: DiskFault::TooLarge, errno: 0 });
        }
        let handle = self.env.disk.open(&name, Open::OrCreate).await?;
        self.space.record_admitted(bytes);
        let filled = match self.fill_journal(lane, &handle, &dir, bytes, fill_bytes).await {
            Ok(filled) => filled,
            Err(error) => {
                self.space.record_if_out_of_space(&error);
                // Remove the partial file, so that repeated failed attempts do not fill the disk.
                self.env.disk.remove(&name).await.inspect_err(|error| self.retry_removal(&name, error))?;
                return Err(error);
            }
        };
        let mut state = self.state_mut(lane);
        state.unwritten_from.insert(number, filled);
        state.handles.insert(number, handle);
        state.ring.add(JournalFile { number, bytes });
        state.starved = false;
        drop(state);
        self.env.signals.files.notify();
        Ok(())
    }

    /// Allocates a new journal file and makes it durable. Returns how many bytes were zero-filled, which is none in the
    /// relaxed lane or while there is a backlog.
    async fn fill_journal(
        &self,
        lane: Lane,
        handle: &D::File,
        dir: &FileName,
        bytes: u64,
        fill_bytes: u64,
    ) -> DiskResult<u64> {
        let disk = &self.env.disk;
        disk.allocate(handle, bytes).await?;

        let mut filled = 0;
        if lane == Lane::Durable && !self.ring(lane).has_held() {
            let chunk = zeros(&self.env, IO_BYTES_MAX);
            while filled < fill_bytes {
                disk.pace(IoClass::SegmentWrite, Load::writing(FILL_STEP_BYTES)).await;
                disk.write(handle, filled, chunk.clone()).await?;
                filled += FILL_STEP_BYTES;
            }
        }

        disk.flush(handle).await?;
        disk.sync_dir(dir).await?;
        Ok(filled)
    }

    /// The ranges that should be zero-filled, in order of use. They are valid until the caller awaits.
    pub(super) fn unfilled_ranges(&self) -> Vec<UnfilledRange> {
        let state = self.state(Lane::Durable);
        let mut ranges = Vec::new();

        for file in state.ring.active().into_iter().chain(state.ring.free_files()) {
            let Some(&at) = state.unwritten_from.get(&file.number) else { continue };
            let is_ready =
                state.handles.contains_key(&file.number) && !state.zero_writes.contains_key(&file.number);
            // The header may be written at any time.
            if at == 0 || !is_ready {
                continue;
            }

            let older_files = state.ring.members().filter(|other| other.number < file.number);
            let older_bytes: u64 = older_files.map(|other| other.bytes).sum();
            let allowed = self.env.settings().journal_fill_bytes.saturating_sub(older_bytes);

            // A write to the end would restore the length of a file that another process has truncated, and so hide
            // the loss.
            let end = allowed.min(file.bytes.saturating_sub(1));
            let bytes = end.saturating_sub(at) / FILL_STEP_BYTES * FILL_STEP_BYTES;
            if bytes > 0 {
                ranges.push(UnfilledRange { file, at, bytes });
            }
        }
        ranges
    }

    /// Fills the first step of a range that [`Self::unfilled_ranges`] has just returned.
    pub(super) async fn write_zeros(&self, range: UnfilledRange, chunk: D::Chunk) -> DiskResult<()> {
        let UnfilledRange { file, at, .. } = range;
        let handle = self.open_handle(file.number).expect("only open files are filled");
        self.state_mut(Lane::Durable)
            .zero_writes
            .insert(file.number, ZeroWrite { at: Some(at), error: None });

        let written = self.env.disk.write(&handle, at, chunk).await;
        self.finish_zero_write(file, written)?;

        let mut state = self.state_mut(Lane::Durable);
        let is_active = state.ring.active() == Some(file);
        state.has_unflushed_zeros |= is_active;
        state.unwritten_from.entry(file.number).and_modify(|from| *from = (at + FILL_STEP_BYTES).max(*from));
        Ok(())
    }

    /// Flushes a file's zeros, unless a frame or a header may be in flight to it. The kernel reports a writeback error
    /// only once, so this flush could consume the error that their flush must see.
    pub(super) async fn flush_zeros(&self, file: JournalFile) -> DiskResult<()> {
        let is_unused = {
            let ring = self.ring(Lane::Durable);
            let is_between_frames = ring.active() == Some(file)
                && ring.position() > FILE_HEADER_BYTES
                && self.progress[Lane::Durable].in_flight() == 0;
            is_between_frames || (ring.free_files().any(|free| free == file) && !ring.is_being_zeroed(file))
        };
        let Some(handle) = self.open_handle(file.number).filter(|_| is_unused) else { return Ok(()) };
        self.state_mut(Lane::Durable).zero_writes.insert(file.number, ZeroWrite { at: None, error: None });

        let flushed = self.env.disk.flush(&handle).await;
        self.finish_zero_write(file, flushed)?;

        if self.active_file(Lane::Durable) == Some(file) {
            self.state_mut(Lane::Durable).has_unflushed_zeros = false;
        }
        Ok(())
    }

    /// Records the result of a write or flush of zeros, and wakes the frames that wait for it.
    fn finish_zero_write(&self, file: JournalFile, result: DiskResult<()>) -> DiskResult<()> {
        let mut state = self.state_mut(Lane::Durable);
        if let Err(error) = &result {
            // A timed-out write may outlive this process, and the next one would reuse the file. After another error,
            // the file would only fail later, when it is needed.
            state.ring.discard_if_free(file);
            state.zero_writes.entry(file.number).and_modify(|write| write.error = Some(error.clone()));
        } else {
            state.zero_writes.remove(&file.number);
        }
        drop(state);

        self.env.signals.files.notify();
        result
    }

    /// Waits until no zeros are in flight before position `end` of a file, and none are being flushed. Before a frame,
    /// call [`Self::note_write`] first.
    ///
    /// # Errors
    /// Fails if any zeros for the file have timed out. They may still replace a frame, even after a restart, so a failover
    /// must retire the file. The error of a flush of zeros is returned once, as the caller's own flush would have done.
    pub(in crate::shard) async fn until_writable(&self, number: u32, end: u64) -> DiskResult<()> {
        loop {
            {
                let mut state = self.state_mut(Lane::of_file(number));
                let Some(write) = state.zero_writes.get(&number) else { return Ok(()) };
                let is_flush = write.at.is_none();
                let is_in_the_way = write.at.is_none_or(|at| at < end);

                match write.error.clone() {
                    None if is_in_the_way => {}
                    Some(error) if error.fault == DiskFault::Timeout => return Err(error),
                    Some(error) if is_flush => {
                        state.zero_writes.remove(&number);
                        return Err(error);
                    }
                    _ => return Ok(()),
                }
            }
            self.env.signals.files.wait().await;
        }
    }

    /// Records that a frame is written up to position `end` of a file, so that no later zeros go there.
    ///
    /// Returns whether the commit has no file system metadata to write. That predicts its cost, and durability does not
    /// depend on it.
    pub(in crate::shard) fn note_write(&self, number: u32, end: u64) -> bool {
        let mut state = self.state_mut(Lane::of_file(number));
        let follows_zeros = std::mem::take(&mut state.has_unflushed_zeros);
        let is_overwrite = state
            .unwritten_from
            .get_mut(&number)
            .is_none_or(|from| end <= std::mem::replace(from, end.max(*from)));
        is_overwrite && !follows_zeros
    }

    /// Records the number of an existing journal file, so that new files get higher numbers.
    fn reserve_file_number(&self, number: u32) {
        let mut state = self.state_mut(Lane::of_file(number));
        state.next_file = state.next_file.max(number + 1);
    }

    /// Adds a file that an earlier run left in the core's directory to the journal, if it is a journal file. A file
    /// that is too small or surplus is deleted after the next checkpoint, unless the backlog retains it.
    pub(super) fn adopt(&self, entry: &DirEntry) {
        let base = entry.name.base();
        // Never reuse the number of a corrupt journal file that was set aside. If the new file were set aside too, it
        // would overwrite the old one.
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

    /// Keeps a file of the durable lane from being reused or deleted until [`Self::release`]. See
    /// [`JournalRing::hold`].
    pub(in crate::shard) fn hold(&self, number: u32) {
        self.reserve_file_number(number);
        self.state_mut(Lane::Durable).ring.hold(number);
    }

    /// Ends the protection that [`Self::hold`] gave a file. If the file was kept only for the backlog, the journal
    /// reuses it, provided that `reuse` is set and another file is needed. Otherwise [`Self::remove_failed_journals`]
    /// deletes it.
    pub(in crate::shard) fn release(&self, number: u32, reuse: bool) {
        let retained = self.state(Lane::Durable).ring.retained(number);
        let reuse = reuse && retained.is_some_and(|file| self.is_reusable(file));
        self.state_mut(Lane::Durable).ring.release(number, reuse);
        self.env.signals.files.notify();
    }

    /// Returns the length of a file that is kept only for the backlog, or `None` for any other file.
    pub(in crate::shard) fn retained_bytes(&self, number: u32) -> Option<u64> {
        self.state(Lane::Durable).ring.retained(number).map(|file| file.bytes)
    }

    /// Whether the durable lane has fewer than `journal.files` files.
    pub(in crate::shard) fn has_vacancy(&self) -> bool {
        self.state(Lane::Durable).ring.files() < self.env.settings().journal_files
    }

    /// Deletes failed and surplus journal files whose frames are no longer needed.
    pub(in crate::shard) async fn remove_failed_journals(&self) {
        let obsolete = Lane::ALL.map(|lane| match lane {
            Lane::Durable => self.state_mut(lane).ring.take_deletable_except_last(),
            Lane::Relaxed => self.state_mut(lane).ring.take_deletable(),
        });
        for file in obsolete.into_iter().flatten() {
            self.state_mut(file.lane()).handles.remove(&file.number);
            self.state_mut(file.lane()).unwritten_from.remove(&file.number);
            self.state_mut(file.lane()).zero_writes.remove(&file.number);
            let name = FileName::core_dir(self.env.core).join(file_name(file.number));
            if !self.env.is_recovering() {
                self.remover.delete_numbered(&name, file.bytes).await;
            } else if let Err(error) = self.env.disk.remove(&name).await {
                tracing::debug!(%error, "failed to remove a journal file; the shard adopts it when it opens");
            }
        }
    }

    /// Schedules another attempt to remove a file that is not in the ring. Its number is never reused.
    fn retry_removal(&self, name: &FileName, error: &DiskError) {
        // Opening the shard adopts every journal file that recovery has left.
        if !self.env.is_recovering() {
            self.remover.retry_numbered(name, error);
        }
    }

    /// See [`JournalRing::advance`].
    pub(super) fn advance(&self, lane: Lane, first: u64, bytes: usize) -> Option<JournalFile> {
        self.state_mut(lane).ring.advance(first, bytes)
    }

    /// Keeps the relaxed lane's previous journal file from being reused. See [`JournalRing::pin_previous`].
    pub(super) fn pin_previous(&self) -> bool {
        self.state_mut(Lane::Relaxed).ring.pin_previous()
    }

    /// Ends [`Self::pin_previous`].
    pub(super) fn unpin(&self) {
        self.state_mut(Lane::Relaxed).ring.unpin();
    }

    /// Takes the active file out of use after an I/O error, and returns its number.
    pub(super) fn fail_active_file(&self, lane: Lane) -> Option<u32> {
        self.state_mut(lane).ring.fail_active()
    }

    /// Marks the active file for deletion instead of reuse, because a timed-out write may still reach it.
    pub(in crate::shard) fn discard_active_file(&self, lane: Lane) {
        assert!(self.progress[lane].has_failed(), "the active file may hold acknowledged frames");
        self.state_mut(lane).ring.discard_active();
    }

    /// See [`JournalRing::discard_if_free`].
    pub(super) fn discard_if_free(&self, file: JournalFile) {
        self.state_mut(file.lane()).ring.discard_if_free(file);
    }

    /// Returns the active file to the free files after a failure, so that the next failover attempt can use it.
    pub(in crate::shard) fn free_active_file(&self, lane: Lane) {
        assert!(self.progress[lane].has_failed(), "the active file may hold acknowledged frames");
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

    /// Records each lane's write position at the start of a checkpoint.
    pub(super) fn mark_checkpoint_start(&self) {
        for lane in Lane::ALL {
            self.state_mut(lane).ring.mark_checkpoint_start();
        }
    }

    /// Frees the lane's files whose frames are all at or below `covered`.
    pub(super) fn trim(&self, lane: Lane, covered: u64) {
        let state = &mut *self.state_mut(lane);
        state.ring.trim(covered);
        // Close the files that are now kept only for the backlog. A failed file stays open, because it may have been
        // deleted and could not be reopened.
        for file in state.ring.retained_files() {
            state.handles.remove(&file.number);
        }
        state.starved = false;
    }

    /// Forgets the lane's files and closes them. Their numbers are not reused.
    pub(super) fn clear(&self, lane: Lane) {
        let mut state = self.state_mut(lane);
        *state = LaneFiles { next_file: state.next_file, ..LaneFiles::new(lane) };
    }

    /// The handle of a file, which is opened if necessary.
    pub(super) async fn open(&self, file: JournalFile) -> DiskResult<D::File> {
        if let Some(handle) = self.open_handle(file.number) {
            return Ok(handle);
        }
        let handle = self.env.disk.open(&self.path_of(file), Open::Existing).await?;
        self.state_mut(file.lane()).handles.insert(file.number, handle.clone());
        Ok(handle)
    }

    /// The handle of one of the lane's files, if it is open.
    pub(super) fn handle_in(&self, lane: Lane, number: u32) -> Option<D::File> {
        self.state(lane).handles.get(&number).cloned()
    }

    /// The handle of a file, if the journal has it open. It stays readable after the file is deleted.
    pub(in crate::shard) fn open_handle(&self, number: u32) -> Option<D::File> {
        self.handle_in(Lane::of_file(number), number)
    }

    /// The active, sealed and free files of both lanes.
    pub(in crate::shard) fn ring_files(&self) -> Vec<JournalFile> {
        self.state(Lane::Durable).ring.members().chain(self.state(Lane::Relaxed).ring.members()).collect()
    }

    /// The files that only the backlog needs.
    pub(in crate::shard) fn backlog_files(&self) -> Vec<JournalFile> {
        self.state(Lane::Durable).ring.retained_files().collect()
    }

    /// Returns the journal files in `files` that another process has deleted, replaced or truncated, so that recovery
    /// would not find their frames.
    pub(in crate::shard) async fn lost_files(&self, files: Vec<JournalFile>) -> Vec<JournalFile> {
        let mut lost = Vec::new();
        for file in files {
            if self
                .env
                .disk
                .is_lost(&self.path_of(file), self.open_handle(file.number).as_ref(), file.bytes)
                .await
            {
                lost.push(file);
            }
        }
        lost
    }

    /// Stops using a journal file that another process has deleted, replaced or truncated. Returns false if the file
    /// is no longer in use, or if a failover from it is still in progress.
    pub(in crate::shard) fn abandon(&self, file: JournalFile) -> bool {
        let lane = file.lane();
        let is_in_failover = self.progress[lane].has_failed() && self.active_file(lane) == Some(file);
        if is_in_failover || !self.state_mut(lane).ring.abandon(file) {
            return false;
        }
        tracing::error!(
            file = %self.path_of(file),
            "another process deleted, replaced or truncated a journal file; copying the records that are still \
             readable to their segments. Never delete journal files: they hold acknowledged records"
        );
        self.env.stats().journals_failed += 1;
        self.env.signals.files.notify();
        true
    }

    fn path_of(&self, file: JournalFile) -> FileName {
        FileName::core_dir(self.env.core).join(file_name(file.number))
    }
}

/// Allocates outside the pool, because a fill holds its buffer for long and a large batch may need the whole pool.
pub(super) fn zeros<D: Disk>(env: &ShardEnv<D>, bytes: usize) -> D::Chunk {
    let mut buffer = env.disk.take_outside_pool(bytes);
    buffer[..bytes].fill(0);
    env.disk.seal(buffer, bytes)
}
