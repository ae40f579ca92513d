//! A clean stop: the journal is drained and every file ends where its log does.

use futures_util::future::join_all;
use smallvec::SmallVec;

use super::state::Shard;
use crate::base::Now;
use crate::io::{Disk, DiskError, DiskFault, DiskOp, DiskResult, FileName, Open};
use crate::log::names::{self, SegmentFile};
use crate::partition::hosted::Partition;
use crate::partition::segment_file::{FileKey, Handle};

/// Partitions finished at the same time.
const AT_ONCE: usize = 8;

/// Small files that each of them gets.
const SMALL_FILES: usize = 3;

impl<D: Disk> Shard<D> {
    /// Stops taking appends, acknowledges what was taken, brings every segment and index to its
    /// exact length, and checkpoints. After it the data directory reads like Kafka's own.
    ///
    /// It waits for no disk that fails: what a partition cannot write stays in the journal, and what waits for a
    /// journal file that does not come free is given up, unacknowledged. Its end needs [`Shard::tick`] until then.
    ///
    /// # Errors
    /// The disk's. What was acknowledged is safe in the journal all the same: the next start reads it.
    pub async fn close(&self, now: Now) -> DiskResult<()> {
        let inner = &self.inner;
        inner.now.set(now);
        inner.draining.set(true);
        inner.files.notify();
        inner.ticked.notify();
        self.until_cleaned().await;
        self.drain().await;
        let mut finished = self.why_offline();
        if finished.is_ok() {
            finished = self.force_writes(inner.durable.get()).await.map(drop);
        }
        inner.closing.set(true);
        finished = finished.and_then(|()| self.why_offline());
        if finished.is_ok() {
            finished = self.finish_all().await;
        }
        inner.work.notify();
        inner.written.notify();
        inner.ahead.notify();
        inner.files.notify();
        inner.room.notify();
        inner.ticked.notify();
        inner.deleted.notify();
        if self.has_lost_directory() {
            return finished;
        }
        if let Err(error) = self.save_last_time(now).await {
            tracing::warn!(%error, "the time was not written down");
        }
        if let Err(error) = self.save_scrub().await {
            tracing::warn!(%error, "the place of the scrub was not written down");
        }
        finished
    }

