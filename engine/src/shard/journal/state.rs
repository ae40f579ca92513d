//! What the journal of a core has in memory beside its open frame.

use std::collections::VecDeque;
use std::time::Duration;

use crate::base::{Instant, Now};
use crate::io::{Disk, DiskError, DiskResult};
use crate::journal::{FrameEntry, JournalFile, LogEnd, Ring, ShownTo};
use crate::shard::journal::flight::Flight;
use crate::shard::journal::frame_times::{FRAMES_KEPT, FrameTimes, RecentFrames};
use rustc_hash::FxHashMap;

/// What relaxed topics have written but not flushed.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Unflushed {
    pub(crate) bytes: u64,
    pub(crate) since: Option<Now>,
    pub(crate) due: bool,
    /// The last sealed frame that no flush will cover is behind the last that one will.
    pub(crate) sealed: bool,
}

/// Frames of relaxed topics are written to memory of the system alone once no frame was flushed for so long. A flush then has to
/// write all of them first, and whoever waits for it waits as long: consumers that commit offsets, mostly, every five seconds.
const CACHED_AFTER: Duration = Duration::from_secs(10);

/// Frames up to so many bytes go there for the sake of their latency. Longer ones only if they need never reach the disk: the
/// system has room for all of the journal, and checkpoints do not sync the file system.
const SHORT_FRAME_BYTES: u64 = 64 * 1024;

/// A flush of one more file takes as long as writing so many bytes: 0.11 ms a file that has grown, on a disk of 600 MB/s.
const FLUSH_BYTES: u64 = 64 * 1024;

/// More are not flushed one by one, whatever that would spare: segments wait for a flush once too many have unflushed writes,
/// and producers for segments. With 10,000 partitions 1,700 flushes held them for 0.2 s, on a busy disk for seconds.
const FLUSHES_MAX: usize = 256;

/// How far the header of the active file has come.
pub(super) enum Header<D: Disk> {
    /// It is durable, or no frame is placed until it is.
    Durable,
    /// This block is written to this file, and not flushed yet.
    Late(D::File, D::Chunk),
    /// That flush failed: the next frame goes to another file.
    Failed(DiskError),
}

/// Up to where readers see partitions: what is to be written down of it.
#[derive(Default)]
pub(crate) struct ShownState {
    /// Partitions whose high watermark may have risen, each once.
    pub(crate) slots: Vec<u32>,
    /// When something was written last.
    pub(super) last: Instant,
    /// A list to fill, kept for its memory.
    pub(super) list: Vec<ShownTo>,
}

