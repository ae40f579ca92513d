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

use super::deleted_files::ReuseCandidate;
use crate::base::{Instant, PartitionKey, Site, buggify};
use crate::io::{Disk, DiskFault, DiskResult, FileName};
use crate::log::names::{DELETED_SUFFIX, SegmentFile};
use crate::partition::segment_file::FileKey;
use crate::shard::state::Shard;

/// A core keeps up to this many segment files for reuse, or one per partition if that is more.
const FREE_SEGMENTS: usize = 4;

/// The files that all cores keep for reuse may total at most the free disk space divided by this.
const FREE_SPACE_DIVISOR: u64 = 8;

/// The longest time a `dead-` file is kept for reuse. It matches Kafka's default `file.delete.delay.ms`.
const REUSE_WINDOW_MAX: Duration = Duration::from_secs(60);

impl<D: Disk> Shard<D> {
    /// Moves an expired segment file to the free pool, or deletes it. Returns true if it was kept, in which case the
    /// caller must sync the core's directory.
    pub(super) async fn recycle_segment_file(&self, name: &FileName, bytes: u64) -> DiskResult<bool> {
        let timed_out = self.inner.state.borrow_mut().segments.timed_out_files.remove(name);
        if timed_out || !self.can_keep_for_reuse(bytes) {
            self.delete_file(name, bytes).await?;
            return Ok(false);
        }
        let free = {
            let mut state = self.inner.state.borrow_mut();
            state.segments.next_free += 1;
            FileName::core_dir(self.inner.core).join(format_args!("free-{:08}", state.segments.next_free))
        };
        self.inner.disk.rename(name, &free).await?;
        self.inner.state.borrow_mut().segments.add_free(free, bytes, 0);
        Ok(true)
    }

    /// How long a partition's deleted segment files may be kept for reuse. Zero if the partition is not hosted.
    pub(crate) fn reuse_window(&self, owner: PartitionKey) -> Duration {
        let state = self.inner.state.borrow();
        // `max.compaction.lag.ms` is a deadline for erasing records, so such a topic's files are never kept.
        let partition = state.by_key(owner).filter(|p| p.settings.max_compaction_lag_ms == u64::MAX);
        Duration::from_millis(partition.map_or(0, |p| p.settings.file_delete_delay_ms)).min(REUSE_WINDOW_MAX)
    }

    /// Like [`Shard::delete_file`], for a file of a compacted or deleted partition. A `.log` file may first be kept for
    /// reuse for up to `time`.
    pub(crate) async fn delete_or_keep_for_reuse(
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
            _ => return self.delete_file(name, bytes).await,
        };
        let disk = &self.inner.disk;
        let Some(dead) = self.rename_for_deletion(name).await? else { return Ok(()) };
        // Make the rename durable before reuse. If the old name reappeared after a crash, recovery would delete a file
        // that belongs to another segment.
        for dir in [FileName::core_dir(self.inner.core), FileName::partition_dir(owner)] {
            disk.sync_dir(&dir).await.inspect_err(|_| self.queue_for_deletion(dead.clone(), bytes))?;
        }
        let (last_frame, expires_at) = (self.last_ticket().0, self.inner.now.get().mono.after(time));
        let candidate = ReuseCandidate { name: dead, bytes, base, last_frame, expires_at };
        self.inner.state.borrow_mut().segments.deleted_files.add_reuse_candidate(candidate);
        Ok(())
    }

    fn has_reuse_demand(&self, owner: PartitionKey) -> bool {
        let state = self.inner.state.borrow();
        let beneficiary = state
            .segments
            .reuse_beneficiary
            .filter(|beneficiary| state.by_key(*beneficiary).is_some() && !state.segments.any_timed_out);
        // A partition of the same deleted topic does not count, because it is about to be deleted too.
        beneficiary
            .is_some_and(|beneficiary| state.by_key(owner).is_some() || beneficiary.topic != owner.topic)
    }

    fn can_keep_for_reuse(&self, bytes: u64) -> bool {
        let state = self.inner.state.borrow();
        let (files, kept) = state.segments.reusable();
        files < state.by_key.len().max(FREE_SEGMENTS)
            && kept + bytes <= state.health.spare_space() / FREE_SPACE_DIVISOR
            && (bytes >= self.inner.settings.reuse_bytes_min || buggify(Site::KeepSmallFiles))
            && !state.health.is_low_on_space()
    }

    /// Renames a reusable file into place for a new segment that has no file yet. Returns whether a file was reused.
    pub(super) async fn reuse_segment(&self, key: FileKey) -> DiskResult<bool> {
        if buggify(Site::FreePoolEmpty) || self.inner.state.borrow().segments.reusable().0 == 0 {
            return Ok(false);
        }
        let (disk, name) = (&self.inner.disk, key.name());
        if disk.list(&FileName::partition_dir(key.partition)).await?.iter().any(|e| e.name == name) {
            return Ok(false);
        }
        let Some((kept, bytes)) = self.take_reusable_file(key) else { return Ok(false) };
        // Never replace the target: a timed-out rename may complete after a retry has created the segment.
        let renamed = disk.rename_to_new(&kept, &name).await;
        // After a timeout, leave the file until the next startup. Truncating it could hit the renamed file.
        if renamed.as_ref().is_err_and(|error| error.fault != DiskFault::Timeout) {
            self.queue_for_deletion(kept, bytes);
        }
        renamed.map(|()| true)
    }

    fn take_reusable_file(&self, key: FileKey) -> Option<(FileName, u64)> {
        let mut state = self.inner.state.borrow_mut();
        let benefits = state.by_key(key.partition)?.benefits_from_reuse(&self.inner.settings);
        let segments = &mut state.segments;
        // Timeouts are tracked by file name and the candidates have been renamed, so any timeout rules them all out.
        if benefits
            && !segments.any_timed_out
            && let Some(candidate) = segments.deleted_files.take_reuse_candidate(key.base, self.durable().0)
        {
            return Some(candidate);
        }
        segments.take_free()
    }

    /// Queues the reuse candidates that have expired by `now` for deletion.
    pub(crate) fn expire_reuse_candidates(&self, now: Instant) {
        let next = || {
            let mut state = self.inner.state.borrow_mut();
            state
                .segments
                .deleted_files
                .reuse_candidates
                .pop_front_if(|candidate| candidate.expires_at <= now)
        };
        while let Some(ReuseCandidate { name, bytes, .. }) = next() {
            self.queue_for_deletion(name, bytes);
        }
    }

    /// Queues all files kept for reuse for deletion, to free disk space.
    pub(crate) fn drop_free_segments(&self) {
        self.expire_reuse_candidates(Instant(u64::MAX));
        loop {
            let Some((name, bytes)) = self.inner.state.borrow_mut().segments.take_free() else { return };
            self.queue_for_deletion(name, bytes);
        }
    }
}
