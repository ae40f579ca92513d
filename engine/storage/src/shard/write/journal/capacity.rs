//! Decides from journal usage when another journal file or a checkpoint is needed, and when a file is surplus.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use base::io::{Disk, DiskError, DiskResult, IO_BYTES_MAX};
use base::{Instant, Site, buggify};
use futures_util::future::join3;

use super::files::{FILL_STEP_BYTES, JournalFiles};
use super::open_frame::OpenFrame;
use super::progress::LaneProgress;
use super::relaxed::RelaxedFlusher;
use super::zero_fill::ZeroFiller;
use crate::journal::{FILE_HEADER_BYTES, JournalFile, Lane, PerLane};
use crate::shard::context::clock::state::ShardClock;
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::causes::OfflineCause;
use crate::shard::context::health::state::Health;
use crate::shard::disk::space::state::SpaceMonitor;

/// The delay before retrying a failed journal file preallocation.
const PREPARE_RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// A checkpoint is due after this many extents, however little journal space they use. This bounds recovery time,
/// because recovery writes one block per extent sequentially.
const EXTENTS_MAX: u32 = 8192;

/// Recovery also repeats each roll, which writes this many files.
const EXTENTS_PER_ROLL: u32 = 4;

/// Keeps space available in the journal, by preallocating files and requesting checkpoints.
pub(crate) struct JournalCapacity<D: Disk> {
    env: Rc<ShardEnv<D>>,
    clock: Rc<ShardClock<D>>,
    health: Rc<Health<D>>,
    space: Rc<SpaceMonitor<D>>,
    progress: Rc<PerLane<LaneProgress>>,
    frames: Rc<PerLane<OpenFrame<D::Buf>>>,
    files: Rc<JournalFiles<D>>,
    flusher: Rc<RelaxedFlusher<D>>,
    filler: ZeroFiller<D>,
    /// The number of extent entries since the last checkpoint began, including the equivalent of its rolls.
    extents: Cell<u32>,
    /// Whether the lane's latest attempt to preallocate a file failed.
    preallocation_failed: PerLane<Cell<bool>>,
}

impl<D: Disk> JournalCapacity<D> {
    #[expect(clippy::too_many_arguments, reason = "each dependency is passed explicitly")]
    pub(super) fn new(
        env: &Rc<ShardEnv<D>>,
        clock: &Rc<ShardClock<D>>,
        health: &Rc<Health<D>>,
        space: &Rc<SpaceMonitor<D>>,
        progress: &Rc<PerLane<LaneProgress>>,
        frames: &Rc<PerLane<OpenFrame<D::Buf>>>,
        files: &Rc<JournalFiles<D>>,
        flusher: &Rc<RelaxedFlusher<D>>,
    ) -> Rc<Self> {
        Rc::new(JournalCapacity {
            env: Rc::clone(env),
            clock: Rc::clone(clock),
            health: Rc::clone(health),
            space: Rc::clone(space),
            progress: Rc::clone(progress),
            frames: Rc::clone(frames),
            files: Rc::clone(files),
            flusher: Rc::clone(flusher),
            filler: ZeroFiller::new(env, health, space, progress, files),
            extents: Cell::new(0),
            preallocation_failed: PerLane::default(),
        })
    }

    /// Handles a failure to make a journal file available. A running shard retries indefinitely. A shard that is
    /// shutting down and needs the file goes offline instead, because the grace period for its requests has already
    /// passed.
    pub(in crate::shard) fn go_offline_if_draining(&self, error: &DiskError) {
        if self.health.is_draining() && self.files.is_starved() {
            self.health.go_offline(OfflineCause::Checkpoint, error);
        }
    }

    /// Adds journal files when they are needed or the disk is idle, and zero-fills them, until the shard closes.
    pub(in crate::shard) async fn run_journal_preallocator(&self) {
        // The clients of a restarted broker are about to return, and the free space has not been checked yet.
        self.env.disk.mark_busy();
        join3(self.preallocate(Lane::Durable), self.preallocate(Lane::Relaxed), self.filler.run()).await;
    }

    /// The zeros that the shard would still write to its journal files if the disk stayed idle.
    pub(in crate::shard) fn unfilled_bytes(&self) -> u64 {
        self.filler.pending_bytes()
    }

    async fn preallocate(&self, lane: Lane) {
        let mut not_before = Instant(0);
        loop {
            let wait = self.env.signals.writer_wakeup.wait();
            if self.health.is_closing() {
                return;
            }
            let now = self.clock.now().mono;
            if now >= not_before
                && let Some(bytes) = self.needed_file_bytes(lane)
                && let Err(error) = self.prepare(lane, bytes).await
            {
                tracing::warn!(core = self.env.core.0, %error, "failed to preallocate a journal file; checkpoints will be more frequent until a retry succeeds");
                not_before = now.after(PREPARE_RETRY_INTERVAL);
                if self.is_blocked_by_hold(lane) {
                    self.health.go_offline(OfflineCause::Checkpoint, &error);
                } else if !self.frame_fits(lane) {
                    self.go_offline_if_draining(&error);
                }
            }

            if lane == Lane::Durable && now >= not_before {
                self.filler.add_file_if_idle().await;
            }
            wait.await;
        }
    }

