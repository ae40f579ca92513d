//! Flushes the relaxed lane in the background, and moves partitions between lanes.
//!
//! One task performs the lane's flushes, so that a write error, which the kernel reports only once, cannot go to one
//! flush while another succeeds. Frames are written and acknowledged during a flush, unless they reach `flush.messages`.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use base::io::{BLOCK, Disk, DiskResult, IO_BYTES_MAX};
use base::record::BatchHeader;
use base::{Bug, Instant, Now, Site, buggify, planted};
use futures_util::future::join;
use smallvec::SmallVec;

use super::files::JournalFiles;
use super::header::JournalRotator;
use super::open_frame::OpenFrame;
use super::progress::LaneProgress;
use super::unflushed::UnflushedFrames;
use crate::journal::{Lane, PerLane};
use crate::partition::hosted::Partition;
use crate::shard::context::clock::state::ShardClock;
use crate::shard::context::env::ShardEnv;
use crate::shard::context::table::state::PartitionTable;

/// The smallest size to which [`RelaxedFlusher::file_bytes`] reduces a file.
const FILE_BYTES_MIN: u64 = 16 << 20;

/// The file size that each partition justifies, since a checkpoint stores up to one block for each of them.
const FILE_BYTES_PER_PARTITION: u64 = 4 * BLOCK as u64;

/// Flushes the journal's relaxed lane. It also delays the appends of a partition that must wait for a flush before it
/// can change lanes.
pub(crate) struct RelaxedFlusher<D: Disk> {
    env: Rc<ShardEnv<D>>,
    clock: Rc<ShardClock<D>>,
    table: Rc<PartitionTable<D>>,
    progress: Rc<PerLane<LaneProgress>>,
    frames: Rc<PerLane<OpenFrame<D::Buf>>>,
    files: Rc<JournalFiles<D>>,
    rotator: Rc<JournalRotator<D>>,
    unflushed: RefCell<UnflushedFrames>,
    /// Whether a deletion, or an append whose partition changes journal lanes, is waiting for a flush.
    has_waiters: Cell<bool>,
}

impl<D: Disk> RelaxedFlusher<D> {
    pub(super) fn new(
        env: &Rc<ShardEnv<D>>,
        clock: &Rc<ShardClock<D>>,
        table: &Rc<PartitionTable<D>>,
        progress: &Rc<PerLane<LaneProgress>>,
        frames: &Rc<PerLane<OpenFrame<D::Buf>>>,
        files: &Rc<JournalFiles<D>>,
        rotator: &Rc<JournalRotator<D>>,
    ) -> Rc<Self> {
        Rc::new(RelaxedFlusher {
            env: Rc::clone(env),
            clock: Rc::clone(clock),
            table: Rc::clone(table),
            progress: Rc::clone(progress),
            frames: Rc::clone(frames),
            files: Rc::clone(files),
            rotator: Rc::clone(rotator),
            unflushed: RefCell::default(),
            has_waiters: Cell::new(false),
        })
    }

    /// The size for a new file of the relaxed lane. The kernel periodically writes all of the lane's pages back at once,
    /// and segment writes wait behind them, so the files are as small as the cost of more checkpoints allows.
    pub(super) fn file_bytes(&self) -> u64 {
        let full = self.env.settings().journal_bytes;
        let wanted = (self.table.borrow().count() as u64 * FILE_BYTES_PER_PARTITION).max(full / 4);
        wanted.max(FILE_BYTES_MIN).next_multiple_of(IO_BYTES_MAX as u64).min(full)
    }

