//! Schedules and writes checkpoints.
//!
//! 1. Write all batches that the checkpoint covers to their segments.
//! 2. Flush those files and their directory entries.
//! 3. Overwrite the older of the two checkpoint files and flush it.
//! 4. Free the journal files that the checkpoint covers.
//!
//! If any step fails, the previous checkpoint remains valid.

use std::time::Duration;

use super::format::{CheckpointHeader, add, begin, file_name, seal};
use super::high_watermarks;
use super::slot::CheckpointSlot;
use crate::base::{Bug, Instant, Site, buggify, planted};
use crate::io::{BLOCK, Disk, DiskError, DiskFault, DiskOp, DiskResult, FileName, Open};
use crate::log::names::SegmentFile;
use crate::partition::hosted::Partition;
use crate::shard::health::offline_state::OfflineCause;
use crate::shard::state::{Shard, State};
use crate::shard::transfer::yield_now;

/// The number of partitions captured between yields, about 50 µs of work.
const CAPTURE_STEP: usize = 64;

/// The delay before retrying a failed checkpoint.
const CHECKPOINT_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A checkpoint file is truncated only when it is more than this many times as long as its contents, because a flush
/// costs more when the file length changes.
const FILE_LENGTH_FACTOR_MAX: u64 = 2;

impl<D: Disk> Shard<D> {
    /// Takes a checkpoint whenever one is due, for example when the journal is half full or a failed journal file can
    /// be released. A failed checkpoint is retried. If the journal is full, the shard is offline until it succeeds.
    pub(crate) async fn run_checkpoints(&self) {
        let mut not_before = Instant(0);
        loop {
            let wait = self.inner.writer_wakeup.wait();
            if self.inner.closing.get() {
                return;
            }
            let now = self.inner.now.get().mono;
            if now < not_before || !self.checkpoint_due() {
                wait.await;
                continue;
            }
            match self.take_checkpoint().await {
                Ok(true) => self.clear_offline_cause(OfflineCause::Checkpoint),
                // The attempt notified this task's own signal, so wait for a tick to avoid a busy loop.
                Ok(false) => {
                    let error = self.inner.state.borrow().segments.error();
                    error.iter().for_each(|error| self.go_offline_if_draining(error));
                    self.inner.ticked.wait().await;
                }
                Err(_) if self.has_lost_directory() => return,
                Err(error) => {
                    self.record_if_out_of_space(&error);
                    not_before = now.after(CHECKPOINT_RETRY_INTERVAL);
                    tracing::error!(core = self.inner.core.0, %error, "checkpoint failed; will retry");
                    let starved = {
                        let mut state = self.inner.state.borrow_mut();
                        state.stats.checkpoints_failed += 1;
                        state.journal.is_starved()
                    };
                    if starved {
                        self.go_offline(OfflineCause::Checkpoint, &error);
                    }
                }
            }
        }
    }

    /// Writes the journaled batches to segments, flushes them and writes a checkpoint. Concurrent calls are serialized.
    /// Returns false if the shard is shutting down while a segment or the journal cannot be written.
    pub(crate) async fn take_checkpoint(&self) -> DiskResult<bool> {
        loop {
            let wait = self.inner.files.wait();
            if !self.inner.checkpointing.replace(true) {
                break;
            }
            wait.await;
        }
        let taken = self.take_checkpoint_locked().await;
        self.inner.checkpointing.set(false);
        self.inner.files.notify();
        taken
    }

    async fn take_checkpoint_locked(&self) -> DiskResult<bool> {
        let included = self.inner.durable.get();
        self.inner.state.borrow_mut().journal.begin_checkpoint();
        if !self.force_writes(included).await? {
            return Ok(false);
        }
        let mut out = std::mem::take(&mut self.inner.state.borrow_mut().checkpoints.buffer);
        begin(&mut out);
        self.inner.state.borrow_mut().checkpoints.high_watermarks.clear();
        let partitions = self.capture(&mut out).await;
        self.finish_checkpoint(out, partitions, included).await?;
        Ok(true)
    }

