//! Schedules and writes checkpoints.
//!
//! 1. Write all batches that the checkpoint covers to their segments, or defer them.
//! 2. Flush those files and their directory entries.
//! 3. Overwrite the older of the two checkpoint files and flush it.
//! 4. Free the journal files that the checkpoint covers and the backlog does not need.
//! 5. Record the checkpoint in the inventory.
//!
//! If any step fails, the previous checkpoint remains valid.

use std::time::Duration;

use base::io::{BLOCK, Disk, DiskError, DiskFault, DiskOp, DiskResult, FileName, Open};
use base::{Bug, Instant, Site, buggify, planted};
use futures_util::FutureExt;

use super::format::{CheckpointHeader, add, add_journal_section, begin, claimed_bytes, file_name, seal};
use super::high_watermarks;
use super::state::{CheckpointSlot, Checkpointer};
use crate::journal::{Lane, LanePosition};
use crate::log::names::SegmentFile;
use crate::partition::hosted::Partition;
use crate::partition::stored::PartitionState;
use crate::shard::context::health::causes::OfflineCause;
use crate::shard::disk::transfer::yield_now;
use crate::shard::startup::inventory::format::CheckpointVersion;
use crate::shard::write::journal::ticket::Ticket;

/// The number of partitions whose state is encoded between yields, about 50 µs of work.
const CAPTURE_STEP: usize = 64;

/// A step ends early after this many bytes, which partitions with many producers reach.
const CAPTURE_STEP_BYTES: usize = 256 * 1024;

/// A larger buffer is freed after its checkpoint. With many producers, it is twice the size of their packed state.
const KEPT_BUFFER_BYTES_MAX: usize = 8 << 20;

/// The delay before retrying a failed checkpoint.
const CHECKPOINT_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A checkpoint file is truncated only when it is more than this many times as long as its contents, because a flush
/// costs more when the file length changes.
const FILE_LENGTH_FACTOR_MAX: u64 = 2;

impl<D: Disk> Checkpointer<D> {
    /// Takes a checkpoint whenever one is due, for example when the journal is half full or a failed journal file can
    /// be released. A failed checkpoint is retried. If the journal is full, the shard is offline until a checkpoint
    /// succeeds.
    pub(in crate::shard) async fn run_checkpoints(&self) {
        let mut not_before = Instant(0);
        loop {
            let wait = self.env.signals.writer_wakeup.wait();
            if self.health.is_closing() {
                return;
            }
            let now = self.clock.now().mono;
            if now < not_before
                || !(self.journal.capacity.checkpoint_due() || self.backlog.needs_checkpoint())
            {
                wait.await;
                continue;
            }
            match self.take_checkpoint().boxed_local().await {
                Ok(true) => self.health.clear_offline_cause(OfflineCause::Checkpoint),
                // Wait for a tick and not for `writer_wakeup`. The failed attempt notified that signal itself, so
                // waiting on it would be a busy loop.
                Ok(false) => {
                    let error = self.writer.error();
                    error.iter().for_each(|error| self.journal.capacity.go_offline_if_draining(error));
                    self.env.signals.ticked.wait().await;
                }
                Err(_) if self.health.has_lost_directory() => return,
                Err(error) => {
                    self.space.record_if_out_of_space(&error);
                    not_before = now.after(CHECKPOINT_RETRY_INTERVAL);
                    tracing::error!(core = self.env.core.0, %error, "checkpoint failed; will retry");
                    let starved = {
                        self.env.stats().checkpoints_failed += 1;
                        self.journal.files.is_starved()
                    };
                    if starved {
                        self.health.go_offline(OfflineCause::Checkpoint, &error);
                    }
                }
            }
        }
    }

    /// Writes the journaled batches to segments, flushes them and writes a checkpoint. Calls that wait for a running
    /// checkpoint share the next one. Returns false if the shard is shutting down while a segment or the journal cannot be written.
    pub(in crate::shard) async fn take_checkpoint(&self) -> DiskResult<bool> {
        let begun_before = self.begun.get();
        loop {
            let wait = self.env.signals.files.wait();
            if self.succeeded.get() > begun_before {
                return Ok(true);
            }
            if !self.checkpointing.replace(true) {
                break;
            }
            wait.await;
        }

        self.begun.update(|begun| begun + 1);
        let taken = self.take_checkpoint_locked().await;
        if taken == Ok(true) {
            self.succeeded.set(self.begun.get());
        }

        self.checkpointing.set(false);
        self.env.signals.files.notify();
        taken
    }

