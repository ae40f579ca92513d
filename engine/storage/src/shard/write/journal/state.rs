//! The [`Journal`] type, its components and its invariants.

use std::cell::{Cell, Ref, RefCell, RefMut};
use std::rc::Rc;
use std::time::Duration;

use base::Instant;
use base::io::Disk;

use super::capacity::JournalCapacity;
use super::files::JournalFiles;
use super::header::JournalRotator;
use super::high_watermarks::HighWatermarkWriter;
use super::inventory::JournalInventory;
use super::open_frame::OpenFrame;
use super::pacing::RelaxedPacer;
use super::progress::LaneProgress;
use super::published::PublishedFrames;
use super::relaxed::RelaxedFlusher;
use crate::journal::{FrameBuilder, Lane, PerLane};
use crate::shard::context::clock::state::ShardClock;
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;
use crate::shard::context::settings::CoreState;
use crate::shard::context::table::state::PartitionTable;
use crate::shard::disk::remover::state::FileRemover;
use crate::shard::disk::space::state::SpaceMonitor;
use crate::shard::write::buffer::state::WriteBuffer;

/// The write-ahead log that all partitions of a core share.
///
/// It seals and acknowledges frames, and issues tickets. Its components, from `progress` to `high_watermarks`, keep
/// their state private and call only the components that are listed before them.
pub struct Journal<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) clock: Rc<ShardClock<D>>,
    pub(super) health: Rc<Health<D>>,
    pub(super) table: Rc<PartitionTable<D>>,
    pub(super) buffer: Rc<WriteBuffer<D>>,
    pub(in crate::shard) progress: Rc<PerLane<LaneProgress>>,
    pub(super) frames: Rc<PerLane<OpenFrame<D::Buf>>>,
    pub(in crate::shard) published: PublishedFrames<D>,
    pub(in crate::shard) files: Rc<JournalFiles<D>>,
    pub(in crate::shard) inventory: Rc<JournalInventory<D>>,
    pub(in crate::shard) rotator: Rc<JournalRotator<D>>,
    pub(in crate::shard) flusher: Rc<RelaxedFlusher<D>>,
    pub(in crate::shard) capacity: Rc<JournalCapacity<D>>,
    pub(in crate::shard) high_watermarks: Rc<HighWatermarkWriter<D>>,
    pub(super) pacer: RefCell<RelaxedPacer>,
    /// The total number of frames acknowledged in the durable and relaxed lanes together.
    pub(super) commits: Cell<u64>,
    /// A lock per lane, held by the commit worker that may seal the open frame or switch journal files.
    pub(super) placing: PerLane<Cell<bool>>,
    /// When the open frame began waiting for a position in a journal file. It is used to detect a disk that hangs
    /// while no frame is in flight.
    pub(super) placing_since: PerLane<Cell<Option<Instant>>>,
}

impl<D: Disk> Journal<D> {
    #[expect(clippy::too_many_arguments, reason = "each dependency is passed explicitly")]
    pub(in crate::shard) fn new(
        env: &Rc<ShardEnv<D>>,
        clock: &Rc<ShardClock<D>>,
        health: &Rc<Health<D>>,
        table: &Rc<PartitionTable<D>>,
        space: &Rc<SpaceMonitor<D>>,
        remover: &Rc<FileRemover<D>>,
        buffer: &Rc<WriteBuffer<D>>,
        start: &CoreState,
    ) -> Rc<Self> {
        let progress = Rc::new(PerLane([
            LaneProgress::new(Lane::Durable, start.next_sequence),
            LaneProgress::new(Lane::Relaxed, 1),
        ]));
        let frames = Rc::new(PerLane::from_fn(|_| OpenFrame::new()));
        let files = JournalFiles::new(env, space, remover, &progress);
        let inventory = JournalInventory::new(env, health, &progress, &files);
        let rotator = JournalRotator::new(
            env,
            health,
            buffer,
            &progress,
            &frames,
            &files,
            &inventory,
            start.incarnation,
        );
        let flusher = RelaxedFlusher::new(env, clock, table, &progress, &frames, &files, &rotator);
        let capacity = JournalCapacity::new(env, clock, health, space, &progress, &frames, &files, &flusher);
        let high_watermarks = HighWatermarkWriter::new(env, health, table, &frames);
        Rc::new(Journal {
            env: Rc::clone(env),
            clock: Rc::clone(clock),
            health: Rc::clone(health),
            table: Rc::clone(table),
            buffer: Rc::clone(buffer),
            published: PublishedFrames::new(&progress, &frames),
            progress,
            frames,
            files,
            inventory,
            rotator,
            flusher,
            capacity,
            high_watermarks,
            pacer: RefCell::default(),
            commits: Cell::new(0),
            placing: PerLane::default(),
            placing_since: PerLane::default(),
        })
    }

    /// The commit number of the last acknowledged frame. Commit numbers order the frames of both lanes in memory.
    pub(in crate::shard) fn commits(&self) -> u64 {
        self.commits.get()
    }

    /// The bytes in the open frames.
    pub(in crate::shard) fn open_bytes(&self) -> usize {
        Lane::ALL.into_iter().map(|lane| self.frame(lane).bytes()).sum()
    }

    /// How long the oldest unacknowledged frame has been waiting for the disk, or zero if there is none.
    #[must_use]
    pub fn oldest_frame_age(&self) -> Duration {
        // A frame that waits for journal space depends on segment writes. While the scheduler holds those back, it is
        // not waiting for the disk.
        let paced_at = self.env.disk.writes_paced_at();
        let placing_since = |lane: Lane| self.placing_since[lane].get().map(|since| since.max(paced_at));

        let waiting_since = |lane: Lane| self.progress[lane].oldest_sealed().or(placing_since(lane));
        let oldest = Lane::ALL.into_iter().filter_map(waiting_since).min();
        oldest.map_or(Duration::ZERO, |oldest| self.env.disk.now().since(oldest))
    }

    /// Whether an I/O error may have dropped relaxed frames that no checkpoint covers yet.
    #[must_use]
    pub fn has_suspect_frames(&self) -> bool {
        self.flusher.has_suspect_frames()
    }

    /// Borrows the lane's open frame. The borrow must end before the next call to the journal.
    #[inline]
    pub(in crate::shard) fn frame(&self, lane: Lane) -> Ref<'_, FrameBuilder<D::Buf>> {
        self.frames[lane].builder()
    }

    /// Like [`Self::frame`], for adding a batch.
    pub(in crate::shard) fn frame_mut(&self, lane: Lane) -> RefMut<'_, FrameBuilder<D::Buf>> {
        self.frames[lane].builder_mut()
    }

    /// Asserts the invariants that hold at every await point.
    pub(in crate::shard) fn check(&self) {
        self.progress.0.iter().for_each(LaneProgress::check);
        assert!(self.progress[Lane::Relaxed].in_flight() <= 1, "relaxed frames are written singly");
        assert_eq!(self.frames[Lane::Relaxed].last_state(), 0, "state entries belong in the durable lane");
    }
}
