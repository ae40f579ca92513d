//! The [`Journal`] type, its state and its invariants.

use std::cell::{Cell, Ref, RefCell, RefMut};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use base::io::{Disk, DiskError};
use base::{Instant, Signal};
use rustc_hash::FxHashMap;

use super::frame_times::RecentFrames;
use crate::journal::{FrameBuilder, FrameEntry, HighWatermarkEntry, JournalRing, Lane, LogEnd, PerLane};
use crate::shard::context::clock::state::ShardClock;
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;
use crate::shard::context::settings::CoreState;
use crate::shard::context::table::state::PartitionTable;
use crate::shard::disk::space::state::SpaceMonitor;
use crate::shard::startup::inventory::writer::InventoryWriter;
use crate::shard::write::buffer::state::WriteBuffer;

/// The open frame accepts batches up to this many bytes, because a longer write would delay all its acknowledgements. A
/// single larger batch still gets a frame of its own.
pub(crate) const FRAME_BYTES_TARGET: usize = 2 * 1024 * 1024;

/// What the relaxed lane has yet to flush.
#[derive(Default)]
pub(super) struct Unflushed {
    /// The sequence number of the last written frame.
    pub(super) written: u64,
    /// The bytes written since the last flush began.
    pub(super) bytes: u64,
    /// When the first of those bytes was written.
    pub(super) since: Option<Instant>,
    /// The numbers of the files that hold those bytes.
    pub(super) files: Vec<u32>,
    /// Frames up to this one are flushed as soon as they are written.
    pub(super) requested: u64,
    /// An I/O error may have dropped frames up to this one. No later flush makes them durable, only a checkpoint.
    pub(super) suspect: u64,
    /// A background flush failed, so the lane must move to another file.
    pub(super) error: Option<DiskError>,
}

/// Tracks the high watermarks that have yet to be journaled.
#[derive(Default)]
pub(crate) struct PendingHighWatermarks {
    /// When high watermarks were last journaled.
    pub(super) last: Instant,
    /// Scratch buffers, kept to avoid allocations.
    pub(super) lists: PerLane<Vec<HighWatermarkEntry>>,
}

/// The write-ahead log that all partitions of a core share.
pub struct Journal<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) clock: Rc<ShardClock<D>>,
    pub(super) health: Rc<Health<D>>,
    pub(super) table: Rc<PartitionTable<D>>,
    pub(super) space: Rc<SpaceMonitor<D>>,
    pub(super) buffer: Rc<WriteBuffer<D>>,
    pub(super) lanes: PerLane<JournalLane<D>>,
    /// The number of frames that both lanes have acknowledged.
    pub(super) commits: Cell<u64>,
    /// The number of extent entries since the last checkpoint began.
    pub(super) extents: Cell<u32>,
    pub(super) unflushed: RefCell<Unflushed>,
    /// The [guard file](crate::journal::LANE_GUARD_NAME) is durable.
    pub(super) has_guard: Cell<bool>,
    /// An append waits for a flush so that its partition can change lanes.
    pub(super) lane_change_waits: Cell<bool>,
    /// Wakes the task that flushes the relaxed lane.
    pub(super) flush_wakeup: Signal,
    pub(super) high_watermarks: RefCell<PendingHighWatermarks>,
    pub(super) inventory: InventoryWriter,
}

/// One lane of the [`Journal`].
pub(super) struct JournalLane<D: Disk> {
    /// The sequence number of the last acknowledged frame.
    pub(super) acknowledged: Cell<u64>,
    /// The active journal file failed, so the frames in flight must be rewritten to another file.
    pub(super) failed: Cell<bool>,
    /// A commit worker holds the exclusive right to seal the open frame or switch journal files.
    pub(super) placing: Cell<bool>,
    pub(super) state: RefCell<LaneState<D>>,
}

