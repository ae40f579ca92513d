//! The [`Journal`] type, its state and its invariants.

use std::cell::{Cell, Ref, RefCell, RefMut};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use rustc_hash::FxHashMap;

use super::frame_times::{FRAMES_KEPT, FrameTimes, RecentFrames};
use crate::base::{Instant, Now};
use crate::io::{Disk, DiskError, DiskResult};
use crate::journal::{FrameBuilder, FrameEntry, HighWatermarkEntry, JournalFile, JournalRing, LogEnd};
use crate::shard::buffer::state::WriteBuffer;
use crate::shard::clock::state::ShardClock;
use crate::shard::env::ShardEnv;
use crate::shard::health::state::Health;
use crate::shard::settings::CoreState;
use crate::shard::space::state::SpaceMonitor;
use crate::shard::table::state::PartitionTable;

/// The open frame accepts batches up to this many bytes, because a longer write would delay all its acknowledgements. A
/// single larger batch still gets a frame of its own.
pub(crate) const FRAME_BYTES_TARGET: usize = 2 * 1024 * 1024;

/// Relaxed writes that have not been flushed.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Unflushed {
    pub(crate) bytes: u64,
    pub(crate) since: Option<Now>,
    pub(crate) due: bool,
    /// The most recently sealed frame will not be flushed by its own commit.
    pub(crate) sealed: bool,
}

/// Relaxed frames go through the page cache only after no frame has been flushed for this long. A flush must first
/// write back all cached frames, which delays the request that needs it. Typically that is a consumer committing
/// offsets every five seconds.
const CACHED_AFTER: Duration = Duration::from_secs(10);

/// Relaxed frames up to this size use the page cache for lower latency. Larger frames use it only if they may never
/// need writeback: the whole journal fits in dirty memory, and checkpoints do not sync the file system.
const SHORT_FRAME_BYTES: u64 = 64 * 1024;

/// The cost of flushing one more file, in equivalent bytes written: 0.11 ms for a file that has grown, at 600 MB/s.
const FLUSH_COST_BYTES: u64 = 64 * 1024;

/// The maximum number of files to flush individually. Segment writes wait for a flush once too many files are
/// unflushed, and producers wait for segment writes. With 10,000 partitions, 1,700 flushes stalled producers for 0.2 s,
/// and for seconds on a busy disk.
const INDIVIDUAL_FLUSHES_MAX: usize = 256;

/// The durability of the active journal file's header.
pub(super) enum HeaderState<D: Disk> {
    /// The header is durable, or will be before any frame is placed in the file.
    Durable,
    /// The header block has been written to this file but not yet flushed.
    Deferred(D::File, D::Chunk),
    /// The deferred flush failed, so the next frame must go to another file.
    Failed(DiskError),
}

/// Tracks the high watermarks that have yet to be journaled.
#[derive(Default)]
pub(crate) struct PendingHighWatermarks {
    /// When high watermarks were last journaled.
    pub(super) last: Instant,
    /// A scratch buffer, kept to avoid allocations.
    pub(super) list: Vec<HighWatermarkEntry>,
}

/// The write-ahead log that all partitions of a core share.
pub struct Journal<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) clock: Rc<ShardClock<D>>,
    pub(super) health: Rc<Health<D>>,
    pub(super) table: Rc<PartitionTable<D>>,
    pub(super) space: Rc<SpaceMonitor<D>>,
    pub(super) buffer: Rc<WriteBuffer<D>>,
    /// The sequence number of the last acknowledged frame.
    pub(super) durable: Cell<u64>,
    /// The active journal file failed, so the frames in flight must be rewritten to another file.
    pub(super) journal_failed: Cell<bool>,
    /// A commit worker holds the exclusive right to seal the open frame or switch journal files.
    pub(super) placing: Cell<bool>,
    pub(super) state: RefCell<JournalState<D>>,
}

/// The mutable state of the [`Journal`].
pub(super) struct JournalState<D: Disk> {
    pub(super) frame: FrameBuilder<D::Buf>,
    /// The sequence number that the open frame will get.
    pub(super) sequence: u64,
    /// The sequence number of the last frame known to be flushed.
    pub(super) flush_mark: u64,
    /// The size and age of the relaxed writes since the last flush.
    pub(super) unflushed: Unflushed,
    /// Frames up to this one must be flushed even if they hold only relaxed records.
    pub(super) flush_requested: u64,
    /// The numbers of previous journal files with unflushed relaxed writes. The next flush must include them.
    pub(super) unflushed_files: Vec<u32>,
    /// When a frame was last flushed.
    pub(super) flushed_at: Option<Instant>,
    /// When a segment flush last had too many files to flush individually. This is a time rather than a flag, because
    /// one later flush with few files does not show that the load has changed.
    pub(super) synced_all_at: Option<Instant>,
    pub(super) incarnation: u64,
    pub(super) header: HeaderState<D>,
    pub(super) ring: JournalRing,
    /// The number of extent entries since the last checkpoint began.
    pub(super) extents: u32,
    pub(super) files: FxHashMap<u32, D::File>,
    pub(super) next_file: u32,
    /// The last frame with a partition state entry. Such a frame needs a file whose header allows state entries.
    pub(super) last_state: u64,
    /// The active file's header allows state entries.
    pub(super) allows_state_entries: bool,
    /// The open frame is waiting for a free journal file.
    pub(super) starved: bool,
    /// When the open frame began waiting for a file position. This detects a disk that hangs with no frame in flight.
    pub(super) placing_since: Option<Instant>,
    pub(super) spare_entries: Vec<Vec<FrameEntry>>,
    /// The slots of the partitions with entries in the last sealed frame.
    pub(super) last_sealed: Vec<u32>,
    /// A scratch buffer, kept to avoid allocations.
    pub(super) ends: Vec<LogEnd>,
    pub(super) high_watermarks: PendingHighWatermarks,
    pub(super) recent: RecentFrames,
    /// When each frame in flight was sealed, oldest first.
    pub(super) sealed: VecDeque<Instant>,
}

