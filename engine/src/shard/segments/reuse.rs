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

use super::deleted_files::Offer;
use crate::base::{Instant, PartitionKey, Site, buggify};
use crate::io::{Disk, DiskFault, DiskResult, FileName};
use crate::log::names::{DELETED_SUFFIX, SegmentFile};
use crate::partition::segment_file::FileKey;
use crate::shard::state::Shard;

/// A core keeps up to this many segment files for reuse, or one per partition if that is more.
const FREE_SEGMENTS: usize = 4;

/// The files that all cores keep for reuse may total at most the free disk space divided by this.
const FREE_SEGMENTS_PART: u64 = 8;

/// The longest time a `dead-` file is kept for reuse. It matches Kafka's default `file.delete.delay.ms`.
const OFFERED_FOR_MAX: Duration = Duration::from_secs(60);

impl<D: Disk> Shard<D> {
    /// Moves an expired segment file to the free pool, or deletes it. Returns true if it was kept, in which case the
    /// caller must sync the core's directory.
    pub(super) async fn retire(&self, name: &FileName, bytes: u64) -> DiskResult<bool> {
        let timed_out = self.inner.state.borrow_mut().segments.unanswered.remove(name);
        if timed_out || !self.has_room_to_keep(bytes) {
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
    pub(crate) fn offer_time(&self, owner: PartitionKey) -> Duration {
        let state = self.inner.state.borrow();
        // `max.compaction.lag.ms` is a deadline for erasing records, so such a topic's files are never kept.
        let partition = state.by_key(owner).filter(|p| p.settings.max_compaction_lag_ms == u64::MAX);
        Duration::from_millis(partition.map_or(0, |p| p.settings.file_delete_delay_ms)).min(OFFERED_FOR_MAX)
    }

    /// Like [`Shard::delete_file`], for a file of a compacted or deleted partition. A `.log` file may first be kept for
    /// reuse for up to `time`.
    pub(crate) async fn offer_file(
        &self,
        owner: PartitionKey,
        name: &FileName,
        bytes: u64,
        time: Duration,
    ) -> DiskResult<()> {
        let should_keep = || !time.is_zero() && self.has_taker(owner) && self.has_room_to_keep(bytes);
        let base = match SegmentFile::parse(name.base().trim_end_matches(DELETED_SUFFIX)) {
            Some((base, SegmentFile::Log)) if should_keep() => base,
            _ => return self.delete_file(name, bytes).await,
        };
        let disk = &self.inner.disk;
        let Some(dead) = self.take_name(name).await? else { return Ok(()) };
        // Make the rename durable before reuse. If the old name reappeared after a crash, recovery would delete a file
        // that belongs to another segment.
        for dir in [FileName::core_dir(self.inner.core), FileName::partition_dir(owner)] {
            disk.sync_dir(&dir).await.inspect_err(|_| self.give_back(dead.clone(), bytes))?;
        }
        let (last_frame, expires_at) = (self.last_ticket().0, self.inner.now.get().mono.after(time));
        let candidate = Offer { name: dead, bytes, base, behind: last_frame, until: expires_at };
        self.inner.state.borrow_mut().segments.deleted_files.offer(candidate);
        Ok(())
    }

    fn has_taker(&self, owner: PartitionKey) -> bool {
        let state = self.inner.state.borrow();
        let beneficiary = state
            .segments
            .taker
            .filter(|beneficiary| state.by_key(*beneficiary).is_some() && !state.segments.any_unanswered);
        // A partition of the same deleted topic does not count, because it is about to be deleted too.
        beneficiary
            .is_some_and(|beneficiary| state.by_key(owner).is_some() || beneficiary.topic != owner.topic)
    }

    fn has_room_to_keep(&self, bytes: u64) -> bool {
        let state = self.inner.state.borrow();
        let (files, kept) = state.segments.reusable();
        files < state.by_key.len().max(FREE_SEGMENTS)
            && kept + bytes <= state.health.spare_space() / FREE_SEGMENTS_PART
            && (bytes >= self.inner.settings.reuse_bytes_min || buggify(Site::KeepSmallFiles))
            && !state.health.is_tight_of_space()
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
        let Some((kept, bytes)) = self.take_kept(key) else { return Ok(false) };
        // Never replace the target: a timed-out rename may complete after a retry has created the segment.
        let renamed = disk.rename_to_new(&kept, &name).await;
        // After a timeout, leave the file until the next startup. Truncating it could hit the renamed file.
        if renamed.as_ref().is_err_and(|error| error.fault != DiskFault::Timeout) {
            self.give_back(kept, bytes);
        }
        renamed.map(|()| true)
    }

    fn take_kept(&self, key: FileKey) -> Option<(FileName, u64)> {
        let mut state = self.inner.state.borrow_mut();
        let benefits = state.by_key(key.partition)?.gains_by_reuse(&self.inner.settings);
        let segments = &mut state.segments;
        // Timeouts are tracked by file name and the candidates have been renamed, so any timeout rules them all out.
        if benefits
            && !segments.any_unanswered
            && let Some(candidate) = segments.deleted_files.take_offer(key.base, self.durable().0)
        {
            return Some(candidate);
        }
        segments.take_free()
    }

    /// Queues the reuse candidates that have expired by `now` for deletion.
    pub(crate) fn end_offers(&self, now: Instant) {
        let next = || {
            let mut state = self.inner.state.borrow_mut();
            state.segments.deleted_files.offers.pop_front_if(|candidate| candidate.until <= now)
        };
        while let Some(Offer { name, bytes, .. }) = next() {
            self.give_back(name, bytes);
        }
    }

    /// Queues all files kept for reuse for deletion, to free disk space.
    pub(crate) fn drop_free_segments(&self) {
        self.end_offers(Instant(u64::MAX));
        loop {
            let Some((name, bytes)) = self.inner.state.borrow_mut().segments.take_free() else { return };
            self.give_back(name, bytes);
        }
    }
}
