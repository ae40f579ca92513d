//! Clean shutdown: drains the journal and truncates every segment and index file to its exact length.

use futures_util::future::join_all;
use smallvec::SmallVec;

use super::state::Shard;
use crate::base::Now;
use crate::io::{Disk, DiskError, DiskFault, DiskOp, DiskResult, FileName, Open};
use crate::log::names::{self, SegmentFile};
use crate::partition::hosted::Partition;
use crate::partition::segment_file::{FileKey, SegmentHandle};

/// The number of partitions finalized concurrently.
const CLOSE_CONCURRENCY: usize = 8;

/// Metadata files per partition: the producer snapshot, `leader-epoch-checkpoint` and `partition.metadata`.
const METADATA_FILES: usize = 3;

impl<D: Disk> Shard<D> {
    /// Rejects new appends, commits the pending ones, truncates every segment and index to its exact length, and takes
    /// a checkpoint. Afterwards the partition directories have the same format as Kafka's.
    ///
    /// Shutdown does not wait for a failing disk. Batches that cannot be written to a segment stay in the journal, and
    /// appends that cannot get a journal file are dropped unacknowledged. Keep calling [`Shard::tick`] until this
    /// returns.
    ///
    /// # Errors
    /// Returns any disk error. Acknowledged records are still safe in the journal, which the next startup replays.
    pub async fn close(&self, now: Now) -> DiskResult<()> {
        let inner = &self.inner;
        inner.now.set(now);
        inner.draining.set(true);
        inner.files.notify();
        inner.ticked.notify();
        self.until_compaction_stopped().await;
        self.drain().await;
        let mut finished = self.check_online();
        if finished.is_ok() {
            finished = self.force_writes(inner.durable.get()).await.map(drop);
        }
        inner.closing.set(true);
        finished = finished.and_then(|()| self.check_online());
        if finished.is_ok() {
            finished = self.finish_all().await;
        }
        inner.commit_wakeup.notify();
        inner.writer_wakeup.notify();
        inner.read_ahead_wakeup.notify();
        inner.files.notify();
        inner.capacity_freed.notify();
        inner.ticked.notify();
        inner.deleted.notify();
        if self.has_lost_directory() {
            return finished;
        }
        if let Err(error) = self.save_time_at_shutdown(now).await {
            tracing::warn!(%error, "failed to persist the wall-clock time at shutdown");
        }
        if let Err(error) = self.save_scrub().await {
            tracing::warn!(%error, "failed to save scrub progress; some segments may be checked again");
        }
        finished
    }

    /// Waits until any running compaction has stopped.
    async fn until_compaction_stopped(&self) {
        loop {
            let wait = self.inner.files.wait();
            if !self.inner.cleaning.get() || self.inner.is_offline() {
                return;
            }
            wait.await;
        }
    }

    /// Waits until the last frame is durable.
    async fn drain(&self) {
        loop {
            let wait = self.inner.committed.wait();
            let drained = {
                let state = self.inner.state.borrow();
                state.frame.is_empty() && self.inner.durable.get() + 1 == state.sequence
            };
            if drained || self.inner.is_offline() {
                return;
            }
            self.inner.commit_wakeup.notify();
            wait.await;
        }
    }

    /// Finalizes every partition that was written since it was last finalized, then takes a checkpoint.
    ///
    /// Flushes are batched because a service manager kills a process that stops too slowly. First all segments and
    /// indexes are truncated and flushed together. Then the metadata files are written, for many partitions at a time.
    /// The checkpoint records that the file lengths are exact, so it comes last, after a sync of the directory entries.
    async fn finish_all(&self) -> DiskResult<()> {
        let slots: Vec<u32> = {
            let state = self.inner.state.borrow();
            // Skip quiesced partitions: their data is already in segments, and their lock may never be released.
            let unsealed = |p: &Partition<D>| {
                !p.segment.sealed && !p.offline && !p.is_quiesced() && !p.is_quarantined_follower()
            };
            let unsealed_slot = |(slot, p): (usize, &Option<Box<_>>)| {
                p.as_deref().is_some_and(unsealed).then_some(slot as u32)
            };
            state.partitions.iter().enumerate().filter_map(unsealed_slot).collect()
        };
        for group in slots.chunks(CLOSE_CONCURRENCY) {
            for finished in join_all(group.iter().map(|&slot| self.finish_partition(slot))).await {
                finished?;
            }
        }
        if !slots.is_empty() {
            let flushed = self.flush_written().await;
            let healthy: Vec<u32> = {
                let mut state = self.inner.state.borrow_mut();
                // Free file descriptors for the metadata files.
                state.segments.close_idle();
                // Data affected by a failed flush will not be rewritten now. The checkpoint below reports the error.
                let is_healthy =
                    |slot: &u32| state.partition(*slot).is_some_and(|p| !p.flush_failed && !p.offline);
                slots.into_iter().filter(is_healthy).collect()
            };
            self.write_partition_metadata_files(&healthy).await?;
            flushed?;
        }
        if self.take_checkpoint().await? {
            return Ok(());
        }
        // The data of a partition that cannot be written stays in the journal.
        let state = self.inner.state.borrow();
        let flush_error = || state.suspect_segment().map(|name| DiskError::found(DiskOp::Flush, name));
        state.segments.error().or_else(flush_error).map_or(Ok(()), Err)
    }

    async fn finish_partition(&self, slot: u32) -> DiskResult<()> {
        if !self.lock_partition_writes(slot).await {
            return Ok(());
        }
        let finished = self.seal_active_files(slot).await;
        self.unlock_partition_writes(slot);
        finished
    }