    async fn prepare(&self, lane: Lane, bytes: u64) -> DiskResult<()> {
        let reduced = self.flusher.file_bytes().max(self.env.settings().journal_bytes_first);
        // A frame that exceeds the reduced size gets a full file. With an exact fit, each slightly larger frame would
        // add another file to the ring.
        let is_reduced = lane == Lane::Relaxed && self.file_bytes_min(lane) <= reduced;
        let bytes = if is_reduced { bytes.min(reduced) } else { bytes };

        // Zeros would only delay a frame that waits for this file, and a saturated disk takes long to write them.
        let is_awaited = self.files.is_lane_starved(lane) || !self.frame_fits(lane);
        let fill_bytes = if is_awaited { 0 } else { FILL_STEP_BYTES };

        let prepared = self.files.add_file(lane, bytes, fill_bytes).await;
        self.preallocation_failed[lane].set(prepared.is_err());
        if prepared.is_err() {
            // Wake a checkpoint that expects this file.
            self.env.signals.files.notify();
        }
        prepared
    }

    /// The smallest file that holds the open frame and is reused afterwards.
    fn file_bytes_min(&self, lane: Lane) -> u64 {
        let for_frame = self.journal_bytes_for_frame(lane).next_multiple_of(IO_BYTES_MAX as u64);
        for_frame.max(self.env.settings().journal_bytes_first)
    }

    /// Whether a journal file is about to be preallocated, in a lane whose previous attempt did not fail.
    pub(in crate::shard) fn expects_new_file(&self) -> bool {
        let expects = |lane| !self.preallocation_failed[lane].get() && self.needed_file_bytes(lane).is_some();
        Lane::ALL.into_iter().any(expects)
    }

    /// The largest size of a journal file that is about to be preallocated, if any.
    pub(in crate::shard) fn needed_journal_bytes(&self) -> Option<u64> {
        Lane::ALL.into_iter().find_map(|lane| self.needed_file_bytes(lane))
    }

    /// Returns the size of the journal file to preallocate, or `None` if no file is needed. A file is needed if the
    /// lane is half full and may grow, or if the open frame cannot use any existing file.
    fn needed_file_bytes(&self, lane: Lane) -> Option<u64> {
        let ring = self.files.ring(lane);
        // The first file of a lane is not preallocated here. It is created when the lane has its first frame to
        // write.
        if ring.files() == 0 {
            return None;
        }
        let (settings, bytes_min) = (self.env.settings(), self.file_bytes_min(lane));
        let bytes = settings.journal_bytes.max(bytes_min);
        if self.is_blocked_by_hold(lane) {
            return Some(if self.space.has_space_for(bytes) { bytes } else { bytes_min });
        }
        if !self.frame_fits(lane) {
            let doubled = self.doubled_file_bytes(lane, bytes_min);
            return Some(if self.space.has_space_for(bytes) { bytes } else { doubled });
        }
        let half_used = ring.bytes_used() * 2 >= ring.bytes_total() || buggify(Site::JournalAhead);
        let should_grow =
            half_used && ring.files() < settings.journal_files && self.space.has_space_for(bytes);
        should_grow.then_some(bytes)
    }

    /// The size of the file for an oversized frame when space is short. With an exact fit, each slightly larger frame
    /// would add another file.
    fn doubled_file_bytes(&self, lane: Lane, bytes_min: u64) -> u64 {
        (2 * self.files.ring(lane).bytes_largest()).min(self.env.settings().journal_bytes).max(bytes_min)
    }

    /// Returns the size of the file that the journal must add if the open frame grows by `bytes`, if it must add one.
    #[inline]
    pub(in crate::shard) fn growth_for(&self, lane: Lane, bytes: usize) -> Option<u64> {
        let (ring, frame) = (self.files.ring(lane), self.journal_bytes_for_frame(lane) + bytes as u64);
        let bytes_min =
            || frame.next_multiple_of(IO_BYTES_MAX as u64).max(self.env.settings().journal_bytes_first);
        if !ring.has_file_of(frame) {
            return Some(self.doubled_file_bytes(lane, bytes_min()));
        }
        (frame > ring.bytes_writable() && ring.is_blocked_by_hold()).then(bytes_min)
    }

