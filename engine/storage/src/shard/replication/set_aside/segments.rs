//! Moves the segments of a replica that is about to be rebuilt, if their records are unreadable or do not fit twice.
//!
//! Such a log cannot be truncated in steps, because a truncation must read it. Its segment files are instead renamed into
//! a staging directory, and completed there from the backlog. From the first rename on, the replica is incomplete, also
//! after a crash. It is therefore rebuilt again, which resumes the move.

use base::io::{Disk, DiskResult, FileName, Open};
use base::{LeaderEpoch, Offset, PartitionKey};
use futures_util::FutureExt;

use super::replica::OPEN_BLOCK_FILE;
use super::state::{SetAside, SetAsideError};
use crate::log::names::SegmentFile;
use crate::log::set_aside::SetAsideManifest;
use crate::shard::write::buffer::write_guard::WriteGuard;

/// The name omits the first offset, because that changes when the replica becomes incomplete.
fn staging_directory(tail: &SetAsideManifest) -> FileName {
    let entry = SetAsideManifest { first: Offset::ZERO, ..tail.clone() }.directory();
    FileName::new(format!("{entry}.moving"))
}

impl<D: Disk> SetAside<D> {
    /// Whether [`SetAside::move_segments`] has begun for these records and not finished.
    pub async fn is_moving(&self, tail: &SetAsideManifest) -> DiskResult<bool> {
        Ok(!self.env.disk.list(&staging_directory(tail)).await?.is_empty())
    }

    /// Moves the segments that hold `tail` to `set-aside/`, and deletes the earlier ones. The caller has made sure that
    /// the leader of `epoch` is intact, and discards the log next. This method is not cancel-safe.
    pub async fn move_segments(
        &self,
        tail: &SetAsideManifest,
        epoch: LeaderEpoch,
    ) -> Result<(), SetAsideError> {
        // Recovery cannot replay the journal into segments that have moved.
        if !self.checkpointer.checkpoint_both().await? {
            return Err(SetAsideError::NoSpace);
        }
        let quiesced = self.quiescer.quiesce(tail.key).boxed_local().await?;
        let moved = self.move_quiesced(quiesced.write_guard(), tail, epoch).await;
        quiesced.end();
        moved
    }

    async fn move_quiesced(
        &self,
        guard: &WriteGuard<'_, D>,
        tail: &SetAsideManifest,
        epoch: LeaderEpoch,
    ) -> Result<(), SetAsideError> {
        let first_base = {
            let mut table = self.table.borrow_mut();
            table.note_unhealthy();
            let partition = table
                .partition(guard.slot())
                .filter(|p| p.leader_epoch() <= epoch && p.log_end() == tail.end)
                .ok_or(SetAsideError::Changed)?;
            partition.health_mut().on_files_missing();
            partition.written().find(tail.first).map_or(Offset::ZERO, |segment| segment.base)
        };
        let (disk, source, staging) =
            (&self.env.disk, FileName::partition_dir(tail.key), staging_directory(tail));
        disk.make_dir(&staging).await?;
        let (moved, files) = (disk.list(&staging).await?, disk.list(&source).await?);
        for file in &files {
            let Some((base, SegmentFile::Log)) = SegmentFile::parse(file.name.base()) else { continue };
            let target = staging.join(file.name.base());
            // A file that was created after an interrupted move must not replace the one with the records.
            if base < first_base || moved.iter().any(|earlier| earlier.name == target) {
                self.recycler.remover.delete_file(&file.name, file.len).await?;
            } else {
                disk.rename(&file.name, &target).await?;
            }
        }
        self.files.forget_all(tail.key);
        disk.sync_dir(&staging).await?;
        if !files.is_empty() {
            disk.sync_dir(&source).await?;
        }
        self.save_open_block(tail.key, &staging).await?;
        self.backfiller.divert_backlog(guard, first_base, &staging).await?;
        disk.sync_dir(&staging).await?;
        Ok(self.move_directory(&staging, tail).await?)
    }

    /// Completes the moved active segment with its last, partial block, which only the checkpoint holds.
    async fn save_open_block(&self, key: PartitionKey, staging: &FileName) -> Result<(), SetAsideError> {
        let (base, position, block, is_quarantined) = {
            let table = self.table.borrow();
            let partition = table.by_key(key).ok_or(SetAsideError::Changed)?;
            let segment = partition.segment();
            if segment.sealed || segment.size() == 0 {
                return Ok(());
            }
            (segment.index.base(), segment.aligned, segment.open.clone(), partition.health().is_quarantined())
        };
        let disk = &self.env.disk;
        if is_quarantined {
            // The file may have records beyond the recovered log end.
            return Ok(disk.replace(&staging.join(OPEN_BLOCK_FILE), block).await?);
        }
        let file = disk.open(&staging.join(SegmentFile::Log.name(base)), Open::OrCreate).await?;
        self.buffer.write_padded(&file, position, &block).await?;
        disk.truncate(&file, position + block.len() as u64).await?;
        Ok(disk.flush(&file).await?)
    }
}