    /// Encodes the state of every partition, yielding periodically, and returns their number. Concurrent segment writes
    /// are safe: the state advances only after a write completes, and a write in flight touches no block that the state
    /// depends on.
    async fn capture(&self, out: &mut Vec<u8>) -> u32 {
        let (mut slot, mut count) = (0, 0);
        while !self.inner.state.borrow_mut().capture_some(&mut slot, &mut count, out) {
            yield_now().await;
        }
        // Add moved partitions last. One that moves during the capture may then appear twice, but is never missed.
        for state in self.inner.state.borrow().moved_away.values().flatten() {
            add(out, state);
            count += 1;
        }
        count
    }

    /// Flushes the files that the captured state depends on, writes the checkpoint and frees journal files.
    pub(crate) async fn finish_checkpoint(
        &self,
        mut out: Vec<u8>,
        partitions: u32,
        included: u64,
    ) -> DiskResult<()> {
        let inner = &self.inner;
        let head = {
            let state = inner.state.borrow();
            CheckpointHeader {
                core: inner.core,
                generation: state.checkpoints.generation + 1,
                included,
                next_sequence: state.sequence.max(included + 1),
                incarnation: state.journal.incarnation(),
            }
        };
        if planted(Bug::ReuseBeforeSegmentsAreDurable) {
            inner.state.borrow_mut().journal.release_checkpointed(included);
            inner.files.notify();
        }
        self.flush_written().await?;
        {
            let mut state = inner.state.borrow_mut();
            // A flush has failed since the capture, so the captured state may not be on disk.
            if let Some(name) = state.suspect_segment() {
                state.segments.require_full_sync();
                return Err(DiskError::found(DiskOp::Flush, name));
            }
        }
        if !seal(&mut out, &head, partitions) {
            // The previous checkpoint remains valid, and no journal file is freed.
            let file = file_name(inner.core, head.generation % 2);
            return Err(DiskError { op: DiskOp::Write, file, fault: DiskFault::TooLarge, errno: 0 });
        }
        let watermarks = std::mem::take(&mut inner.state.borrow_mut().checkpoints.high_watermarks);
        high_watermarks::add(&mut out, head.generation, &watermarks);
        self.write_checkpoint_file(head.generation, &out).await?;
        {
            let mut state = inner.state.borrow_mut();
            state.checkpoints.generation = head.generation;
            state.checkpoints.buffer = out;
            state.journal.release_checkpointed(if planted(Bug::TrimTooSoon) { u64::MAX } else { included });
            state.stats.checkpoints += 1;
        }
        self.remove_failed_journals().await;
        inner.files.notify();
        inner.writer_wakeup.notify();
        Ok(())
    }

    /// Durably writes a checkpoint to the older of the two files. If an earlier write to that file timed out, the file
    /// is unlinked and recreated first, so that the delayed write cannot corrupt the new checkpoint.
    async fn write_checkpoint_file(&self, generation: u64, bytes: &[u8]) -> DiskResult<()> {
        let disk = &self.inner.disk;
        let name = file_name(self.inner.core, generation % 2);
        let at = (generation % 2) as usize;
        if self.inner.state.borrow().checkpoints.slots[at].write_timed_out {
            disk.remove(&name).await?;
            self.inner.state.borrow_mut().checkpoints.slots[at] = CheckpointSlot::default();
        }
        let file = disk.open(&name, Open::OrCreate).await?;
        let written = self.write_padded(&file, 0, bytes).await;
        if written.as_ref().is_err_and(|error| error.fault == DiskFault::Timeout) {
            tracing::error!(file = %name, "checkpoint write timed out; the file will be recreated for the next attempt");
            self.inner.state.borrow_mut().checkpoints.slots[at].write_timed_out = true;
        }
        written?;
        let used = bytes.len().next_multiple_of(BLOCK) as u64;
        if disk.len(&file).await? > used * FILE_LENGTH_FACTOR_MAX {
            disk.truncate(&file, used).await?;
        }
        disk.flush(&file).await?;
        if !self.inner.state.borrow().checkpoints.slots[at].dir_synced {
            disk.sync_dir(&FileName::core_dir(self.inner.core)).await?;
            self.inner.state.borrow_mut().checkpoints.slots[at].dir_synced = true;
        }
        Ok(())
    }