    async fn take_checkpoint_locked(&self) -> DiskResult<bool> {
        assert!(self.checkpointing.get(), "took a checkpoint without the lock");
        let covered = self.journal.begin_checkpoint();
        if !self.force_writes(self.journal.commits()).await? {
            return Ok(false);
        }
        let mut out = self.take_buffer();
        begin(&mut out);
        self.state.borrow_mut().captured_watermarks.clear();
        self.backlog.begin_checkpoint();
        let partitions = self.capture(&mut out).await;
        self.finish_checkpoint(out, partitions, covered).boxed_local().await?;
        Ok(true)
    }

    /// Returns a buffer that can hold the producer state. Growing a large one would need memory for two copies of it.
    fn take_buffer(&self) -> Vec<u8> {
        let buffer = std::mem::take(&mut self.state.borrow_mut().buffer);
        let producer_bytes = self.table.borrow().stored_producer_bytes();
        if buffer.capacity() < producer_bytes + producer_bytes / 4 {
            return Vec::with_capacity(producer_bytes + producer_bytes / 2);
        }
        buffer
    }

    /// Encodes the state of every partition, yielding periodically, and returns the number of partitions. Concurrent
    /// segment writes are safe: a partition's `PartitionState` advances only after a write completes, and a write in
    /// flight touches no block that a captured `PartitionState` depends on.
    async fn capture(&self, out: &mut Vec<u8>) -> u32 {
        let (mut slot, mut count) = (0, 0);
        while !self.capture_some(&mut slot, &mut count, out) {
            yield_now().await;
        }
        // Add the partitions that moved to other cores last. A partition that moves during the capture may then
        // appear twice, but is never missed.
        for state in self.table.borrow().moved_states() {
            add(out, state);
            count += 1;
        }
        count
    }

    /// Flushes the files that the captured partitions depend on, writes the checkpoint and frees journal files. `out`
    /// holds the encoded partitions, `partitions` is their count, and `covered` is the last frame of each lane
    /// that the checkpoint covers.
    async fn finish_checkpoint(&self, mut out: Vec<u8>, partitions: u32, covered: Ticket) -> DiskResult<()> {
        let LanePosition { included, next_sequence, incarnation } =
            self.journal.position(Lane::Durable, covered);
        assert!(included < next_sequence, "the checkpoint covers unsealed frame {included}");
        assert!(
            included <= self.journal.progress[Lane::Durable].flush_mark(),
            "the checkpoint covers unflushed frame {included}"
        );
        let head = CheckpointHeader {
            core: self.env.core,
            generation: self.generation() + 1,
            included,
            next_sequence,
            incarnation,
        };
        let retained = self.backlog.listed_files();
        add_journal_section(&mut out, self.journal.relaxed_position(covered), &retained);
        if planted(Bug::ReuseBeforeSegmentsAreDurable) {
            self.journal.release_checkpointed(covered);
            self.env.signals.files.notify();
        }
        self.files.flush_written().boxed_local().await?;
        {
            let table = self.table.borrow();
            // A flush has failed since the capture, so the captured state may not be on disk.
            if let Some(name) = table.suspect_segment() {
                self.files.require_full_sync();
                return Err(DiskError::found(DiskOp::Flush, name));
            }
        }
        seal(&mut out, &head, partitions);
        let watermarks = std::mem::take(&mut self.state.borrow_mut().captured_watermarks);
        high_watermarks::add(&mut out, head.generation, &watermarks);
        self.write_checkpoint_file(head.generation, &out).await?;
        {
            let mut state = self.state.borrow_mut();
            assert_eq!(state.generation + 1, head.generation, "two checkpoints were written concurrently");
            assert!(
                state.slots[(head.generation % 2) as usize].dir_synced,
                "the checkpoint's name is not durable"
            );
            state.generation = head.generation;
            state.buffer = if out.capacity() > KEPT_BUFFER_BYTES_MAX { Vec::new() } else { out };
            self.journal.release_checkpointed(if planted(Bug::TrimTooSoon) { Ticket::MAX } else { covered });
            self.env.stats().checkpoints += 1;
        }
        let version = CheckpointVersion { incarnation, generation: head.generation };
        let retained = retained.iter().map(|file| (file.number, file.incarnation)).collect();
        self.journal.inventory.list_checkpoint(version, covered, retained);
        self.backlog.finish_checkpoint().boxed_local().await;
        self.journal.files.remove_failed_journals().boxed_local().await;
        self.env.signals.files.notify();
        self.env.signals.writer_wakeup.notify();
        self.journal.inventory.save().await;
        Ok(())
    }

