//! Flushes the relaxed lane in the background, and moves partitions between lanes.
//!
//! One task performs the lane's flushes, so that a write error, which the kernel reports only once, cannot go to one
//! flush while another succeeds. Frames are written and acknowledged during a flush, unless they reach `flush.messages`.

use std::cell::Cell;

use base::io::{Disk, DiskResult};
use base::record::BatchHeader;
use base::{Bug, Instant, Now, Site, buggify, planted};
use futures_util::future::join;
use smallvec::SmallVec;

use super::state::Journal;
use crate::journal::Lane;
use crate::partition::hosted::Partition;

/// The maximum number of files to flush individually. Segment writes wait for a flush once too many files are
/// unflushed, and producers wait for segment writes. With 10,000 partitions, 1,700 flushes stalled producers for 0.2 s,
/// and for seconds on a busy disk.
const INDIVIDUAL_FLUSHES_MAX: usize = 256;

impl<D: Disk> Journal<D> {
    /// Returns the lane for a partition's next batch, or `None` while its entries in the other lane await a flush. The
    /// caller must then apply backpressure.
    pub(in crate::shard) fn enter_lane(
        &self,
        partition: &mut Partition<D>,
        header: &BatchHeader,
        now: Instant,
    ) -> Option<Lane> {
        let lane = if !partition.settings.is_relaxed() {
            Lane::Durable
        } else if header.attributes().is_transactional() && !planted(Bug::RelaxTransactions) {
            partition.durable_until = now.after(self.env.settings().durable_after_transaction);
            Lane::Durable
        } else if now < partition.durable_until {
            Lane::Durable
        } else {
            Lane::Relaxed
        };
        if lane == partition.lane {
            return Some(lane);
        }
        let last = partition.log_end_frame;
        let is_flushed =
            partition.lane == Lane::Durable || planted(Bug::ChangeLaneUnflushed) || self.ensure_flushed(last);
        if !is_flushed || self.acknowledged(partition.lane) < last {
            self.lane_change_waits.set(true);
            return None;
        }
        self.env.stats().lane_changes += u64::from(last > 0);
        (partition.lane, partition.log_end_frame) = (lane, 0);
        Some(lane)
    }

    /// Lets the appends that [`Journal::enter_lane`] held back retry.
    pub(super) fn wake_lane_changes(&self) {
        if self.lane_change_waits.take() {
            self.env.signals.capacity_freed.notify();
        }
    }

    /// Whether the relaxed frames up to `sequence` survive a power loss. If not, this schedules their flush.
    fn ensure_flushed(&self, sequence: u64) -> bool {
        self.request_flush_to(sequence);
        sequence <= self.flush_mark(Lane::Relaxed) && !self.has_suspect_frames()
    }

    /// Schedules a flush of the relaxed lane, including frames that are open or in flight.
    pub(in crate::shard) fn request_flush(&self) {
        let last = self.state(Lane::Relaxed).last_sequence();
        self.request_flush_to(last);
    }

    fn request_flush_to(&self, sequence: u64) {
        if sequence > self.unflushed.borrow().requested {
            self.unflushed.borrow_mut().requested = sequence;
            self.flush_wakeup.notify();
        }
    }

    /// Schedules a flush of the relaxed lane if `flush.ms` has passed. The commit path handles `flush.messages`.
    pub(in crate::shard) fn flush_relaxed_if_due(&self, now: Now) {
        let Some(since) = self.unflushed.borrow().since else { return };
        let table = self.table.borrow();
        let limit = table.iter().filter(|p| p.settings.is_relaxed()).map(|p| p.settings.flush_ms).min();
        let age = now.mono.since(since).as_millis() as u64;
        if limit.is_some_and(|limit| age >= limit) || buggify(Site::FlushRelaxed) {
            self.request_flush_to(self.acknowledged(Lane::Relaxed));
        }
    }

    /// Records that a relaxed frame of `bytes` has been written to the file with this number.
    pub(in crate::shard) fn note_cached_write(&self, sequence: u64, file: u32, bytes: u64) {
        let mut unflushed = self.unflushed.borrow_mut();
        unflushed.written = sequence;
        unflushed.bytes += bytes;
        unflushed.since.get_or_insert_with(|| self.clock.now().mono);
        if planted(Bug::FlushNewestRelaxedFile) {
            unflushed.files.clear();
        }
        if !unflushed.files.contains(&file) {
            unflushed.files.push(file);
        }
        if unflushed.requested >= sequence {
            self.flush_wakeup.notify();
        }
    }

