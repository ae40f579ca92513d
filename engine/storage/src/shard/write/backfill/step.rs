//! One backfill step, which copies the start of a partition's first deferred range from the journal to the segment.
//!
//! A step either reads the partition's batches itself, or gets them from a [pass](super::pass).
//!
//! The bytes are read without the partition's write lock, because slow consumers can delay a read and must not delay
//! the segment writer. The bytes are then written under the lock, if the range has not changed meanwhile.

use base::io::{BLOCK, Disk, DiskError, DiskFault, DiskOp, DiskResult, IO_BYTES_MAX, Open, join_all_boxed};
use base::{Bug, planted};
use futures_util::FutureExt;

use super::state::Backfiller;
use crate::log::names::SegmentFile;
use crate::partition::deferred::DeferredRange;
use crate::partition::next_write::SegmentFailure;
use crate::partition::segment_file::FileKey;
use crate::shard::disk::space::admission::AppendPurpose;
use crate::shard::write::backlog::read::{DeferredRead, ReadPurpose, Unreadable};
use crate::shard::write::buffer::write_guard::WriteGuard;

/// The number of bytes that one backfill step writes and flushes. A larger step would stall commits on a throttled
/// disk.
pub(super) const STEP_BYTES: u64 = 1 << 20;

/// The free space that a step may use.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SpaceBudget {
    /// Only this shard's share of the free space. The step checks that its bytes fit.
    Share,
    /// All of the disk's free space. The other shards are waiting for their turn, and the caller has checked that the
    /// rest of the oldest journal file fits.
    Whole,
}

/// The first bytes of a deferred range, read from the journal and ready to be written to the segment.
pub(super) struct Step {
    pub(super) log: FileKey,
    pub(super) range: DeferredRange,
    pub(super) bytes: Vec<u8>,
    pub(super) read: DeferredRead,
}

impl<D: Disk> Backfiller<D> {
    /// Copies all of the partition's current deferred ranges to its segments and flushes them. The caller must not
    /// hold the partition's write lock. Waits while another task has quiesced the partition. This method is not
    /// cancel-safe.
    pub(in crate::shard) async fn backfill_partition(
        &self,
        slot: u32,
        unreadable: Unreadable,
    ) -> DiskResult<()> {
        let last =
            self.table.borrow_mut().partition(slot).and_then(|p| p.deferred().as_slice().last().copied());
        let Some(last) = last else { return Ok(()) };
        while let Some((log, range)) = self.first_range(slot)
            && (range.segment, range.start) < (last.segment, last.end)
        {
            // Stop at shutdown, because the backlog may be arbitrarily large and must not delay the shutdown.
            if self.health.is_draining() {
                return Err(DiskError::found(DiskOp::Write, log.name()));
            }
            // The wait ends: a truncation or a roll is brief, and a move copies the deferred ranges itself before it
            // keeps the partition quiesced.
            let is_quiesced = self.table.borrow_mut().partition(slot).is_some_and(|p| p.is_quiesced());
            if is_quiesced {
                self.env.signals.ticked.wait().await;
            } else if !self.release_file_for(slot, log).await? {
                Box::pin(self.step(slot, unreadable, SpaceBudget::Share)).await?;
            }
        }
        Ok(())
    }

    /// Like [`Self::backfill_partition`], for a caller that holds the partition's write lock.
    pub(in crate::shard) async fn backfill_locked(
        &self,
        guard: &WriteGuard<'_, D>,
        unreadable: Unreadable,
    ) -> DiskResult<()> {
        let slot = guard.slot();
        while let Some(step) = Box::pin(self.read_step(slot, unreadable, SpaceBudget::Share, false)).await? {
            Box::pin(self.write_step(guard, &step)).await?;
        }
        Ok(())
    }