    /// Returns the lane for a partition's next batch, or `None` while its entries in the other lane await a flush. The
    /// caller must then apply backpressure.
    #[inline]
    pub(in crate::shard) fn enter_lane(
        &self,
        partition: &mut Partition<D>,
        header: &BatchHeader,
        now: Instant,
    ) -> Option<Lane> {
        let lane = if !partition.settings().is_relaxed() {
            Lane::Durable
        } else if header.attributes().is_transactional() && !planted(Bug::RelaxTransactions) {
            partition
                .journal_mut()
                .keep_durable_until(now.after(self.env.settings().durable_after_transaction));
            Lane::Durable
        } else if partition.journal().is_kept_durable(now) {
            Lane::Durable
        } else {
            Lane::Relaxed
        };
        if lane == partition.journal().lane() {
            return Some(lane);
        }
        let last = partition.journal().log_end_frame();
        let is_flushed = partition.journal().lane() == Lane::Durable
            || planted(Bug::ChangeLaneUnflushed)
            || self.ensure_flushed(last);
        if !is_flushed || self.progress[partition.journal().lane()].acknowledged() < last {
            self.has_waiters.set(true);
            return None;
        }
        self.env.stats().lane_changes += u64::from(last > 0);
        partition.switch_lane(lane);
        Some(lane)
    }

    /// Wakes the appends that [`Self::enter_lane`] delayed, so that they retry.
    pub(super) fn wake_lane_changes(&self) {
        if self.has_waiters.take() {
            self.env.signals.capacity_freed.notify();
        }
    }

    /// Schedules a flush up to `sequence`, which wakes the tasks that wait for capacity.
    pub(super) fn wake_after_flush(&self, sequence: u64) {
        self.request_flush_to(sequence);
        self.has_waiters.set(true);
    }

    /// Whether the relaxed frames up to `sequence` survive a power loss. If not, this schedules their flush.
    fn ensure_flushed(&self, sequence: u64) -> bool {
        self.request_flush_to(sequence);
        sequence <= self.progress[Lane::Relaxed].flush_mark() && !self.has_suspect_frames()
    }

    /// Schedules a flush of the relaxed lane, including frames that are open or in flight.
    pub(in crate::shard) fn request_flush(&self) {
        let is_empty = self.frames[Lane::Relaxed].builder().is_empty();
        self.request_flush_to(self.progress[Lane::Relaxed].sequence() - u64::from(is_empty));
    }

    fn request_flush_to(&self, sequence: u64) {
        if self.unflushed.borrow_mut().request(sequence) {
            self.env.signals.flush_wakeup.notify();
        }
    }

    /// Schedules a flush of the relaxed lane if `flush.ms` has passed. The commit path handles `flush.messages`.
    pub(in crate::shard) fn flush_relaxed_if_due(&self, now: Now) {
        let Some(since) = self.unflushed.borrow().since() else { return };
        let table = self.table.borrow();
        let limit = table.iter().filter(|p| p.settings().is_relaxed()).map(|p| p.settings().flush_ms).min();
        let age = now.mono.since(since).as_millis() as u64;
        if limit.is_some_and(|limit| age >= limit) || buggify(Site::FlushRelaxed) {
            self.request_flush_to(self.progress[Lane::Relaxed].acknowledged());
        }
    }

    /// Records that a relaxed frame of `bytes` has been written to the file with this number.
    pub(in crate::shard) fn note_cached_write(&self, sequence: u64, file: u32, bytes: u64) {
        assert_eq!(
            sequence,
            self.progress[Lane::Relaxed].acknowledged() + 1,
            "relaxed frames are written singly"
        );
        if self.unflushed.borrow_mut().add(sequence, file, bytes, || self.clock.now().mono) {
            self.env.signals.flush_wakeup.notify();
        }
    }

    /// Flushes the relaxed lane up to its written frame `sequence`. Returns early if the lane is marked as failed.
    pub(in crate::shard) async fn flush_relaxed_frame(&self, sequence: u64) -> DiskResult<()> {
        assert!(
            sequence < self.progress[Lane::Relaxed].sequence(),
            "waiting to flush unsealed frame {sequence}"
        );
        self.request_flush_to(sequence);
        while self.progress[Lane::Relaxed].flush_mark() < sequence
            && !self.progress[Lane::Relaxed].has_failed()
        {
            self.check_flush_error(Lane::Relaxed)?;
            self.env.signals.files.wait().await;
        }
        Ok(())
    }