    /// Flushes the relaxed lane up to its written frame `sequence`. Returns early if the lane is marked as failed.
    pub(in crate::shard) async fn flush_relaxed_frame(&self, sequence: u64) -> DiskResult<()> {
        self.request_flush_to(sequence);
        while self.flush_mark(Lane::Relaxed) < sequence && !self.has_failed(Lane::Relaxed) {
            self.check_flush_error(Lane::Relaxed)?;
            self.env.signals.files.wait().await;
        }
        Ok(())
    }

    /// Returns the error of a background flush that no failover has handled yet.
    pub(super) fn check_flush_error(&self, lane: Lane) -> DiskResult<()> {
        match &self.unflushed.borrow().error {
            Some(error) if lane == Lane::Relaxed => Err(error.clone()),
            _ => Ok(()),
        }
    }

    /// Leaves the acknowledged relaxed frames to the next checkpoint, at the start of a failover.
    pub(super) fn suspect_unflushed(&self) {
        let mut unflushed = self.unflushed.borrow_mut();
        unflushed.suspect = self.acknowledged(Lane::Relaxed);
        unflushed.files.clear();
        unflushed.error = None;
    }

    /// Whether an I/O error may have dropped relaxed frames that no checkpoint covers yet.
    #[must_use]
    pub fn has_suspect_frames(&self) -> bool {
        self.unflushed.borrow().suspect > self.state(Lane::Relaxed).ring.covered()
    }

    /// Whether to flush `flushes` files and directories individually instead of syncing the file system. A sync would
    /// also write the relaxed lane's pages, which are otherwise overwritten in the page cache before they reach the disk.
    pub(in crate::shard) fn prefers_individual_flushes(&self, flushes: usize) -> bool {
        let state = self.state(Lane::Relaxed);
        let has_recent_pages = self.acknowledged(Lane::Relaxed) > state.flush_mark.max(state.ring.covered());
        has_recent_pages && flushes <= INDIVIDUAL_FLUSHES_MAX
    }

    /// Runs the relaxed lane's commit `worker`, and flushes deferred headers and requested frames until it returns.
    pub(in crate::shard) async fn run_with_flusher(&self, worker: impl Future<Output = ()>) {
        let ended = Cell::new(false);
        let worker = async {
            worker.await;
            ended.set(true);
            self.flush_wakeup.notify();
        };
        let flusher = async {
            while !ended.get() {
                if !self.flush_next().await {
                    self.flush_wakeup.wait().await;
                }
            }
        };
        join(worker, flusher).await;
    }

    /// Performs one flush. Returns false at once if none is due.
    async fn flush_next(&self) -> bool {
        if self.has_failed(Lane::Relaxed) || self.unflushed.borrow().error.is_some() {
            return false;
        }
        let due = {
            let unflushed = self.unflushed.borrow();
            unflushed.requested.min(unflushed.written)
        };
        let flushed = if self.state(Lane::Relaxed).deferred_header.is_some() {
            self.flush_deferred_header().await
        } else if due > self.flush_mark(Lane::Relaxed) {
            self.flush_written_frames().await
        } else {
            return false;
        };
        if let Err(error) = flushed {
            self.unflushed.borrow_mut().error = Some(error);
            self.env.signals.commit_wakeup.notify();
        }
        self.env.signals.files.notify();
        self.wake_lane_changes();
        true
    }

    async fn flush_written_frames(&self) -> DiskResult<()> {
        let (written, bytes, files) = {
            let (state, mut unflushed) = (self.state(Lane::Relaxed), self.unflushed.borrow_mut());
            let files: SmallVec<[D::File; 4]> =
                unflushed.files.drain(..).filter_map(|number| state.files.get(&number).cloned()).collect();
            unflushed.since = None;
            (unflushed.written, std::mem::take(&mut unflushed.bytes), files)
        };
        for file in &files {
            self.env.disk.flush(file).await?;
        }
        // A failed write may have received this flush's error, and a shutdown may have deleted the lane.
        if !self.has_failed(Lane::Relaxed) && written < self.sequence(Lane::Relaxed) {
            let mut state = self.state_mut(Lane::Relaxed);
            state.flush_mark = state.flush_mark.max(written);
        }
        let mut stats = self.env.stats();
        stats.flushes += 1;
        stats.relaxed_flushes += 1;
        stats.relaxed_bytes_flushed += bytes;
        Ok(())
    }
}