/// The mutable state of a [`JournalLane`].
pub(super) struct LaneState<D: Disk> {
    pub(super) frame: FrameBuilder<D::Buf>,
    /// The sequence number that the open frame will get.
    pub(super) sequence: u64,
    /// The sequence number of the last frame known to be flushed.
    pub(super) flush_mark: u64,
    pub(super) incarnation: u64,
    /// The active file and its header block, while the header awaits its deferred flush.
    pub(super) deferred_header: Option<(D::File, D::Chunk)>,
    pub(super) ring: JournalRing,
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
            lanes: PerLane([
                JournalLane::new(Lane::Durable, start.next_sequence, start.incarnation),
                JournalLane::new(Lane::Relaxed, 1, 0),
            ]),
            commits: Cell::new(0),
            extents: Cell::new(0),
            unflushed: RefCell::default(),
            has_guard: Cell::new(false),
            lane_change_waits: Cell::new(false),
            flush_wakeup: Signal::new(),
            high_watermarks: RefCell::default(),
            inventory: InventoryWriter::new(env.core),
        })
    }

    pub(super) fn state(&self, lane: Lane) -> Ref<'_, LaneState<D>> {
        self.lanes[lane].state.borrow()
    }

    pub(super) fn state_mut(&self, lane: Lane) -> RefMut<'_, LaneState<D>> {
        self.lanes[lane].state.borrow_mut()
    }

    /// The commit number of the last acknowledged frame. Commit numbers order the frames of both lanes in memory.
    pub(in crate::shard) fn commits(&self) -> u64 {
        self.commits.get()
    }

    /// The sequence number of the lane's last acknowledged frame.
    pub(in crate::shard) fn acknowledged(&self, lane: Lane) -> u64 {
        self.lanes[lane].acknowledged.get()
    }

    /// The sequence number of the lane's last frame known to be flushed.
    pub(in crate::shard) fn flush_mark(&self, lane: Lane) -> u64 {
        self.state(lane).flush_mark
    }

    /// The highest incarnation used by any of the lane's files.
    pub(in crate::shard) fn incarnation(&self, lane: Lane) -> u64 {
        self.state(lane).incarnation
    }

    /// Whether an open frame waits for a journal file.
    pub(in crate::shard) fn is_starved(&self) -> bool {
        Lane::ALL.into_iter().any(|lane| self.state(lane).starved)
    }

    /// The journal bytes that no checkpoint covers yet.
    pub(in crate::shard) fn bytes_used(&self) -> u64 {
        Lane::ALL.into_iter().map(|lane| self.state(lane).ring.bytes_used()).sum()
    }

    /// The bytes in the open frames.
    pub(in crate::shard) fn open_bytes(&self) -> usize {
        Lane::ALL.into_iter().map(|lane| self.frame(lane).bytes()).sum()
    }

    /// How long the oldest unacknowledged frame has been waiting for the disk, or zero if there is none.
    #[must_use]
    pub fn oldest_frame_age(&self) -> Duration {
        let waiting_since = |lane| {
            let state = self.state(lane);
            state.sealed.front().copied().or(state.placing_since)
        };
        let oldest = Lane::ALL.into_iter().filter_map(waiting_since).min();
        oldest.map_or(Duration::ZERO, |oldest| self.env.disk.now().since(oldest))
    }

    /// Restarts a lane's numbering while none of its files is in use.
    pub(in crate::shard) fn restart_at(&self, lane: Lane, next_sequence: u64, incarnation: u64) {
        let mut state = self.state_mut(lane);
        let ring = std::mem::take(&mut state.ring);
        *state = LaneState {
            ring,
            next_file: state.next_file,
            ..LaneState::new(lane, next_sequence, incarnation)
        };
        self.lanes[lane].acknowledged.set(next_sequence - 1);
    }

    /// Borrows the lane's open frame. The borrow must end before the next call to the journal.
    pub(in crate::shard) fn frame(&self, lane: Lane) -> Ref<'_, FrameBuilder<D::Buf>> {
        Ref::map(self.state(lane), |state| &state.frame)
    }

    /// Like [`Self::frame`], for adding a batch.
    pub(in crate::shard) fn frame_mut(&self, lane: Lane) -> RefMut<'_, FrameBuilder<D::Buf>> {
        RefMut::map(self.state_mut(lane), |state| &mut state.frame)
    }

    /// The sequence number that the lane's open frame will get.
    pub(in crate::shard) fn sequence(&self, lane: Lane) -> u64 {
        self.state(lane).sequence
    }

    /// Counts an extent towards the limit that triggers a checkpoint.
    pub(in crate::shard) fn count_extent(&self) {
        self.extents.set(self.extents.get() + 1);
    }

    /// Whether the lane's active file has failed and no other file has replaced it yet.
    pub(in crate::shard) fn has_failed(&self, lane: Lane) -> bool {
        self.lanes[lane].failed.get()
    }

    /// Resumes a lane after its failover.
    pub(in crate::shard) fn clear_failed(&self, lane: Lane) {
        self.lanes[lane].failed.set(false);
        self.flush_wakeup.notify();
    }

    /// Stops acknowledging frames.
    pub(in crate::shard) fn fail_all_lanes(&self) {
        self.lanes.0.iter().for_each(|lane| lane.failed.set(true));
    }

    /// Asserts the invariants that hold at every await point.
    pub(in crate::shard) fn check(&self) {
        for lane in Lane::ALL {
            let (acknowledged, flushed, next) =
                (self.acknowledged(lane), self.flush_mark(lane), self.sequence(lane));
            assert!(acknowledged < next, "acknowledged frame {acknowledged} must precede open frame {next}");
            assert!(flushed < next, "flushed frame {flushed} must precede open frame {next}");
            assert!(
                lane == Lane::Relaxed || flushed == acknowledged,
                "durable frame {acknowledged} is not flushed"
            );
        }
    }
}

impl<D: Disk> JournalLane<D> {
    fn new(lane: Lane, next_sequence: u64, incarnation: u64) -> Self {
        JournalLane {
            acknowledged: Cell::new(next_sequence - 1),
            failed: Cell::new(false),
            placing: Cell::new(false),
            state: RefCell::new(LaneState::new(lane, next_sequence, incarnation)),
        }
    }
}

impl<D: Disk> LaneState<D> {
    fn new(lane: Lane, next_sequence: u64, incarnation: u64) -> Self {
        LaneState {
            frame: FrameBuilder::new(),
            sequence: next_sequence,
            flush_mark: next_sequence - 1,
            incarnation: incarnation.max(lane.incarnation_base()),
            deferred_header: None,
            ring: JournalRing::new(),
            files: FxHashMap::default(),
            next_file: lane.first_file(),
            last_state: 0,
            allows_state_entries: false,
            starved: false,
            placing_since: None,
            spare_entries: Vec::new(),
            last_sealed: Vec::new(),
            ends: Vec::new(),
            recent: RecentFrames::default(),
            sealed: VecDeque::new(),
        }
    }

    /// The sequence number of the last frame with an entry.
    pub(super) fn last_sequence(&self) -> u64 {
        self.sequence - u64::from(self.frame.is_empty())
    }
}