impl<D: Disk> Journal<D> {
    pub(in crate::shard) fn new(
        env: &Rc<ShardEnv<D>>,
        clock: &Rc<ShardClock<D>>,
        health: &Rc<Health<D>>,
        table: &Rc<PartitionTable<D>>,
        space: &Rc<SpaceMonitor<D>>,
        buffer: &Rc<WriteBuffer<D>>,
        start: &CoreState,
    ) -> Rc<Self> {
        Rc::new(Journal {
            env: Rc::clone(env),
            clock: Rc::clone(clock),
            health: Rc::clone(health),
            table: Rc::clone(table),
            space: Rc::clone(space),
            buffer: Rc::clone(buffer),
            durable: Cell::new(start.next_sequence - 1),
            journal_failed: Cell::new(false),
            placing: Cell::new(false),
            state: RefCell::new(JournalState::new(start.next_sequence, start.incarnation)),
        })
    }

    /// Whether a relaxed frame of size `bytes` may be written through the page cache. `dirty_bytes_max` is the amount
    /// of dirty data at which the kernel starts writeback.
    pub(in crate::shard) fn may_cache(&self, bytes: u64, dirty_bytes_max: u64, now: Instant) -> bool {
        let state = self.state.borrow();
        let is_long_ago = |at: Option<Instant>| at.is_none_or(|at| now.since(at) > CACHED_AFTER);
        let avoids_writeback =
            is_long_ago(state.synced_all_at) && state.ring.bytes_total() <= dirty_bytes_max;
        is_long_ago(state.flushed_at) && (bytes <= SHORT_FRAME_BYTES || avoids_writeback)
    }

    /// Whether the header of the active file is durable.
    ///
    /// # Errors
    /// Returns the error of a failed deferred header flush.
    pub(super) fn is_header_durable(&self) -> DiskResult<bool> {
        match &self.state.borrow().header {
            HeaderState::Durable => Ok(true),
            HeaderState::Deferred(..) => Ok(false),
            HeaderState::Failed(error) => Err(error.clone()),
        }
    }

    /// The incarnation, file and block of the header that awaits a deferred flush, if any.
    pub(super) fn deferred_header(&self) -> Option<(u64, D::File, D::Chunk)> {
        let state = self.state.borrow();
        let HeaderState::Deferred(file, block) = &state.header else { return None };
        Some((state.incarnation, file.clone(), block.clone()))
    }

    /// Records the result of a deferred header flush. It is ignored if the journal has since failed over to another
    /// file.
    pub(super) fn complete_header_flush(&self, incarnation: u64, flushed: DiskResult<()>) {
        let mut state = self.state.borrow_mut();
        if incarnation != state.incarnation {
            return;
        }
        if flushed.is_ok() {
            state.ring.unpin();
        }
        state.header = flushed.map_or_else(HeaderState::Failed, |()| HeaderState::Durable);
    }

    /// Decides whether to flush `flushes` files and directories individually instead of syncing the file system. A sync
    /// would also write back cached journal frames, which could otherwise be overwritten in the page cache after a
    /// checkpoint without ever reaching the disk.
    pub(in crate::shard) fn plan_flush(&self, flushes: usize, now: Instant) -> bool {
        let mut state = self.state.borrow_mut();
        let unflushed = state.unflushed.bytes.min(state.ring.bytes_used());
        let individually = flushes <= INDIVIDUAL_FLUSHES_MAX && unflushed > flushes as u64 * FLUSH_COST_BYTES;
        if !individually && unflushed > 0 {
            state.synced_all_at = Some(now);
        }
        individually
    }

    /// The sequence number of the last frame known to be flushed.
    pub(in crate::shard) fn flush_mark(&self) -> u64 {
        self.state.borrow().flush_mark
    }

    /// The highest incarnation used by any journal file.
    pub(in crate::shard) fn incarnation(&self) -> u64 {
        self.state.borrow().incarnation
    }