    /// Waits until compaction has put down what it was at.
    async fn until_cleaned(&self) {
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
            self.inner.work.notify();
            wait.await;
        }
    }

    /// Finishes every partition that was written since it was last finished, and checkpoints.
    ///
    /// Flushes are shared, for a stop that takes long is cut short by whoever asked for it: first all segments and
    /// indexes get their length, and one flush covers them; then come the small files, for many partitions at a time.
    /// The checkpoint, which says that the files are exact, comes last, behind a flush of its own for their names.
    async fn finish_all(&self) -> DiskResult<()> {
        let slots: Vec<u32> = {
            let state = self.inner.state.borrow();
            // One that rests is in its segments, and whoever holds it may not come back.
            let unsealed = |p: &Partition<D>| {
                !p.segment.sealed && !p.offline && !p.rests() && !p.is_quarantined_follower()
            };
            let of = |(slot, p): (usize, &Option<Box<_>>)| {
                p.as_deref().is_some_and(unsealed).then_some(slot as u32)
            };
            state.partitions.iter().enumerate().filter_map(of).collect()
        };
        for some in slots.chunks(AT_ONCE) {
            for finished in join_all(some.iter().map(|&slot| self.finish_partition(slot))).await {
                finished?;
            }
        }
        if !slots.is_empty() {
            let flushed = self.flush_written().await;
            let sound: Vec<u32> = {
                let mut state = self.inner.state.borrow_mut();
                // Their descriptors are for the small files.
                state.segments.close_idle();
                // Nobody writes again any more what a failed flush left in doubt, and the checkpoint tells of it.
                let is_sound = |slot: &u32| state.partition(*slot).is_some_and(|p| !p.suspect && !p.offline);
                slots.into_iter().filter(is_sound).collect()
            };
            self.write_small_files(&sound).await?;
            flushed?;
        }
        if self.take_checkpoint().await? {
            return Ok(());
        }
        // A partition that cannot be written keeps its place in the journal.
        let state = self.inner.state.borrow();
        let doubted = || state.doubted().map(|name| DiskError::found(DiskOp::Flush, name));
        state.segments.error().or_else(doubted).map_or(Ok(()), Err)
    }

    async fn finish_partition(&self, slot: u32) -> DiskResult<()> {
        if !self.hold(slot).await {
            return Ok(());
        }
        let finished = self.write_ends(slot).await;
        self.let_go(slot);
        finished
    }

    /// Brings the files of the active segment to their exact length. They count as unflushed from then on, so no
    /// checkpoint that says so is written before a flush covers them.
    async fn write_ends(&self, slot: u32) -> DiskResult<()> {
        if self.inner.state.borrow_mut().partition(slot).is_none_or(|p| p.segment.size() == 0) {
            return Ok(());
        }
        self.rewrite_suspect(slot).await?;
        let Some(file) = self.open_active(slot).await? else { return Ok(()) };
        let (log, at, open, size, ends) = {
            let mut state = self.inner.state.borrow_mut();
            let Some(partition) = state.partition(slot) else { return Ok(()) };
            partition.segment.index.finish();
            let log = partition.file_key(SegmentFile::Log);
            let segment = &partition.segment;
            (log, segment.aligned, segment.open.clone(), segment.size(), partition.index_ends())
        };
        self.write_end(log, &file, at, &open).await?;
        for (key, at, bytes) in ends {
            let file = self.file_to_write(key).await?;
            self.write_end(key, &file, at, &bytes).await?;
        }
        let mut state = self.inner.state.borrow_mut();
        state.segments.note_name();
        if let Some(partition) = state.partition(slot) {
            let segment = &mut partition.segment;
            (segment.allocated, segment.reserved, segment.sealed) = (size, 0, true);
            segment.used_before = 0;
        }
        Ok(())
    }

    async fn write_end(&self, key: FileKey, file: &Handle<D>, at: u64, bytes: &[u8]) -> DiskResult<()> {
        self.write_padded(file, at, bytes).await?;
        self.inner.disk.truncate(file, at + bytes.len() as u64).await?;
        self.inner.state.borrow_mut().segments.wrote(key, file);
        Ok(())
    }

    /// Replaces the small files of these partitions, for as many at a time as may have them open.
    async fn write_small_files(&self, mut slots: &[u32]) -> DiskResult<()> {
        let mut at_once = (self.inner.disk.files_max() / (2 * SMALL_FILES)).max(1);
        while !slots.is_empty() {
            let (some, rest) = slots.split_at(at_once.min(slots.len()));
            let mut held = Vec::with_capacity(some.len());
            for &slot in some {
                if self.hold(slot).await {
                    held.push(slot);
                }
            }
            let replaced = self.replace_small_files(&held).await;
            held.into_iter().for_each(|slot| self.let_go(slot));
            match replaced {
                // The process has fewer than it was promised.
                Err(error) if error.fault == DiskFault::NoDescriptor && at_once > 1 => {
                    at_once /= 2;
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

    /// Replaces each atomically: their bytes are durable before they get their names. The next flush of names makes
    /// those durable.
    async fn replace_small_files(&self, slots: &[u32]) -> DiskResult<()> {
        let (mut files, mut names) = (Vec::new(), Vec::new());
        for some in slots.chunks(AT_ONCE) {
            for written in join_all(some.iter().map(|&slot| self.write_beside(slot))).await {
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
        for some in names.chunks(AT_ONCE) {
            for renamed in join_all(some.iter().map(|(from, to)| self.inner.disk.rename(from, to))).await {
                renamed?;
            }
        }
        self.inner.state.borrow_mut().segments.note_name();
        Ok(())
    }

    /// Writes the small files of a partition under other names. Gives each with that name and its own.
    async fn write_beside(
        &self,
        slot: u32,
    ) -> DiskResult<SmallVec<[(D::File, FileName, FileName); SMALL_FILES]>> {
        let mut written = SmallVec::new();
        let (dir, small) = {
            let mut state = self.inner.state.borrow_mut();
            let Some(partition) = state.partition(slot) else { return Ok(written) };
            let end = partition.written.end();
            let producers = partition.producers.snapshot_below(end);
            let small = [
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
            (FileName::partition_dir(partition.key), small)
        };
        let disk = &self.inner.disk;
        for (name, temporary, bytes) in small.into_iter().flatten() {
            let from = dir.join(temporary);
            let file = disk.open(&from, Open::OrCreate).await?;
            self.write_padded(&file, 0, &bytes).await?;
            disk.truncate(&file, bytes.len() as u64).await?;
            written.push((file, from, dir.join(name)));
        }
        Ok(written)
    }
}