/// What the journal of a core has in memory beside its open frame.
pub(crate) struct JournalState<D: Disk> {
    /// The highest frame known flushed.
    pub(super) flush_mark: u64,
    /// Relaxed batches written since the last flush, and since when.
    pub(super) unflushed: Unflushed,
    /// Frames up to this one must be flushed even if they hold only relaxed records.
    pub(super) flush_requested: u64,
    /// Files before the active one that hold such batches: a flush that is to cover them flushes these, too.
    pub(super) behind: Vec<u32>,
    /// When a frame was last flushed.
    pub(super) flushed_at: Option<Instant>,
    /// When a flush of segments last had too many of them to go one by one. The next may find few, and says nothing by that.
    synced_all_at: Option<Instant>,
    pub(super) incarnation: u64,
    pub(super) header: Header<D>,
    pub(super) ring: Ring,
    /// Entries of extents since the last checkpoint began.
    pub(crate) extents: u32,
    pub(super) files: FxHashMap<u32, D::File>,
    pub(super) next_file: u32,
    /// The last frame that holds the state of a partition: its file must be one that may.
    pub(super) last_state: u64,
    /// The active file is.
    pub(super) takes_states: bool,
    /// The open frame waits for a journal file.
    pub(super) starved: bool,
    /// Since when it has waited for its place: a disk may hang before any frame is in flight.
    pub(super) placing_since: Option<Instant>,
    pub(super) spare_entries: Vec<Vec<FrameEntry>>,
    /// Partitions that the last sealed frame has something of.
    pub(super) last_sealed: Vec<u32>,
    /// A list to fill, kept for its memory.
    pub(super) ends: Vec<LogEnd>,
    pub(crate) shown: ShownState,
    /// Frames that were in flight when the journal's file failed.
    pub(super) parked: Vec<Flight<D>>,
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
            behind: Vec::new(),
            flushed_at: None,
            synced_all_at: None,
            incarnation,
            header: Header::Durable,
            ring: Ring::new(),
            extents: 0,
            files: FxHashMap::default(),
            next_file: 0,
            last_state: 0,
            takes_states: false,
            starved: false,
            placing_since: None,
            spare_entries: Vec::new(),
            last_sealed: Vec::new(),
            ends: Vec::new(),
            shown: ShownState::default(),
            parked: Vec::new(),
            recent: RecentFrames::default(),
            sealed: VecDeque::new(),
        }
    }

    /// Whether a frame of so many bytes that needs no flush may stay in the system's memory, which has `room` for the journal.
    pub(super) fn may_cache(&self, bytes: u64, room: u64, now: Instant) -> bool {
        let is_long_ago = |at: Option<Instant>| at.is_none_or(|at| now.since(at) > CACHED_AFTER);
        let stays = is_long_ago(self.synced_all_at) && self.ring.bytes_total() <= room;
        is_long_ago(self.flushed_at) && (bytes <= SHORT_FRAME_BYTES || stays)
    }

    /// Whether the header of the active file is durable.
    ///
    /// # Errors
    /// Why it never will be.
    pub(super) fn has_header(&self) -> DiskResult<bool> {
        match &self.header {
            Header::Durable => Ok(true),
            Header::Late(..) => Ok(false),
            Header::Failed(error) => Err(error.clone()),
        }
    }

    /// A header that waits for its flush: its incarnation, its file, its block.
    pub(super) fn late_header(&self) -> Option<(u64, D::File, D::Chunk)> {
        let Header::Late(file, block) = &self.header else { return None };
        Some((self.incarnation, file.clone(), block.clone()))
    }

    /// That flush has ended. It says nothing if its file has failed meanwhile, and another was begun.
    pub(super) fn settle_header(&mut self, incarnation: u64, flushed: DiskResult<()>) {
        if incarnation != self.incarnation {
            return;
        }
        if flushed.is_ok() {
            self.ring.keep_none();
        }
        self.header = flushed.map_or_else(Header::Failed, |()| Header::Durable);
    }

    /// So many files and directories are about to be flushed. Whether to do that one by one: a sync of the file system would write
    /// the frames in the system's memory too, which the next ones overwrite there once a checkpoint has covered them.
    pub(crate) fn plan_flush(&mut self, flushes: usize, now: Instant) -> bool {
        let unflushed = self.unflushed.bytes.min(self.ring.bytes_used());
        let spares = flushes <= FLUSHES_MAX && unflushed > flushes as u64 * FLUSH_BYTES;
        if !spares && unflushed > 0 {
            self.synced_all_at = Some(now);
        }
        spares
    }

    /// The highest frame known flushed.
    pub(crate) fn flush_mark(&self) -> u64 {
        self.flush_mark
    }

    /// The frame with this number holds the state of a partition.
    pub(crate) fn note_state(&mut self, sequence: u64) {
        self.last_state = sequence;
    }

    /// The highest incarnation that a file has had.
    pub(crate) fn incarnation(&self) -> u64 {
        self.incarnation
    }

    /// Whether the open frame waits for a journal file.
    pub(crate) fn is_starved(&self) -> bool {
        self.starved
    }

    /// Bytes that no checkpoint covers yet.
    pub(crate) fn bytes_used(&self) -> u64 {
        self.ring.bytes_used()
    }

    /// A file with this number is there: none gets it again.
    pub(crate) fn note_number(&mut self, number: u32) {
        self.next_file = self.next_file.max(number + 1);
    }

    /// Uses a file that an earlier life left, if there are fewer than `files_max`.
    pub(crate) fn reuse(&mut self, file: JournalFile, files_max: usize) {
        if self.ring.files() < files_max {
            self.ring.add(file);
        }
    }

    /// Whether a file is free.
    pub(crate) fn has_free(&self) -> bool {
        self.ring.has_free()
    }

    /// A checkpoint begins.
    pub(crate) fn mark(&mut self) {
        self.ring.mark();
        self.extents = 0;
    }

    /// A checkpoint covers every frame up to `included`: files with no others are free.
    pub(crate) fn cover(&mut self, included: u64) {
        self.ring.trim(included);
        self.starved = false;
    }

    /// When the oldest frame in flight was sealed, or the open one began to wait for a file; `None` if there is neither.
    pub(crate) fn oldest_in_flight(&self) -> Option<Instant> {
        self.sealed.front().copied().or(self.placing_since)
    }

    /// When a frame went through its steps.
    pub(crate) fn times_of(&self, frame: u64) -> FrameTimes {
        self.recent.0[(frame % FRAMES_KEPT as u64) as usize]
    }
}
