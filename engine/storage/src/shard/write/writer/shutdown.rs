//! Seals the active segments and writes the partition metadata files at a clean shutdown.

use base::io::{Disk, DiskFault, DiskResult, FileName, Open, join_all_boxed};
use futures_util::FutureExt;
use smallvec::SmallVec;

use super::state::SegmentWriter;
use crate::log::names::{self, SegmentFile};
use crate::partition::segment_file::{FileKey, SegmentHandle};
use crate::shard::write::buffer::write_guard::WriteGuard;

/// Metadata files per partition: the producer snapshot, `leader-epoch-checkpoint` and `partition.metadata`.
const METADATA_FILES: usize = 3;

/// The number of partitions finalized concurrently.
pub(crate) const CLOSE_CONCURRENCY: usize = 8;

impl<D: Disk> SegmentWriter<D> {
    pub(in crate::shard) async fn finish_partition(&self, slot: u32) -> DiskResult<()> {
        let Some(guard) = self.buffer.lock_partition_writes(slot).await else { return Ok(()) };
        let finished = self.seal_active_files(slot).await;
        guard.unlock();
        finished
    }

    /// Writes the remaining bytes of the active segment and its indexes, and truncates the files to their exact
    /// lengths. The files are marked unflushed, so a checkpoint flushes them before recording the segment as sealed.
    pub(in crate::shard) async fn seal_active_files(&self, slot: u32) -> DiskResult<()> {
        if self.table.borrow_mut().partition(slot).is_none_or(|p| p.segment().size() == 0) {
            return Ok(());
        }
        self.rewrite_after_failed_flush(slot).boxed_local().await?;
        let Some(file) = self.open_active(slot).boxed_local().await? else { return Ok(()) };
        let (log, at, open, size, ends) = {
            let mut table = self.table.borrow_mut();
            let Some(partition) = table.partition(slot) else { return Ok(()) };
            partition.finish_indexes();
            let log = partition.file_key(SegmentFile::Log);
            let segment = partition.segment();
            (log, segment.aligned, segment.open.clone(), segment.size(), partition.index_remainders())
        };
        self.write_tail_and_truncate(log, &file, at, &open).await?;
        for (key, at, bytes) in ends {
            let file = self.files.file_to_write(key).await?;
            self.write_tail_and_truncate(key, &file, at, &bytes).await?;
        }
        let mut table = self.table.borrow_mut();
        self.files.require_full_sync();
        if let Some(partition) = table.partition(slot) {
            partition.on_segment_trimmed(size);
            partition.on_segment_sealed();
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
        self.buffer.write_padded(file, at, bytes).await?;
        self.env.disk.truncate(file, at + bytes.len() as u64).await?;
        self.files.mark_unflushed(key, file);
        Ok(())
    }

    /// Replaces the metadata files of these partitions, in groups that fit the open-file limit.
    pub(in crate::shard) async fn write_partition_metadata_files(&self, mut slots: &[u32]) -> DiskResult<()> {
        let mut group_size = (self.env.disk.files_max() / (2 * METADATA_FILES)).max(1);
        while !slots.is_empty() {
            let (group, rest) = slots.split_at(group_size.min(slots.len()));
            let mut guards = Vec::with_capacity(group.len());
            for &slot in group {
                guards.extend(self.buffer.lock_partition_writes(slot).await);
            }
            let locked: Vec<u32> = guards.iter().map(WriteGuard::slot).collect();
            let replaced = self.replace_metadata_files(&locked).await;
            guards.into_iter().for_each(WriteGuard::unlock);
            match replaced {
                // The process has fewer file descriptors available than its budget assumes.
                Err(error) if error.fault == DiskFault::NoDescriptor && group_size > 1 => {
                    group_size /= 2;
                    self.env.disk.pause().await;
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
            for written in
                join_all_boxed(group.iter().map(|&slot| self.write_temporary_metadata_files(slot))).await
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
        self.env.disk.sync_all(&files).await?;
        drop(files);
        for group in names.chunks(CLOSE_CONCURRENCY) {
            for renamed in join_all_boxed(group.iter().map(|(from, to)| self.env.disk.rename(from, to))).await
            {
                renamed?;
            }
        }
        self.files.require_full_sync();
        Ok(())
    }

    /// Writes a partition's metadata to temporary files. Returns each file with its temporary and final names.
    async fn write_temporary_metadata_files(
        &self,
        slot: u32,
    ) -> DiskResult<SmallVec<[(D::File, FileName, FileName); METADATA_FILES]>> {
        let mut written = SmallVec::new();
        let (dir, contents) = {
            let mut table = self.table.borrow_mut();
            let Some(partition) = table.partition(slot) else { return Ok(written) };
            let end = partition.written().end();
            let producers = partition.producers().snapshot_below(end);
            let contents = [
                (!producers.is_empty())
                    .then(|| (SegmentFile::Snapshot.name(end), "tmp-snapshot", producers.encode_snapshot())),
                Some((
                    names::LEADER_EPOCH_CHECKPOINT.to_owned(),
                    "tmp-leader-epoch-checkpoint",
                    partition.epochs().encode().into_bytes(),
                )),
                Some((
                    names::PARTITION_METADATA.to_owned(),
                    "tmp-partition.metadata",
                    names::encode_partition_metadata(partition.key().topic).into_bytes(),
                )),
            ];
            (FileName::partition_dir(partition.key()), contents)
        };
        let disk = &self.env.disk;
        for (name, temporary, bytes) in contents.into_iter().flatten() {
            let from = dir.join(temporary);
            let file = disk.open(&from, Open::OrCreate).await?;
            self.buffer.write_padded(&file, 0, &bytes).await?;
            disk.truncate(&file, bytes.len() as u64).await?;
            written.push((file, from, dir.join(name)));
        }
        Ok(written)
    }
}
