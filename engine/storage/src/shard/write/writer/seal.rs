//! Completes the files of an active segment: writes the bytes that are only in memory, and truncates each file to its
//! exact length. The partial last block in memory remains authoritative until the segment is rolled.

use base::io::{Disk, DiskError, DiskOp, DiskResult, FileName};
use futures_util::FutureExt;
use smallvec::SmallVec;

use super::state::SegmentWriter;
use crate::log::names::SegmentFile;
use crate::partition::next_write::IndexPart;
use crate::partition::segment_file::{FileKey, SegmentHandle};

/// How a file that is written from its start gets its bytes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WriteMethod {
    Direct,
    /// With [`Disk::write_small`], which only a shard that is closing may use.
    Small,
}

/// What was written to complete a segment's files.
pub(super) struct FinalBytes {
    pub(super) log: FileKey,
    /// The ends of the log file and of the indexes.
    parts: SmallVec<[IndexPart; 4]>,
    /// The partition's count of failed flushes before the writes.
    flush_failures: u64,
}

impl<D: Disk> SegmentWriter<D> {
    /// Completes the active segment's files. They are marked unflushed, so a checkpoint flushes them before it records
    /// the segment as sealed. The caller must hold the partition's write lock.
    pub(in crate::shard) async fn seal_active_files(&self, slot: u32) -> DiskResult<()> {
        self.seal_with(slot, WriteMethod::Direct).await
    }

    pub(super) async fn seal_with(&self, slot: u32, method: WriteMethod) -> DiskResult<()> {
        if self.write_final_bytes(slot, method).await?.is_some()
            && let Some(partition) = self.table.borrow_mut().partition(slot)
        {
            partition.on_segment_sealed();
        }
        Ok(())
    }

    /// Completes the active segment's files without flushing them. Returns `None` if the segment is empty or the
    /// partition was removed.
    pub(super) async fn write_final_bytes(
        &self,
        slot: u32,
        method: WriteMethod,
    ) -> DiskResult<Option<FinalBytes>> {
        if self.table.borrow_mut().partition(slot).is_none_or(|p| p.segment().size() == 0) {
            return Ok(None);
        }
        self.rewrite_after_failed_flush(slot).boxed_local().await?;

        let (written, size) = {
            let mut table = self.table.borrow_mut();
            let Some(partition) = table.partition(slot) else { return Ok(None) };
            partition.finish_indexes();

            let (log, segment) = (partition.file_key(SegmentFile::Log), partition.segment());
            let end = (log, segment.aligned, segment.open.clone());
            let parts = std::iter::once(end).chain(partition.index_remainders()).collect();
            (FinalBytes { log, parts, flush_failures: partition.health().flush_failures() }, segment.size())
        };

        for (key, at, bytes) in &written.parts {
            self.write_end(slot, method, *key, *at, bytes).await?;

            let mut table = self.table.borrow_mut();
            let Some(partition) = table.partition(slot) else { return Ok(None) };
            partition.on_segment_trimmed(size);
        }
        self.files.mark_dir_unsynced(written.log.partition);
        Ok(Some(written))
    }

    /// Writes the last `bytes` of a file, which start at position `at`.
    async fn write_end(
        &self,
        slot: u32,
        method: WriteMethod,
        key: FileKey,
        at: u64,
        bytes: &[u8],
    ) -> DiskResult<()> {
        if method == WriteMethod::Small && at == 0 {
            if key.kind == SegmentFile::Log {
                self.env.disk.add_dir(&FileName::partition_dir(key.partition)).await?;
            }
            return self.files.write_small(&key.name(), bytes).await;
        }

        let file: SegmentHandle<D> = match key.kind {
            // After recovery the file is not open yet, and its last block exists only in memory.
            SegmentFile::Log => match self.open_active(slot).boxed_local().await? {
                Some(file) => file,
                None => return Ok(()),
            },
            _ => self.files.file_to_write(key).await?,
        };
        self.buffer.write_padded(&file, at, bytes).await?;
        self.env.disk.truncate(&file, at + bytes.len() as u64).await?;
        self.files.mark_unflushed(key, &file);
        Ok(())
    }

    /// Records that a flush after [`Self::write_final_bytes`] has succeeded.
    ///
    /// # Errors
    /// Another flush of the log file has failed since the writes, so they may be lost.
    pub(super) fn on_final_bytes_flushed(&self, slot: u32, written: &FinalBytes) -> DiskResult<()> {
        if let Some(partition) = self.table.borrow_mut().partition(slot) {
            let health = partition.health();
            if health.flush_failures() != written.flush_failures || health.needs_rewrite() {
                return Err(DiskError::found(DiskOp::Flush, written.log.name()));
            }
            partition.on_segment_flushed();
            partition.on_segment_sealed();
        }

        written.parts.iter().for_each(|(key, at, bytes)| self.cache_file_bytes(*key, *at, bytes));
        Ok(())
    }
}