    /// Durably writes a checkpoint to the older of the two files. If an earlier write to that file timed out, the file
    /// is unlinked and recreated first, so that the delayed write cannot corrupt the new checkpoint.
    async fn write_checkpoint_file(&self, generation: u64, bytes: &[u8]) -> DiskResult<()> {
        assert_ne!(generation % 2, self.generation() % 2, "overwriting the newest checkpoint");
        assert!(
            claimed_bytes(bytes).is_some_and(|claimed| claimed <= bytes.len() as u64),
            "the checkpoint is shorter than its header claims"
        );
        let disk = &self.env.disk;
        let name = file_name(self.env.core, generation % 2);
        let at = (generation % 2) as usize;
        if self.state.borrow().slots[at].write_timed_out {
            disk.remove(&name).await?;
            self.state.borrow_mut().slots[at] = CheckpointSlot::default();
        }
        let file = disk.open(&name, Open::OrCreate).await?;
        let zeros_from = self.state.borrow_mut().slots[at].zeros_from.take();
        let written = self.overwrite(&file, bytes, zeros_from).await;
        if written.as_ref().is_err_and(|error| error.fault == DiskFault::Timeout) {
            tracing::error!(file = %name, "checkpoint write timed out; the file will be recreated for the next attempt");
            self.state.borrow_mut().slots[at].write_timed_out = true;
        }
        let used = written?;

        disk.flush(&file).await?;
        self.state.borrow_mut().slots[at].zeros_from = Some(used);
        if !self.state.borrow().slots[at].dir_synced {
            disk.sync_dir(&FileName::core_dir(self.env.core)).await?;
            self.state.borrow_mut().slots[at].dir_synced = true;
        }
        Ok(())
    }

    /// Replaces a file's contents and returns their padded length. Nothing remains of a longer checkpoint, whose partial
    /// blocks may hold records that were deleted since.
    async fn overwrite(&self, file: &D::File, bytes: &[u8], zeros_from: Option<u64>) -> DiskResult<u64> {
        self.buffer.write_padded(file, 0, bytes).await?;

        let used = bytes.len().next_multiple_of(BLOCK) as u64;
        let file_bytes = self.env.disk.len(file).await?;
        if file_bytes > used * FILE_LENGTH_FACTOR_MAX {
            self.env.disk.truncate(file, used).await?;
        } else {
            let leftover = zeros_from.unwrap_or(file_bytes).min(file_bytes).saturating_sub(used);
            self.buffer.write_padded(file, used, &vec![0; leftover as usize]).await?;
        }
        Ok(used)
    }