    /// Waits until all batches in frames up to `included` are written to segments. Returns false if the shard is
    /// shutting down while a segment or the journal cannot be written.
    ///
    /// # Errors
    /// Fails if a failed flush lost segment data that now exists only in the journal, which must then be kept.
    pub(crate) async fn force_writes(&self, included: u64) -> DiskResult<bool> {
        {
            let mut guard = self.inner.state.borrow_mut();
            let state = &mut *guard;
            let oldest = |(slot, p): (usize, &Partition<D>)| (p.tail.oldest_unwritten(), slot as u32);
            let mut lagging: Vec<_> = state.unwritten_partitions(0, included).map(oldest).collect();
            // Write in frame order. A frame's memory is freed only when all its partitions are written, so any other
            // order would free almost nothing until the end and stall appends.
            lagging.sort_unstable();
            state.segments.force(included, lagging.into_iter().map(|(_, slot)| slot));
        }
        self.inner.writer_wakeup.notify();
        // A partition that has caught up to `included` stays caught up, so each scan resumes at `next`.
        let (mut next, mut reported) = (0, false);
        loop {
            let wait = self.inner.files.wait();
            let stuck = {
                let state = self.inner.state.borrow();
                let mut pending = state.unwritten_partitions(next, included);
                let Some((slot, _)) = pending.next() else { return Ok(true) };
                next = slot;
                if state.segments.any_dropped
                    && let Some(dropped) = state.partitions.iter().flatten().find(|p| p.writes_lost)
                {
                    return Err(DiskError::found(DiskOp::Flush, dropped.segment_file(SegmentFile::Log)));
                }
                // During shutdown, offline partitions will not be written. Nor will data affected by a failed flush,
                // once the segment workers have exited.
                let closing = self.inner.closing.get();
                let is_unwritable = |p: &Partition<D>| p.offline || closing && p.flush_failed && !p.writing;
                let should_give_up = || {
                    self.inner.draining.get()
                        && state.unwritten_partitions(next, included).all(|(_, p)| is_unwritable(p))
                };
                if (closing && self.inner.is_offline()) || should_give_up() {
                    return Ok(false);
                }
                let all_offline = || state.unwritten_partitions(next, included).all(|(_, p)| p.offline);
                reported &= state.journal.is_starved();
                state.segments.error().filter(|_| !reported && state.journal.is_starved() && all_offline())
            };
            // The journal is full, cannot grow, and is pinned by unwritable segments. Go offline so that producers get
            // an error instead of waiting indefinitely.
            if let Some(error) = stuck
                && self.needed_journal_bytes().is_none()
            {
                reported = true;
                self.go_offline(OfflineCause::Checkpoint, &error);
                continue;
            }
            wait.await;
        }
    }
}

impl<D: Disk> State<D> {
    /// The partitions from `slot` on that have batches in frames up to `included` not yet written to a segment.
    fn unwritten_partitions(
        &self,
        slot: usize,
        included: u64,
    ) -> impl Iterator<Item = (usize, &Partition<D>)> {
        let rest = self.partitions.iter().enumerate().skip(slot);
        rest.filter_map(move |(slot, p)| {
            Some((slot, p.as_deref().filter(|p| p.blocks_checkpoint(included))?))
        })
    }

    /// Encodes up to [`CAPTURE_STEP`] partitions from `slot` on. Returns true when none remain.
    fn capture_some(&mut self, slot: &mut usize, count: &mut u32, out: &mut Vec<u8>) -> bool {
        for _ in 0..CAPTURE_STEP {
            match self.partitions.get_mut(*slot) {
                None => return true,
                Some(Some(partition)) => {
                    partition
                        .checkpointed
                        .record(self.checkpoints.generation + 1, partition.written.active().base);
                    if *slot > 0 || !planted(Bug::ForgetSnapshotEntry) {
                        add(out, &partition.to_state());
                        self.checkpoints.high_watermarks.extend(partition.high_watermark_entry());
                        *count += 1;
                    }
                }
                Some(None) => {}
            }
            *slot += 1;
            if buggify(Site::CapturePauses) {
                break;
            }
        }
        false
    }
}
