//! Reuses the files of deleted segments for new segments. Overwriting existing blocks avoids converting unwritten file
//! system extents, and lets large batches go directly to the segment without a separate flush.
//!
//! A kept file is renamed to `dead-<number>`, so a start deletes it.
//!
//! - Any partition may reuse a file freed by retention or DeleteRecords, until the erasure deadline of its records.
//! - A file freed by compaction or topic deletion is kept only for partitions that benefit from reuse. It expires after
//!   `file.delete.delay.ms` or one minute, whichever is shorter, because the user expects the space to be freed.
//!
//! The old contents remain after the end of the new segment. If they are not overwritten by their erasure deadline, the
//! trimmer rolls the segment. To keep that rare, a partition that fills its segments too slowly reuses no file.
//!
//! A file with a write in flight is never reused, because the write could corrupt another partition's data.

use std::time::Duration;

use base::io::{Disk, DiskFault, DiskResult, FileName};
use base::{Instant, PartitionKey, Site, buggify};

use super::candidates::{CandidateOrigin, ReuseCandidate};
use super::state::FileRecycler;
use crate::journal::Lane;
use crate::log::names::{DELETED_SUFFIX, SegmentFile};
use crate::partition::segment_file::FileKey;
use crate::partition::segment_writer::SegmentResidue;

/// A core keeps up to this many segment files for reuse, or one per partition if that is more.
const KEPT_FILES_MIN: usize = 4;

/// The files that all cores keep for reuse may take at most 1/N of the free disk space.
const FREE_SPACE_DIVISOR: u64 = 8;

/// The longest time that a file freed by compaction or topic deletion is kept for reuse. It matches Kafka's default
/// `file.delete.delay.ms`.
const REUSE_WINDOW_MAX: Duration = Duration::from_secs(60);

impl<D: Disk> FileRecycler<D> {
    /// Keeps an expired segment's file for reuse, or deletes it. Returns true if the file was kept, in which case the
    /// caller must sync the core's directory.
    pub(in crate::shard) async fn recycle_segment_file(
        &self,
        owner: PartitionKey,
        name: &FileName,
        bytes: u64,
        is_complete: bool,
    ) -> DiskResult<bool> {
        let timed_out = self.state.borrow_mut().timed_out_files.remove(name);
        if timed_out || !is_complete || !self.allows_reuse(owner) || !self.can_keep_for_reuse(bytes) {
            self.remover.delete_file(name, bytes).await?;
            return Ok(false);
        }

        let Some(dead) = self.remover.rename_for_deletion(name).await? else { return Ok(false) };
        self.add_candidate(dead, bytes, CandidateOrigin::Retention, self.env.settings().erasure_delay);
        Ok(true)
    }

    fn add_candidate(&self, name: FileName, bytes: u64, origin: CandidateOrigin, kept_for: Duration) {
        let erasure_deadline = self.next_erasure_deadline();
        let expires_at = self.clock.now().mono.after(kept_for).min(erasure_deadline);
        self.state.borrow_mut().candidates.add(ReuseCandidate {
            name,
            bytes,
            origin,
            expires_at,
            erasure_deadline,
        });
    }

    /// `max.compaction.lag.ms` is a deadline for erasing records, so such a topic's files are never kept.
    fn allows_reuse(&self, owner: PartitionKey) -> bool {
        self.table.borrow().by_key(owner).is_some_and(|p| p.settings().max_compaction_lag_ms == u64::MAX)
    }

    /// How long a partition's deleted segment files may be kept for reuse. Zero if the partition is not hosted.
    pub(in crate::shard) fn reuse_window(&self, owner: PartitionKey) -> Duration {
        let table = self.table.borrow();
        // The files of a partition with deferred segment writes may have holes, so they are not kept for reuse.
        let partition = table.by_key(owner).filter(|p| self.allows_reuse(owner) && p.deferred().is_empty());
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

        let last_frame = self.journal.last_ticket().sequence(Lane::Durable);
        self.add_candidate(dead, bytes, CandidateOrigin::Removal { base, last_frame }, time);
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
        let (files, kept) = state.candidates.totals();
        files < table.count().max(KEPT_FILES_MIN)
            && kept + bytes <= self.space.spare_space() / FREE_SPACE_DIVISOR
            && (bytes >= self.env.settings().reuse_bytes_min || buggify(Site::KeepSmallFiles))
            && !self.space.is_low_on_space()
    }

    /// Renames a reusable file into place for a new segment that has no file yet. Returns the file's old contents, if a
    /// file was reused.
    pub(in crate::shard) async fn reuse_segment(&self, key: FileKey) -> DiskResult<Option<SegmentResidue>> {
        if buggify(Site::FreePoolEmpty)
            || self.state.borrow().candidates.totals().0 == 0
            || !self.space.has_room_for_reused_file()
        {
            return Ok(None);
        }

        let (disk, name) = (&self.env.disk, key.name());
        if disk.lengths(vec![name.clone()]).await? != [None] {
            return Ok(None);
        }
        let Some(file) = self.take_reusable_file(key) else { return Ok(None) };

        // Never replace the target: a timed-out rename may complete after a retry has created the segment.
        if let Err(error) = disk.rename_to_new(&file.name, &name).await {
            // After a timeout, only remove the old name. The rename may still complete, and truncating the file could
            // then destroy the new segment.
            self.remover
                .queue_file(file.name, if error.fault == DiskFault::Timeout { 0 } else { file.bytes });
            return Err(error);
        }
        Ok(Some(SegmentResidue::new(file.bytes, file.erasure_deadline)))
    }

    fn take_reusable_file(&self, key: FileKey) -> Option<ReuseCandidate> {
        let table = self.table.borrow();
        // Such a partition defers its segment writes, so it would leave the old contents in the middle of the file.
        let partition = table.by_key(key.partition).filter(|p| !p.settings().has_short_local_retention())?;
        let filled_at = self.clock.now().mono.after(partition.segment().previous_fill_time);

        let mut state = self.state.borrow_mut();
        // Timed-out operations are tracked by file name, but a removed partition's files are no longer tracked. After
        // any timeout, none of them is therefore known to be safe.
        let takes_removed = partition.benefits_from_reuse(self.env.settings()) && !state.any_timed_out;
        let durable = self.journal.durable().sequence(Lane::Durable);

        state.candidates.take_first(|file| match file.origin {
            _ if file.erasure_deadline < filled_at => false,
            CandidateOrigin::Retention => true,
            // A recreated topic with the same workload has the same offsets at the same positions, so after a lost
            // write the old batches could be mistaken for new ones.
            CandidateOrigin::Removal { base, last_frame } => {
                takes_removed && base != key.base && last_frame <= durable
            }
        })
    }

    /// Queues the reuse candidates that have expired by `now` for deletion.
    pub(in crate::shard) fn expire_reuse_candidates(&self, now: Instant) {
        let next = || self.state.borrow_mut().candidates.take_expired(now);
        while let Some(file) = next() {
            self.remover.queue_file(file.name, file.bytes);
        }
    }

    /// Queues all files kept for reuse for deletion, to free disk space.
    pub(in crate::shard) fn drop_reuse_candidates(&self) {
        self.expire_reuse_candidates(Instant(u64::MAX));
    }
}
