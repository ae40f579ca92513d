//! Reuses the files of deleted segments for new segments. Overwriting existing blocks avoids converting unwritten file
//! system extents, and lets large batches go directly to the segment without a separate flush.
//!
//! - A file freed by retention or DeleteRecords is kept as `free-<number>`, also across restarts. Any partition may
//!   reuse it.
//! - A file freed by compaction or topic deletion is kept as `dead-<number>`, and only for partitions that benefit from
//!   reuse. It expires after `file.delete.delay.ms` or one minute, whichever is shorter, because the user expects the
//!   space to be freed or the data to be gone.
//!
//! The old contents remain after the end of the new segment until that segment is closed.
//!
//! A file with a write in flight is never reused, because the write could corrupt another partition's data.

use std::time::Duration;

use base::io::{Disk, DiskFault, DiskResult, FileName};
use base::{Instant, PartitionKey, Site, buggify};

use super::candidates::ReuseCandidate;
use super::state::FileRecycler;
use crate::journal::Lane;
use crate::log::names::{DELETED_SUFFIX, SegmentFile};
use crate::partition::segment_file::FileKey;

/// A core keeps up to this many segment files for reuse, or one per partition if that is more.
const FREE_SEGMENTS: usize = 4;

/// The files that all cores keep for reuse may take at most 1/N of the free disk space.
const FREE_SPACE_DIVISOR: u64 = 8;

/// The longest time that a file freed by compaction or topic deletion is kept for reuse. It matches Kafka's default
/// `file.delete.delay.ms`.
const REUSE_WINDOW_MAX: Duration = Duration::from_secs(60);

impl<D: Disk> FileRecycler<D> {
    /// Moves an expired segment's file to the pool of reusable files, or deletes it. Returns true if the file was
    /// kept, in which case the caller must sync the core's directory.
    pub(in crate::shard) async fn recycle_segment_file(
        &self,
        name: &FileName,
        bytes: u64,
        is_reusable: bool,
    ) -> DiskResult<bool> {
        let timed_out = self.state.borrow_mut().timed_out_files.remove(name);
        if timed_out || !is_reusable || !self.can_keep_for_reuse(bytes) {
            self.remover.delete_file(name, bytes).await?;
            return Ok(false);
        }
        let free = {
            let mut state = self.state.borrow_mut();
            state.next_free += 1;
            FileName::core_dir(self.env.core).join(format_args!("free-{:08}", state.next_free))
        };
        self.remover.rename_obsolete(name, &free).await?;
        self.add_free(free, bytes, 0);
        Ok(true)
    }

    /// How long a partition's deleted segment files may be kept for reuse. Zero if the partition is not hosted.
    pub(in crate::shard) fn reuse_window(&self, owner: PartitionKey) -> Duration {
        let table = self.table.borrow();
        // `max.compaction.lag.ms` is a deadline for erasing records, so such a topic's files are never kept.
        let partition = table.by_key(owner).filter(|p| p.settings().max_compaction_lag_ms == u64::MAX);
        // The files of a partition with deferred segment writes may have holes, so they are not kept for reuse
        // either.
        let partition = partition.filter(|p| p.deferred().is_empty());
        Duration::from_millis(partition.map_or(0, |p| p.settings().file_delete_delay_ms))
            .min(REUSE_WINDOW_MAX)
    }

    /// Deletes a file of a compacted or deleted partition. A `.log` file may first be
    /// kept for reuse for up to `time`.
    pub(in crate::shard) async fn delete_or_keep_for_reuse(
        &self,
        owner: PartitionKey,
        name: &FileName,
        bytes: u64,
        time: Duration,
    ) -> DiskResult<()> {
        let should_keep =
            || !time.is_zero() && self.has_reuse_demand(owner) && self.can_keep_for_reuse(bytes);
        let base = match SegmentFile::parse(name.base().trim_end_matches(DELETED_SUFFIX)) {
            Some((base, SegmentFile::Log)) if should_keep() => base,
            _ => return self.remover.delete_file(name, bytes).await,
        };
        let disk = &self.env.disk;
        let Some(dead) = self.remover.rename_for_deletion(name).await? else { return Ok(()) };
        // Make the rename durable before reuse. If the old name reappeared after a crash, recovery would delete a file
        // that belongs to another segment.
        for dir in [FileName::core_dir(self.env.core), FileName::partition_dir(owner)] {
            disk.sync_dir(&dir).await.inspect_err(|_| self.remover.queue_file(dead.clone(), bytes))?;
        }
        let (last_frame, expires_at) =
            (self.journal.last_ticket().sequence(Lane::Durable), self.clock.now().mono.after(time));
        let candidate = ReuseCandidate { name: dead, bytes, base, last_frame, expires_at };
        self.state.borrow_mut().candidates.add(candidate);
        Ok(())
    }