    /// Whether the open frame waits for a journal file.
    pub(in crate::shard) fn is_starved(&self) -> bool {
        self.state.borrow().starved
    }

    /// The journal bytes that no checkpoint covers yet.
    pub(in crate::shard) fn bytes_used(&self) -> u64 {
        self.state.borrow().ring.bytes_used()
    }

    /// Records the number of an existing journal file, so that new files get higher numbers.
    pub(in crate::shard) fn reserve_file_number(&self, number: u32) {
        let mut state = self.state.borrow_mut();
        state.next_file = state.next_file.max(number + 1);
    }

    /// Adds a journal file from an earlier run to the ring, unless the ring already has `files_max` files.
    pub(in crate::shard) fn reuse(&self, file: JournalFile, files_max: usize) {
        let mut state = self.state.borrow_mut();
        if state.ring.files() < files_max {
            state.ring.add(file);
        }
    }

    /// Whether a file is free.
    pub(in crate::shard) fn has_free(&self) -> bool {
        self.state.borrow().ring.has_free()
    }

    /// Records the journal position at the start of a checkpoint.
    pub(in crate::shard) fn begin_checkpoint(&self) {
        let mut state = self.state.borrow_mut();
        state.ring.mark_checkpoint_start();
        state.extents = 0;
    }

    /// Frees the files whose frames are all covered by a checkpoint up to sequence `included`.
    pub(in crate::shard) fn release_checkpointed(&self, included: u64) {
        let mut state = self.state.borrow_mut();
        state.ring.trim(included);
        state.starved = false;
    }

    /// When the oldest frame in flight was sealed, or else when the open frame began waiting for a file.
    pub(super) fn oldest_in_flight(&self) -> Option<Instant> {
        let state = self.state.borrow();
        state.sealed.front().copied().or(state.placing_since)
    }

    /// The timestamps in `frame`'s ring position. The caller must check that they belong to that frame.
    pub(super) fn times_of(&self, frame: u64) -> FrameTimes {
        self.state.borrow().recent.0[(frame % FRAMES_KEPT as u64) as usize]
    }

    /// Restarts the numbering after recovery, before any journal file is in use.
    pub(in crate::shard) fn restart_at(&self, next_sequence: u64, incarnation: u64) {
        self.state.replace(JournalState::new(next_sequence, incarnation));
        self.durable.set(next_sequence - 1);
    }

    /// Borrows the open frame. The borrow must end before the next call to the journal.
    pub(in crate::shard) fn frame(&self) -> Ref<'_, FrameBuilder<D::Buf>> {
        Ref::map(self.state.borrow(), |journal| &journal.frame)
    }

    /// Like [`Self::frame`], for adding a batch.
    pub(in crate::shard) fn frame_mut(&self) -> RefMut<'_, FrameBuilder<D::Buf>> {
        RefMut::map(self.state.borrow_mut(), |journal| &mut journal.frame)
    }

    /// The sequence number that the open frame will get.
    pub(in crate::shard) fn sequence(&self) -> u64 {
        self.state.borrow().sequence
    }

    /// Counts extents towards the limit that triggers a checkpoint.
    pub(in crate::shard) fn count_extents(&self, added: u32) {
        self.state.borrow_mut().extents += added;
    }

    /// Whether the active file has failed and no other file has replaced it yet.
    pub(in crate::shard) fn has_failed(&self) -> bool {
        self.journal_failed.get()
    }

    pub(in crate::shard) fn set_failed(&self, failed: bool) {
        self.journal_failed.set(failed);
    }

    /// Asserts the invariants that hold at every await point.
    pub(in crate::shard) fn check(&self) {
        let state = self.state.borrow();
        let (durable, flushed, next) = (self.durable.get(), state.flush_mark, state.sequence);
        assert!(durable < next, "durable frame {durable} must precede open frame {next}");
        assert!(flushed < next, "flushed frame {flushed} must precede open frame {next}");
    }
}

impl<D: Disk> JournalState<D> {
    fn new(next_sequence: u64, incarnation: u64) -> Self {
        JournalState {
            frame: FrameBuilder::new(),
            sequence: next_sequence,
            flush_mark: next_sequence - 1,
            unflushed: Unflushed::default(),
            flush_requested: 0,
            unflushed_files: Vec::new(),
            flushed_at: None,
            synced_all_at: None,
            incarnation,
            header: HeaderState::Durable,
            ring: JournalRing::new(),
            extents: 0,
            files: FxHashMap::default(),
            next_file: 0,
            last_state: 0,
            allows_state_entries: false,
            starved: false,
            placing_since: None,
            spare_entries: Vec::new(),
            last_sealed: Vec::new(),
            ends: Vec::new(),
            high_watermarks: PendingHighWatermarks::default(),
            recent: RecentFrames::default(),
            sealed: VecDeque::new(),
        }
    }

    /// Records that frame `sequence` contains a partition state entry.
    pub(super) fn note_state(&mut self, sequence: u64) {
        self.last_state = sequence;
    }
}