    /// Returns the error of a background flush that no failover has handled yet.
    pub(super) fn check_flush_error(&self, lane: Lane) -> DiskResult<()> {
        match self.unflushed.borrow().error() {
            Some(error) if lane == Lane::Relaxed => Err(error.clone()),
            _ => Ok(()),
        }
    }

    /// Marks the acknowledged relaxed frames as possibly lost, at the start of a failover. Only the next checkpoint
    /// makes them durable.
    pub(super) fn suspect_unflushed(&self) {
        self.unflushed.borrow_mut().mark_suspect(self.progress[Lane::Relaxed].acknowledged());
    }

    /// Discards the record of unflushed frames after the relaxed lane has been deleted.
    pub(super) fn reset(&self) {
        self.unflushed.take();
    }

    /// Whether an I/O error may have dropped relaxed frames that no checkpoint covers yet.
    pub(super) fn has_suspect_frames(&self) -> bool {
        self.unflushed.borrow().suspect() > self.files.ring(Lane::Relaxed).covered()
    }

    /// The first relaxed frame for which a flush counts. An I/O error may have dropped earlier frames, and those that a
    /// checkpoint covers may have been lost before the last start.
    pub(super) fn first_flushable_frame(&self) -> u64 {
        self.unflushed.borrow().suspect().max(self.files.ring(Lane::Relaxed).covered()) + 1
    }

    /// Runs the relaxed lane's commit `worker`. Until the worker returns, this also performs the lane's background
    /// flushes, of file headers and of frames whose flush was requested.
    pub(in crate::shard) async fn run_with_flusher(&self, worker: impl Future<Output = ()>) {
        let ended = Cell::new(false);
        let worker = async {
            worker.await;
            ended.set(true);
            self.env.signals.flush_wakeup.notify();
        };
        let flusher = async {
            while !ended.get() {
                if !self.flush_next().await {
                    self.env.signals.flush_wakeup.wait().await;
                }
            }
        };
        join(worker, flusher).await;
    }

    /// Performs one flush. Returns false at once if none is due.
    async fn flush_next(&self) -> bool {
        if self.progress[Lane::Relaxed].has_failed() || self.unflushed.borrow().error().is_some() {
            return false;
        }
        let due = self.unflushed.borrow().due();
        let flushed = if self.rotator.has_deferred_header(Lane::Relaxed) {
            self.rotator.flush_deferred_header().await
        } else if due > self.progress[Lane::Relaxed].flush_mark() {
            self.flush_written_frames().await
        } else {
            return false;
        };
        if let Err(error) = flushed {
            self.unflushed.borrow_mut().fail_flush(error);
            self.env.signals.commit_wakeup.notify();
        }
        self.env.signals.files.notify();
        self.wake_lane_changes();
        true
    }

    async fn flush_written_frames(&self) -> DiskResult<()> {
        assert!(!self.rotator.has_deferred_header(Lane::Relaxed), "flushed frames before their file header");
        let mut files: SmallVec<[D::File; 4]> = SmallVec::new();
        let (written, bytes) = self
            .unflushed
            .borrow_mut()
            .begin_flush(|number| files.extend(self.files.handle_in(Lane::Relaxed, number)));
        for file in &files {
            self.env.disk.flush(file).await?;
        }
        // Do not raise the flush mark if the lane has failed, because the kernel may have reported this flush's error
        // to a write instead. Do not raise it either if a shutdown has deleted the lane.
        if !self.progress[Lane::Relaxed].has_failed() && written < self.progress[Lane::Relaxed].sequence() {
            self.progress[Lane::Relaxed].raise_flush_mark(written);
        }
        let mut stats = self.env.stats();
        stats.flushes += 1;
        stats.relaxed_flushes += 1;
        stats.relaxed_bytes_flushed += bytes;
        Ok(())
    }
}
