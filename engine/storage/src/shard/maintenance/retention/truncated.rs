//! Deletes the segments that a truncation failed to delete, and those whose first records were lost in a crash. The
//! latter may be reused files that still hold deleted records.
//!
//! Appends may have reused their names since. Each retry therefore compares the directory with the current log, under
//! the write lock, which keeps new segments from being created.

use base::io::{Disk, DiskResult, FileName};
use base::{Offset, PartitionKey};

use super::state::Retention;
use crate::log::names::SegmentFile;

impl<D: Disk> Retention<D> {
    /// Schedules the deletion of the log file at `base` if the log has no records for it.
    pub(super) fn note_if_beyond_log(&self, key: PartitionKey, base: Offset) {
        let mut table = self.table.borrow_mut();
        let Some(partition) = table.slot(key).and_then(|slot| table.partition(slot)) else { return };

        let active = partition.written().active().base;
        if base > active || (base == active && partition.has_unwritten_active_segment()) {
            partition.schedule_mut().set_truncated_files(true);
        }
    }

    /// Retries a truncation's failed deletions, if any. The caller must hold the lock on the closed segments.
    pub(super) async fn remove_truncated_segments(&self, slot: u32, key: PartitionKey) -> DiskResult<()> {
        if !self.table.borrow().by_key(key).is_some_and(|p| p.schedule().has_truncated_files()) {
            return Ok(());
        }

        let Some(guard) = self.buffer.lock_partition_writes(slot).await else { return Ok(()) };
        let removed = self.remove_unlisted_segments(slot, key).await;
        guard.unlock();
        removed
    }

    async fn remove_unlisted_segments(&self, slot: u32, key: PartitionKey) -> DiskResult<()> {
        let dir = FileName::partition_dir(key);
        let mut unlisted = self.env.disk.list(&dir).await?;
        {
            let table = self.table.borrow();
            let Some(partition) = table.by_key(key) else { return Ok(()) };
            // In these states, recovery may need files that the log in memory does not list.
            let health = partition.health();
            if health.is_quarantined() || health.has_lost_writes() || self.health.is_stopping() {
                return Ok(());
            }

            let log = partition.written();
            unlisted.retain(|entry| match SegmentFile::parse(entry.name.base()) {
                // A producer snapshot within the log needs no segment of the same name.
                Some((base, SegmentFile::Snapshot)) => base > log.end(),
                Some((base, SegmentFile::Log)) if base == log.active().base => {
                    partition.has_unwritten_active_segment()
                }
                Some((base, _)) => log.find(base).is_none_or(|segment| segment.base != base),
                None => false,
            });
        }

        // A failed attempt to open the active segment leaves its handle cached. The retry would write to a deleted file.
        if !unlisted.is_empty() {
            self.segment_reader.invalidate_read_caches(key);
        }

        for entry in &unlisted {
            self.recycler.remover.delete_before_reuse(&entry.name, entry.len).await?;
            self.recycler.forget_timeout(&entry.name);
        }
        if !unlisted.is_empty() {
            self.env.disk.sync_dir(&dir).await?;
        }

        if let Some(partition) = self.table.borrow_mut().partition(slot) {
            partition.schedule_mut().set_truncated_files(false);
        }
        Ok(())
    }
}
