//! Rolls segments in groups that share one flush.
//!
//! A segment worker that reaches the end of a segment hands the partition's write lock to the *roller*, and continues
//! with another partition. A segment counts as closed only after its flush. Until then, checkpoints wait for the batches
//! that follow it, so their journal entries stay, and retention, compaction and uploads treat it as active.

use base::io::{Disk, DiskError, DiskOp, DiskResult, FileName, Open, join_bounded};
use base::{Bug, Now, Offset, PartitionKey, planted};
use futures_util::FutureExt;

use super::seal::{FinalBytes, WriteMethod};
use super::state::SegmentWriter;
use crate::log::names::{SegmentFile, TEMPORARY_PREFIX};
use crate::partition::next_write::SegmentFailure;
use crate::shard::scheduler::budget::IoClass;
use crate::shard::scheduler::load::Load;
use crate::shard::write::buffer::write_guard::WriteGuard;

/// The most rolls that share a flush.
const GROUP_MAX: usize = 64;

/// The files that a roll writes and flushes: the log, two indexes and the producer snapshot.
const FILES_PER_ROLL: usize = 4;

/// The partitions whose files are written concurrently.
const CONCURRENCY: usize = 4;

/// A roll whose files are written but not flushed.
struct PreparedRoll<D: Disk> {
    slot: u32,
    written: FinalBytes,
    snapshot: Option<TemporarySnapshot<D>>,
}

/// The producer snapshot of the next segment, under a temporary name.
struct TemporarySnapshot<D: Disk> {
    file: D::File,
    temporary: FileName,
    name: FileName,
}

impl<D: Disk> SegmentWriter<D> {
    /// Leaves a partition whose next batch starts a new segment to the roller.
    pub(super) fn queue_roll(&self, guard: WriteGuard<'_, D>) {
        self.state.borrow_mut().rolls.push_back((guard.slot(), guard.into_lock()));
        self.env.signals.writer_wakeup.notify();
    }

    pub(super) fn has_queued_rolls(&self) -> bool {
        !self.state.borrow().rolls.is_empty()
    }

    /// Rolls the next group of queued partitions, and gives them back to the segment workers.
    pub(super) async fn roll_next_group(&self) {
        let guards = self.take_group();
        let failed_flushes = self.files.failed_flushes();

        let prepare =
            guards.iter().map(|guard| self.or_offline(guard.slot(), self.prepare_roll(guard.slot())));
        let prepared: Vec<_> =
            join_bounded(CONCURRENCY, prepare).await.into_iter().flatten().flatten().collect();
        let flushed = self.flush_rolls(&prepared, failed_flushes).await;

        let complete =
            prepared.into_iter().map(|roll| self.or_offline(roll.slot, self.complete_roll(roll, &flushed)));
        join_bounded(CONCURRENCY, complete).await;
        guards.into_iter().for_each(WriteGuard::unlock);
    }

    /// Takes the next queued partitions. One that has failed before rolls alone, so that it cannot fail the others again.
    fn take_group(&self) -> Vec<WriteGuard<'_, D>> {
        let (rolls, mut table) = (&mut self.state.borrow_mut().rolls, self.table.borrow_mut());
        let group_max = (self.env.disk.files_max() / (2 * FILES_PER_ROLL)).clamp(1, GROUP_MAX);

