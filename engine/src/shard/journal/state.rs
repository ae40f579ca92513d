//! The in-memory state of a core's journal, other than the open frame.

use std::collections::VecDeque;
use std::time::Duration;

use crate::base::{Instant, Now};
use crate::io::{Disk, DiskError, DiskResult};
use crate::journal::{FrameEntry, HighWatermarkEntry, JournalFile, JournalRing, LogEnd};
use crate::shard::journal::flight::InFlightFrame;
use crate::shard::journal::frame_times::{FRAMES_KEPT, FrameTimes, RecentFrames};
use rustc_hash::FxHashMap;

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
    /// The slots of partitions whose high watermark may have advanced, without duplicates.
    pub(crate) slots: Vec<u32>,
    /// When high watermarks were last journaled.
    pub(super) last: Instant,
    /// A scratch buffer, kept to avoid allocations.
    pub(super) list: Vec<HighWatermarkEntry>,
}

/// The in-memory state of a core's journal, other than the open frame.
pub(crate) struct JournalState<D: Disk> {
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
    synced_all_at: Option<Instant>,
    pub(super) incarnation: u64,
    pub(super) header: HeaderState<D>,
    pub(super) ring: JournalRing,
    /// The number of extent entries since the last checkpoint began.
    pub(crate) extents: u32,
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
    pub(crate) high_watermarks: PendingHighWatermarks,
    /// Frames that were in flight when the journal file failed.
    pub(super) parked: Vec<InFlightFrame<D>>,
    pub(super) recent: RecentFrames,
    /// When each frame in flight was sealed, oldest first.
    pub(super) sealed: VecDeque<Instant>,
}

impl<D: Disk> JournalState<D> {
    pub(crate) fn new(next_sequence: u64, incarnation: u64) -> Self {
        JournalState {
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
            parked: Vec::new(),
            recent: RecentFrames::default(),
            sealed: VecDeque::new(),
        }
    }

    /// Whether a relaxed frame of size `bytes` may be written through the page cache.
    pub(super) fn may_cache(&self, bytes: u64, dirty_bytes_max: u64, now: Instant) -> bool {
        let is_long_ago = |at: Option<Instant>| at.is_none_or(|at| now.since(at) > CACHED_AFTER);
        let avoids_writeback = is_long_ago(self.synced_all_at) && self.ring.bytes_total() <= dirty_bytes_max;
        is_long_ago(self.flushed_at) && (bytes <= SHORT_FRAME_BYTES || avoids_writeback)
    }

    /// Whether the header of the active file is durable.
    ///
    /// # Errors
    /// Returns the error of a failed deferred header flush.
    pub(super) fn is_header_durable(&self) -> DiskResult<bool> {
        match &self.header {
            HeaderState::Durable => Ok(true),
            HeaderState::Deferred(..) => Ok(false),
            HeaderState::Failed(error) => Err(error.clone()),
        }
    }

    /// The incarnation, file and block of the header that awaits a deferred flush, if any.
    pub(super) fn deferred_header(&self) -> Option<(u64, D::File, D::Chunk)> {
        let HeaderState::Deferred(file, block) = &self.header else { return None };
        Some((self.incarnation, file.clone(), block.clone()))
    }

    /// Records the result of a deferred header flush. It is ignored if the journal has since failed over to another
    /// file.
    pub(super) fn complete_header_flush(&mut self, incarnation: u64, flushed: DiskResult<()>) {
        if incarnation != self.incarnation {
            return;
        }
        if flushed.is_ok() {
            self.ring.unpin();
        }
        self.header = flushed.map_or_else(HeaderState::Failed, |()| HeaderState::Durable);
    }

    /// Decides whether to flush `flushes` files and directories individually instead of syncing the file system. A sync
    /// would also write back cached journal frames, which could otherwise be overwritten in the page cache after a
    /// checkpoint without ever reaching the disk.
    pub(crate) fn plan_flush(&mut self, flushes: usize, now: Instant) -> bool {
        let unflushed = self.unflushed.bytes.min(self.ring.bytes_used());
        let individually = flushes <= INDIVIDUAL_FLUSHES_MAX && unflushed > flushes as u64 * FLUSH_COST_BYTES;
        if !individually && unflushed > 0 {
            self.synced_all_at = Some(now);
        }
        individually
    }

    /// The sequence number of the last frame known to be flushed.
    pub(crate) fn flush_mark(&self) -> u64 {
        self.flush_mark
    }

    /// Records that frame `sequence` contains a partition state entry.
    pub(crate) fn note_state(&mut self, sequence: u64) {
        self.last_state = sequence;
    }

    /// The highest incarnation used by any journal file.
    pub(crate) fn incarnation(&self) -> u64 {
        self.incarnation
    }

    /// Whether the open frame waits for a journal file.
    pub(crate) fn is_starved(&self) -> bool {
        self.starved
    }

    /// The journal bytes that no checkpoint covers yet.
    pub(crate) fn bytes_used(&self) -> u64 {
        self.ring.bytes_used()
    }

    /// Records the number of an existing journal file, so that new files get higher numbers.
    pub(crate) fn reserve_file_number(&mut self, number: u32) {
        self.next_file = self.next_file.max(number + 1);
    }

    /// Adds a journal file from an earlier run to the ring, unless the ring already has `files_max` files.
    pub(crate) fn reuse(&mut self, file: JournalFile, files_max: usize) {
        if self.ring.files() < files_max {
            self.ring.add(file);
        }
    }

    /// Whether a file is free.
    pub(crate) fn has_free(&self) -> bool {
        self.ring.has_free()
    }

    /// Records the journal position at the start of a checkpoint.
    pub(crate) fn begin_checkpoint(&mut self) {
        self.ring.mark_checkpoint_start();
        self.extents = 0;
    }

    /// Frees the files whose frames are all covered by a checkpoint up to sequence `included`.
    pub(crate) fn release_checkpointed(&mut self, included: u64) {
        self.ring.trim(included);
        self.starved = false;
    }

    /// When the oldest frame in flight was sealed, or else when the open frame began waiting for a file.
    pub(crate) fn oldest_in_flight(&self) -> Option<Instant> {
        self.sealed.front().copied().or(self.placing_since)
    }

    /// The timestamps in `frame`'s ring position. The caller must check that they belong to that frame.
    pub(crate) fn times_of(&self, frame: u64) -> FrameTimes {
        self.recent.0[(frame % FRAMES_KEPT as u64) as usize]
    }
}