    /// Copies up to [`STEP_BYTES`] of the partition's first deferred range to its segment. Does nothing if another
    /// task changes the range or quiesces the partition first.
    pub(super) async fn step(
        &self,
        slot: u32,
        unreadable: Unreadable,
        budget: SpaceBudget,
    ) -> DiskResult<()> {
        let Some(step) = self.read_step(slot, unreadable, budget, false).await? else { return Ok(()) };
        self.lock_and_write(slot, &step).await
    }

    /// Like [`Self::step`], but copies only as much as is needed to release the range's first journal file.
    pub(super) async fn step_past_first_file(&self, slot: u32, budget: SpaceBudget) -> DiskResult<()> {
        let Some(step) = self.read_step(slot, Unreadable::Fail, budget, true).await? else { return Ok(()) };
        self.lock_and_write(slot, &step).await
    }

    /// Like [`Self::step`], for bytes that a pass has read.
    pub(super) async fn write_staged(&self, slot: u32, step: &Step, budget: SpaceBudget) -> DiskResult<()> {
        self.admit(step.log, step.bytes.len() as u64, budget)?;
        self.lock_and_write(slot, step).await
    }

    async fn lock_and_write(&self, slot: u32, step: &Step) -> DiskResult<()> {
        let Some(guard) = self.lock_unless_quiesced(slot).await else { return Ok(()) };
        let written = self.write_step(&guard, step).await;
        guard.unlock();
        written
    }