        let mut has_failed = |slot| table.partition(slot).is_some_and(|p| p.health().is_offline());
        let healthy = rolls.iter().take(group_max).take_while(|(slot, _)| !has_failed(*slot)).count();
        let group = rolls.drain(..healthy.max(1).min(rolls.len()));
        group.map(|(slot, lock)| WriteGuard::new(&self.buffer, slot, lock)).collect()
    }

    /// Runs a step of a roll, and takes the partition offline if it fails.
    async fn or_offline<T>(&self, slot: u32, step: impl Future<Output = DiskResult<T>>) -> Option<T> {
        let failed = |error: &DiskError| {
            self.space.record_if_out_of_space(error);
            self.segment_failed(slot, error, SegmentFailure::Write);
        };
        step.await.inspect_err(failed).ok()
    }

    /// Writes the files of a roll. Returns `None` if the partition was removed.
    async fn prepare_roll(&self, slot: u32) -> DiskResult<Option<PreparedRoll<D>>> {
        let load = Load::writes(FILES_PER_ROLL as u64, 0) + Load::flushes(FILES_PER_ROLL);
        self.env.disk.pace(IoClass::SegmentWrite, load).await;
        let Some(written) = self.write_final_bytes(slot, WriteMethod::Direct).await? else { return Ok(None) };

        let end = self.table.borrow_mut().partition(slot).map(|partition| partition.written().end());
        let Some((name, bytes)) = end.and_then(|end| self.encode_snapshot(slot, end)) else {
            return Ok(Some(PreparedRoll { slot, written, snapshot: None }));
        };

        // The name includes the offset, so that an operation that completes after its timeout cannot hit a later roll.
        let temporary = FileName::partition_dir(written.log.partition)
            .join(format_args!("{TEMPORARY_PREFIX}{}", name.base()));
        if self.table.borrow_mut().partition(slot).is_some_and(|p| p.health().is_offline()) {
            // Use a new file, because a write of the failed attempt may still complete.
            self.env.disk.remove(&temporary).await?;
        }

        let file = self.files.open_name(&temporary, Open::OrCreate).await?;
        self.buffer.write_padded(&file, 0, &bytes).await?;
        self.env.disk.truncate(&file, bytes.len() as u64).await?;
        Ok(Some(PreparedRoll { slot, written, snapshot: Some(TemporarySnapshot { file, temporary, name }) }))
    }

    async fn flush_rolls(&self, rolls: &[PreparedRoll<D>], failed_flushes: u64) -> DiskResult<()> {
        let keys = rolls.iter().map(|roll| roll.written.log.partition);
        let keys: Vec<PartitionKey> = keys.filter(|_| !planted(Bug::RollWithoutFlush)).collect();
        let snapshots = rolls.iter().filter_map(|roll| Some(roll.snapshot.as_ref()?.file.clone()));
        let snapshots: Vec<D::File> = snapshots.filter(|_| !planted(Bug::RenameUnflushedSnapshot)).collect();

        match rolls.first() {
            Some(first) => self.flush_final_bytes(&first.written, &keys, &snapshots, failed_flushes).await,
            None => Ok(()),
        }
    }

    /// Flushes the files of these partitions, and `others`. The kernel reports a write error only once, so this also
    /// fails if any flush has failed since there were `failed_flushes`.
    async fn flush_final_bytes(
        &self,
        first: &FinalBytes,
        keys: &[PartitionKey],
        others: &[D::File],
        failed_flushes: u64,
    ) -> DiskResult<()> {
        self.files.flush_files_of(keys, others).boxed_local().await?;
        if self.files.failed_flushes() != failed_flushes {
            return Err(DiskError::found(DiskOp::Flush, first.log.name()));
        }
        Ok(())
    }

    async fn complete_roll(&self, roll: PreparedRoll<D>, flushed: &DiskResult<()>) -> DiskResult<()> {
        flushed.clone()?;
        self.on_final_bytes_flushed(roll.slot, &roll.written)?;

        if let Some(TemporarySnapshot { temporary, name, .. }) = roll.snapshot {
            self.env.disk.rename(&temporary, &name).await?;
            self.files.mark_dir_unsynced(roll.written.log.partition);
        }

        let mut table = self.table.borrow_mut();
        let Some(partition) = table.partition(roll.slot) else { return Ok(()) };
        partition.roll_to_next_batch(self.clock.now());
        self.env.stats().segments_rolled += 1;
        self.buffer.on_rolled(&mut table, roll.slot);
        Ok(())
    }

    /// Closes the active segment of a partition whose batches are all written, without waiting for another batch.
    /// After an error, the next batch completes the roll.
    pub(in crate::shard) async fn roll_now(&self, guard: &WriteGuard<'_, D>, now: Now) -> DiskResult<()> {
        let slot = guard.slot();
        match self.table.borrow_mut().partition(slot) {
            Some(partition) => partition.roll_head(now),
            None => return Ok(()),
        }
        self.finish_segment(slot)
            .boxed_local()
            .await
            .inspect_err(|error| self.recycler.record_if_timed_out(error))?;

        // The earlier segments of a tiered partition are about to be deleted, so only a snapshot can rebuild its
        // producer state.
        let snapshot_at = self.table.borrow_mut().partition(slot).and_then(|partition| {
            partition.roll_written(now);
            partition.settings().tiered.is_some().then(|| partition.written().end())
        });
        match snapshot_at {
            Some(offset) => self.write_snapshot(slot, offset).await,
            None => Ok(()),
        }
    }

    /// Completes and flushes the active segment's files. The caller must hold the partition's write lock.
    pub(in crate::shard) async fn finish_segment(&self, slot: u32) -> DiskResult<()> {
        let failed_flushes = self.files.failed_flushes();
        let Some(written) = self.write_final_bytes(slot, WriteMethod::Direct).await? else { return Ok(()) };

        self.flush_final_bytes(&written, &[written.log.partition], &[], failed_flushes)
            .await
            .inspect_err(|error| self.segment_failed(slot, error, SegmentFailure::Write))?;
        self.on_final_bytes_flushed(slot, &written)
    }

    /// Durably writes the producer state as of `offset` to `<offset>.snapshot`, unless it is empty.
    pub(in crate::shard) async fn write_snapshot(&self, slot: u32, offset: Offset) -> DiskResult<()> {
        let Some((name, bytes)) = self.encode_snapshot(slot, offset) else { return Ok(()) };
        self.env.disk.make_dir(&name.parent().expect("a snapshot is in a partition's directory")).await?;
        self.env.disk.replace(&name, bytes).await
    }

    /// Returns the name and the contents of the producer snapshot at `offset`, unless it is empty.
    pub(super) fn encode_snapshot(&self, slot: u32, offset: Offset) -> Option<(FileName, Vec<u8>)> {
        let mut table = self.table.borrow_mut();
        let partition = table.partition(slot)?;

        let producers = partition.producers().snapshot_below(offset);
        let name = FileName::partition_dir(partition.key()).join(SegmentFile::Snapshot.name(offset));
        (!producers.is_empty()).then(|| (name, producers.encode_snapshot()))
    }
}