    pub(in crate::shard) fn checkpoint_due(&self) -> bool {
        Lane::ALL.into_iter().any(|lane| self.needs_checkpoint(lane))
            || self.flusher.has_suspect_frames()
            || self.extents.get() >= EXTENTS_MAX
            || buggify(Site::CheckpointAtOnce)
    }

    fn needs_checkpoint(&self, lane: Lane) -> bool {
        let ring = self.files.ring(lane);
        let half_used = ring.files() > 0 && ring.bytes_used() * 2 >= ring.bytes_total();
        let last = ring.files() >= self.env.settings().journal_files || !ring.has_free();
        (half_used && last)
            || (self.files.is_lane_starved(lane) && self.frame_fits(lane) && !self.is_blocked_by_hold(lane))
            || ring.would_release_failed(self.progress[lane].acknowledged())
            || self.surplus_file(lane).is_some_and(|file| !ring.uses_only(file))
    }

    /// Returns a file that the lane must give up, because it exceeds its configured size while space is low.
    ///
    /// An oversized frame or a failover adds a file regardless of `journal.files`. With enough space that file is kept,
    /// because the next large frame would have to create it again.
    pub(super) fn surplus_file(&self, lane: Lane) -> Option<JournalFile> {
        if !self.space.is_low_on_space() || self.health.is_stopping() || self.progress[lane].has_failed() {
            return None;
        }

        let settings = self.env.settings();
        let file_bytes = settings.journal_bytes.max(settings.journal_bytes_first);
        let bytes_max = file_bytes.saturating_mul(settings.journal_files as u64);
        self.files.ring(lane).surplus(bytes_max, self.journal_bytes_for_frame(lane))
    }

    /// Whether the lane must switch to a free file now, so that a checkpoint can delete the active one. The switch
    /// cannot wait until the file is full, because a shard that rejects appends never fills it.
    pub(in crate::shard) fn must_leave_active_file(&self, lane: Lane) -> bool {
        let is_surplus = || self.surplus_file(lane).is_some_and(|file| self.files.ring(lane).uses_only(file));
        self.progress[lane].in_flight() == 0 && (is_surplus() || self.can_leave_overdue_file(lane))
    }

    /// Whether the active file holds deleted records that must be erased now, and the lane can switch to another file.
    pub(super) fn can_leave_overdue_file(&self, lane: Lane) -> bool {
        self.files.ring(lane).can_leave_overdue_file(self.journal_bytes_for_frame(lane))
            && !self.health.is_stopping()
            && !self.progress[lane].has_failed()
    }

    /// Adds a file to a lane that has overdue files and no other free one, if the disk has space for it.
    pub(super) async fn prepare_replacement(&self, lane: Lane) -> DiskResult<()> {
        let bytes = {
            let (ring, settings) = (self.files.ring(lane), self.env.settings());
            let is_needed = ring.members().any(|file| ring.is_overdue(file))
                && ring.free_files().all(|file| ring.is_overdue(file));
            if !is_needed || ring.files() > settings.journal_files {
                return Ok(());
            }

            // As after a first start, the lane has one small file and grows by full ones.
            let keeps_small_file = ring
                .members()
                .any(|file| file.bytes <= settings.journal_bytes_first && !ring.is_overdue(file));
            match keeps_small_file && self.space.has_space_for(settings.journal_bytes) {
                true => settings.journal_bytes.max(self.file_bytes_min(lane)),
                false => self.file_bytes_min(lane),
            }
        };

        if self.space.keeps_level_after(bytes) { self.prepare(lane, bytes).await } else { Ok(()) }
    }

    /// Counts an extent towards the limit that triggers a checkpoint.
    pub(in crate::shard) fn count_extent(&self) {
        self.extents.set(self.extents.get() + 1);
    }

    /// Counts a segment roll towards the same limit.
    pub(in crate::shard) fn count_roll(&self) {
        self.extents.set(self.extents.get() + EXTENTS_PER_ROLL);
    }

    /// Restarts the count of extents, at the start of a checkpoint.
    pub(super) fn reset_extents(&self) {
        self.extents.set(0);
    }

    /// Whether the open frame waits for a journal file that no checkpoint can free, because the only file in use is
    /// retained for the backlog.
    fn is_blocked_by_hold(&self, lane: Lane) -> bool {
        self.files.is_lane_starved(lane) && self.files.ring(lane).is_blocked_by_hold()
    }

    /// The minimum size of a journal file that can hold the open frame.
    fn journal_bytes_for_frame(&self, lane: Lane) -> u64 {
        FILE_HEADER_BYTES + self.frames[lane].builder().disk_bytes() as u64
    }

    /// Whether the open frame fits the largest existing journal file, once that file is free.
    fn frame_fits(&self, lane: Lane) -> bool {
        self.files.ring(lane).has_file_of(self.journal_bytes_for_frame(lane))
    }
}