    /// Waits for the partition's write lock. Returns `None` if the partition is quiesced, because a move to another
    /// core may never release the lock.
    async fn lock_unless_quiesced(&self, slot: u32) -> Option<WriteGuard<'_, D>> {
        loop {
            let wait = self.env.signals.files.wait();
            {
                let mut table = self.table.borrow_mut();
                table.partition(slot).filter(|p| !p.is_quiesced())?;
                if let Some(guard) = self.buffer.try_lock_writes(&mut table, slot) {
                    return Some(guard);
                }
            }
            wait.await;
        }
    }

    fn first_range(&self, slot: u32) -> Option<(FileKey, DeferredRange)> {
        let mut table = self.table.borrow_mut();
        let partition = table.partition(slot).filter(|p| !p.health().is_incomplete())?;
        self.backlog.skip_expired(partition);
        let range = *partition.deferred().as_slice().first()?;
        Some((FileKey { partition: partition.key(), base: range.segment, kind: SegmentFile::Log }, range))
    }

    /// Whether the step's bytes are still the start of the partition's first range.
    pub(super) fn is_current(&self, slot: u32, step: &Step) -> bool {
        self.first_range(slot).is_some_and(|(log, now)| log == step.log && now.begins_with(&step.range))
    }

    fn admit(&self, log: FileKey, bytes: u64, budget: SpaceBudget) -> DiskResult<()> {
        if budget == SpaceBudget::Share {
            if !self.space.admits(AppendPurpose::Commit, bytes) {
                return Err(DiskError {
                    op: DiskOp::Write,
                    file: log.name(),
                    fault: DiskFault::NoSpace,
                    errno: 0,
                });
            }
            self.space.record_admitted(bytes);
        }
        Ok(())
    }

    async fn read_step(
        &self,
        slot: u32,
        unreadable: Unreadable,
        budget: SpaceBudget,
        ends_after_first_file: bool,
    ) -> DiskResult<Option<Step>> {
        let Some((log, range)) = self.first_range(slot) else { return Ok(None) };
        self.segment_reader.free_memory_for_read(&self.env.disk);
        let mut end = range.end.min(range.start + STEP_BYTES);
        if ends_after_first_file || budget == SpaceBudget::Whole || self.backlog.is_space_tight() {
            // Stop just after the data that is in the oldest journal file, so that this file is released before more
            // space is used.
            let boundary = self.backlog.end_of_first_file(log.partition, &range).await?;
            end = end.min((boundary + 1).next_multiple_of(BLOCK as u64));
        }
        self.admit(log, end - range.start, budget)?;
        let purpose = ReadPurpose::Backfill(unreadable);
        let mut bytes = vec![0; (end - range.start) as usize];
        let mut read =
            self.backlog.read_deferred(log.partition, &range, range.start, &mut bytes, purpose).await?;
        if read.missing_bytes > 0 && unreadable == Unreadable::Fail {
            // Fail if a journal file is missing. The operator can still restore it, but not after zeros have been
            // written in place of its records.
            self.backlog.check_files_exist(&range).await?;
            // Read again, because the missing file may have been restored just after the first read.
            read =
                self.backlog.read_deferred(log.partition, &range, range.start, &mut bytes, purpose).await?;
        }
        Ok(Some(Step { log, range, bytes, read }))
    }

    async fn write_step(&self, guard: &WriteGuard<'_, D>, step: &Step) -> DiskResult<()> {
        let slot = guard.slot();
        if !self.is_current(slot, step) {
            return Ok(());
        }
        let backfilling = guard.begin_backfill();
        let written = self.write_durably(slot, step).await;
        drop(backfilling);
        if let Err(error) = &written {
            self.space.record_if_out_of_space(error);
            self.recycler.record_if_timed_out(error);
            self.env.stats().segment_errors += 1;
        } else if self.is_current(slot, step) {
            self.complete(slot, step);
        }
        written
    }

    async fn write_durably(&self, slot: u32, step: &Step) -> DiskResult<()> {
        if self.health.has_lost_directory() {
            return self.health.check_online();
        }
        let flush_failures = || self.table.borrow_mut().partition(slot).map(|p| p.health().flush_failures());
        let failures_before = flush_failures();
        let file = match self.files.open_file(step.log, Open::Existing).boxed_local().await {
            // The segment file is lost, and readers will report that. Treat the step as done, so that the deferred
            // range does not retain journal files forever.
            Err(error) if error.fault == DiskFault::NotFound => return Ok(()),
            opened => opened?,
        };
        let parts = step.bytes.chunks(IO_BYTES_MAX).zip((step.range.start..).step_by(IO_BYTES_MAX));
        let written = join_all_boxed(parts.map(|(part, at)| self.buffer.write_padded(&file, at, part))).await;
        // If several writes failed, report a timeout in preference to other errors, because a timed-out write may
        // still complete.
        if let Some(error) =
            written.into_iter().filter_map(Result::err).max_by_key(|e| e.fault == DiskFault::Timeout)
        {
            return Err(error);
        }
        self.buffer.record_copy(step.bytes.len() as u64);
        if !planted(Bug::BackfillWithoutFlush)
            && let Err(error) = self.env.disk.flush(&file).await
        {
            // If this is the active segment, the failed flush may also have lost the segment writer's unflushed
            // writes.
            if self
                .table
                .borrow_mut()
                .partition(slot)
                .is_some_and(|p| p.file_key(SegmentFile::Log) == step.log)
            {
                self.writer.segment_failed(slot, &error, SegmentFailure::Flush);
            }
            return Err(error);
        }
        // The kernel may have reported an error for these writes to a checkpoint's concurrent flush of the file, so
        // wait for its result.
        self.files.until_no_checkpoint_flushes(step.log).await;
        if flush_failures() > failures_before {
            return Err(DiskError::found(DiskOp::Flush, step.log.name()));
        }
        Ok(())
    }

    fn complete(&self, slot: u32, step: &Step) {
        let (key, bytes) = (step.log.partition, step.bytes.len() as u64);
        if let Some(partition) = self.table.borrow_mut().partition(slot) {
            partition.on_backfilled(step.range.start + bytes, step.read.next);
        }
        self.env.stats().backlog_bytes_backfilled += bytes;
        if step.read.missing_bytes > 0 {
            tracing::error!(
                topic = %self.env.topic_name(key),
                partition = %key,
                bytes = step.read.missing_bytes,
                "a retained journal file is missing or corrupt; the records that it held will be reported as corrupt"
            );
        }
    }
}