    /// Waits until all batches in commits up to `included` are written or deferred. Returns false if the shard is
    /// shutting down while a segment or the journal cannot be written.
    ///
    /// # Errors
    /// Fails if a failed flush lost segment data that now exists only in the journal, which must then be kept.
    pub(in crate::shard) async fn force_writes(&self, included: u64) -> DiskResult<bool> {
        {
            let table = self.table.borrow();
            let oldest = |(slot, p): (usize, &Partition<D>)| (p.tail().oldest_unwritten(), slot as u32);
            let mut lagging: Vec<_> = table.unwritten_partitions(0, included).map(oldest).collect();
            // Write in frame order. A frame's memory is freed only when all its partitions are written, so any other
            // order would free almost nothing until the end and stall appends.
            lagging.sort_unstable();
            self.buffer.force(included, lagging.into_iter().map(|(_, slot)| slot));
        }
        self.env.signals.writer_wakeup.notify();
        // A partition that is written up to frame `included` never falls behind again, so each scan resumes at slot
        // `next`.
        let (mut next, mut reported) = (0, false);
        loop {
            let wait = self.env.signals.files.wait();
            let stuck = {
                let table = self.table.borrow();
                let mut pending = table.unwritten_partitions(next, included);
                let Some((slot, _)) = pending.next() else { return Ok(true) };
                next = slot;
                if self.writer.has_lost_writes()
                    && let Some(dropped) = table.iter().find(|p| p.health().has_lost_writes())
                {
                    return Err(DiskError::found(DiskOp::Flush, dropped.segment_file(SegmentFile::Log)));
                }
                // Do not wait for data that will never be written during shutdown: the data of offline partitions
                // and, once the segment workers have exited, data affected by a failed flush.
                let closing = self.health.is_closing();
                let is_unwritable = |p: &Partition<D>| {
                    p.health().is_offline()
                        || closing && p.health().needs_rewrite() && !p.locks().is_write_locked()
                };
                let should_give_up = || {
                    self.health.is_draining()
                        && table.unwritten_partitions(next, included).all(|(_, p)| is_unwritable(p))
                };
                if (closing && self.health.is_offline()) || should_give_up() {
                    return Ok(false);
                }
                let all_offline =
                    || table.unwritten_partitions(next, included).all(|(_, p)| p.health().is_offline());
                reported &= self.journal.files.is_starved();
                self.writer.error().filter(|_| !reported && self.journal.files.is_starved() && all_offline())
            };
            // The journal is full and cannot grow, and no file can be freed because segments cannot be written. Go
            // offline so that producers get an error instead of waiting indefinitely.
            if let Some(error) = stuck
                && !self.journal.capacity.expects_new_file()
            {
                reported = true;
                self.health.go_offline(OfflineCause::Checkpoint, &error);
                continue;
            }
            wait.await;
        }
    }

    /// Encodes up to [`CAPTURE_STEP`] partitions from `slot` on into `out`, advancing `slot` and `count`. Returns true
    /// when none remain.
    fn capture_some(&self, slot: &mut usize, count: &mut u32, out: &mut Vec<u8>) -> bool {
        let mut state = self.state.borrow_mut();
        let mut table = self.table.borrow_mut();
        let step_end = out.len() + CAPTURE_STEP_BYTES;
        for _ in 0..CAPTURE_STEP {
            if *slot >= table.slots().len() {
                return true;
            }
            if let Some(partition) = table.partition(*slot as u32) {
                partition.on_checkpoint_captured(state.generation + 1);
                if *slot > 0 || !planted(Bug::ForgetSnapshotEntry) {
                    add(out, &partition.to_state());
                    state.captured_watermarks.extend(partition.high_watermark_entry());
                    *count += 1;
                }
            }
            *slot += 1;
            if buggify(Site::CapturePauses) || out.len() >= step_end {
                break;
            }
        }
        false
    }

    /// Takes two checkpoints, so that both checkpoint files list the current partitions. Returns false if a segment
    /// cannot be written.
    ///
    /// # Errors
    /// Returns any disk error.
    pub async fn checkpoint_both(&self) -> DiskResult<bool> {
        Ok(self.take_checkpoint().boxed_local().await? && self.take_checkpoint().boxed_local().await?)
    }

    /// Writes a checkpoint of all partitions during recovery. The checkpoint does not depend on any core's journal.
    /// `leaving` lists partitions that moved to other cores, which must be included until their new core's checkpoint
    /// is durable.
    pub(in crate::shard) async fn checkpoint_with(&self, leaving: &[PartitionState]) -> DiskResult<()> {
        assert!(self.env.is_recovering(), "only recovery may checkpoint without the lock");
        assert_eq!(self.journal.durable(), self.journal.last_ticket(), "recovery must not journal entries");
        self.env.disk.make_dir(&FileName::core_dir(self.env.core)).await?;
        let mut out = self.take_buffer();
        begin(&mut out);
        let mut count = leaving.len() as u32;
        for state in leaving {
            add(&mut out, state);
        }
        let mut watermarks = Vec::new();
        for partition in self.table.borrow().iter() {
            add(&mut out, &partition.to_state());
            watermarks.extend(partition.high_watermark_entry());
            count += 1;
        }
        self.state.borrow_mut().captured_watermarks = watermarks;
        self.finish_checkpoint(out, count, self.journal.durable()).boxed_local().await
    }
}