    /// Takes the segment files that are worth reusing out of a deleted partition's directory. `bytes` is the size of its
    /// segments.
    pub(in crate::shard) async fn keep_segments_for_reuse(
        &self,
        owner: PartitionKey,
        bytes: u64,
        time: Duration,
    ) -> DiskResult<()> {
        if time.is_zero() || bytes == 0 || !self.has_reuse_demand(owner) {
            return Ok(());
        }

        for entry in self.env.disk.list(&FileName::partition_dir(owner)).await? {
            let is_log = matches!(SegmentFile::parse(entry.name.base()), Some((_, SegmentFile::Log)));
            if is_log && self.can_keep_for_reuse(entry.len) {
                self.delete_or_keep_for_reuse(owner, &entry.name, entry.len, time).await?;
            }
        }
        Ok(())
    }

    fn has_reuse_demand(&self, owner: PartitionKey) -> bool {
        let state = self.state.borrow();
        let table = self.table.borrow();
        let beneficiary = state
            .reuse_beneficiary
            .filter(|beneficiary| table.by_key(*beneficiary).is_some() && !state.any_timed_out);
        // If `owner` is being deleted, another partition of its topic will not reuse the file, because that partition
        // is about to be deleted too.
        beneficiary
            .is_some_and(|beneficiary| table.by_key(owner).is_some() || beneficiary.topic != owner.topic)
    }

    fn can_keep_for_reuse(&self, bytes: u64) -> bool {
        let state = self.state.borrow();
        let table = self.table.borrow();
        let (files, kept) = state.reusable();
        files < table.count().max(FREE_SEGMENTS)
            && kept + bytes <= self.space.spare_space() / FREE_SPACE_DIVISOR
            && (bytes >= self.env.settings().reuse_bytes_min || buggify(Site::KeepSmallFiles))
            && !self.space.is_low_on_space()
    }

    /// Renames a reusable file into place for a new segment that has no file yet. Returns whether a file was reused.
    pub(in crate::shard) async fn reuse_segment(&self, key: FileKey) -> DiskResult<bool> {
        if buggify(Site::FreePoolEmpty)
            || self.state.borrow().reusable().0 == 0
            || !self.space.has_room_for_reused_file()
        {
            return Ok(false);
        }
        let (disk, name) = (&self.env.disk, key.name());
        if disk.lengths(vec![name.clone()]).await? != [None] {
            return Ok(false);
        }
        let Some((kept, bytes)) = self.take_reusable_file(key) else { return Ok(false) };
        // Never replace the target: a timed-out rename may complete after a retry has created the segment.
        let renamed = disk.rename_to_new(&kept, &name).await;
        if let Err(error) = &renamed {
            // After a timeout, only remove the old name. The rename may still complete, and truncating the file could
            // then destroy the new segment.
            self.remover.queue_file(kept, if error.fault == DiskFault::Timeout { 0 } else { bytes });
        }
        renamed.map(|()| true)
    }

    fn take_reusable_file(&self, key: FileKey) -> Option<(FileName, u64)> {
        let mut state = self.state.borrow_mut();
        let table = self.table.borrow();
        let benefits = table.by_key(key.partition)?.benefits_from_reuse(self.env.settings());
        // Timed-out operations are tracked by file name, but the reuse candidates have been renamed since. After any
        // timeout, no candidate is therefore known to be safe.
        if benefits
            && !state.any_timed_out
            && let Some(candidate) =
                state.candidates.take_for(key.base, self.journal.durable().sequence(Lane::Durable))
        {
            return Some(candidate);
        }
        state.take_free()
    }

    /// Queues the reuse candidates that have expired by `now` for deletion.
    pub(in crate::shard) fn expire_reuse_candidates(&self, now: Instant) {
        let next = || self.state.borrow_mut().candidates.take_expired(now);
        while let Some((name, bytes)) = next() {
            self.remover.queue_file(name, bytes);
        }
    }

    /// Queues all files kept for reuse for deletion, to free disk space.
    pub(in crate::shard) fn drop_free_segments(&self) {
        self.expire_reuse_candidates(Instant(u64::MAX));
        loop {
            let Some((name, bytes)) = self.state.borrow_mut().take_free() else { return };
            self.remover.queue_file(name, bytes);
        }
    }
}