    /// Writes the remaining bytes of the active segment and its indexes, and truncates the files to their exact
    /// lengths. They are marked unflushed, so a checkpoint flushes them before it records them as sealed.
    async fn seal_active_files(&self, slot: u32) -> DiskResult<()> {
        if self.inner.state.borrow_mut().partition(slot).is_none_or(|p| p.segment.size() == 0) {
            return Ok(());
        }
        self.rewrite_after_failed_flush(slot).await?;
        let Some(file) = self.open_active(slot).await? else { return Ok(()) };
        let (log, at, open, size, ends) = {
            let mut state = self.inner.state.borrow_mut();
            let Some(partition) = state.partition(slot) else { return Ok(()) };
            partition.segment.index.finish();
            let log = partition.file_key(SegmentFile::Log);
            let segment = &partition.segment;
            (log, segment.aligned, segment.open.clone(), segment.size(), partition.index_remainders())
        };
        self.write_tail_and_truncate(log, &file, at, &open).await?;
        for (key, at, bytes) in ends {
            let file = self.file_to_write(key).await?;
            self.write_tail_and_truncate(key, &file, at, &bytes).await?;
        }
        let mut state = self.inner.state.borrow_mut();
        state.segments.require_full_sync();
        if let Some(partition) = state.partition(slot) {
            let segment = &mut partition.segment;
            (segment.allocated, segment.reserved, segment.sealed) = (size, 0, true);
            segment.recycled_bytes = 0;
        }
        Ok(())
    }

    async fn write_tail_and_truncate(
        &self,
        key: FileKey,
        file: &SegmentHandle<D>,
        at: u64,
        bytes: &[u8],
    ) -> DiskResult<()> {
        self.write_padded(file, at, bytes).await?;
        self.inner.disk.truncate(file, at + bytes.len() as u64).await?;
        self.inner.state.borrow_mut().segments.mark_unflushed(key, file);
        Ok(())
    }

    /// Replaces the metadata files of these partitions, in groups that fit the open-file limit.
    async fn write_partition_metadata_files(&self, mut slots: &[u32]) -> DiskResult<()> {
        let mut group_size = (self.inner.disk.files_max() / (2 * METADATA_FILES)).max(1);
        while !slots.is_empty() {
            let (group, rest) = slots.split_at(group_size.min(slots.len()));
            let mut locked = Vec::with_capacity(group.len());
            for &slot in group {
                if self.lock_partition_writes(slot).await {
                    locked.push(slot);
                }
            }
            let replaced = self.replace_metadata_files(&locked).await;
            locked.into_iter().for_each(|slot| self.unlock_partition_writes(slot));
            match replaced {
                // The process has fewer file descriptors available than its budget assumes.
                Err(error) if error.fault == DiskFault::NoDescriptor && group_size > 1 => {
                    group_size /= 2;
                    self.inner.disk.pause().await;
                }
                replaced => {
                    replaced?;
                    slots = rest;
                }
            }
        }
        Ok(())
    }

    /// Replaces each metadata file atomically by flushing a temporary file and renaming it. The next directory sync
    /// makes the renames durable.
    async fn replace_metadata_files(&self, slots: &[u32]) -> DiskResult<()> {
        let (mut files, mut names) = (Vec::new(), Vec::new());
        for group in slots.chunks(CLOSE_CONCURRENCY) {
            for written in join_all(group.iter().map(|&slot| self.write_temporary_metadata_files(slot))).await
            {
                for (file, from, to) in written? {
                    files.push(file);
                    names.push((from, to));
                }
            }
        }
        if files.is_empty() {
            return Ok(());
        }
        self.inner.disk.sync_all(&files).await?;
        drop(files);
        for group in names.chunks(CLOSE_CONCURRENCY) {
            for renamed in join_all(group.iter().map(|(from, to)| self.inner.disk.rename(from, to))).await {
                renamed?;
            }
        }
        self.inner.state.borrow_mut().segments.require_full_sync();
        Ok(())
    }

    /// Writes a partition's metadata to temporary files. Returns each file with its temporary and final names.
    async fn write_temporary_metadata_files(
        &self,
        slot: u32,
    ) -> DiskResult<SmallVec<[(D::File, FileName, FileName); METADATA_FILES]>> {
        let mut written = SmallVec::new();
        let (dir, contents) = {
            let mut state = self.inner.state.borrow_mut();
            let Some(partition) = state.partition(slot) else { return Ok(written) };
            let end = partition.written.end();
            let producers = partition.producers.snapshot_below(end);
            let contents = [
                (!producers.is_empty())
                    .then(|| (SegmentFile::Snapshot.name(end), "tmp-snapshot", producers.encode_snapshot())),
                Some((
                    names::LEADER_EPOCH_CHECKPOINT.to_owned(),
                    "tmp-leader-epoch-checkpoint",
                    partition.epochs.encode().into_bytes(),
                )),
                Some((
                    names::PARTITION_METADATA.to_owned(),
                    "tmp-partition.metadata",
                    names::encode_partition_metadata(partition.key.topic).into_bytes(),
                )),
            ];
            (FileName::partition_dir(partition.key), contents)
        };
        let disk = &self.inner.disk;
        for (name, temporary, bytes) in contents.into_iter().flatten() {
            let from = dir.join(temporary);
            let file = disk.open(&from, Open::OrCreate).await?;
            self.write_padded(&file, 0, &bytes).await?;
            disk.truncate(&file, bytes.len() as u64).await?;
            written.push((file, from, dir.join(name)));
        }
        Ok(written)
    }
}
