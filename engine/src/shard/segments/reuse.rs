//! Files of segments that are gone serve new segments: blocks that were written before take appends without converting
//! extents, and large shares without a flush of their own.
//!
//! | a file that is given back by | is kept | goes to |
//! |---|---|---|
//! | retention, DeleteRecords | as `free-<number>`, through restarts | any partition |
//! | compaction, a deleted topic | as `dead-<number>` and for `file.delete.delay.ms`, a minute at most, while another partition would gain by it: whoever deletes wants the space, or the bytes gone | such a one |
//!
//! What a file held stays behind the end of its new segment until that is closed.
//!
//! A file with a write under way is never used again: the write would land in what another partition has there.

use std::time::Duration;

use super::deleted_files::Offer;
use crate::base::{Instant, PartitionKey, Site, buggify};
use crate::io::{Disk, DiskFault, DiskResult, FileName};
use crate::log::names::{DELETED_SUFFIX, SegmentFile};
use crate::partition::segment_file::FileKey;
use crate::shard::state::Shard;

/// Segment files kept for reuse per core, where its partitions are no more than these …
const FREE_SEGMENTS: usize = 4;

/// … and the part of the free space, one in so many, that those of all cores together may take.
const FREE_SEGMENTS_PART: u64 = 8;

/// As long as Kafka keeps a deleted file by default (`file.delete.delay.ms`).
const OFFERED_FOR_MAX: Duration = Duration::from_secs(60);

impl<D: Disk> Shard<D> {
    /// Takes a segment's file out of its partition: into the free pool, or away. Whether it is kept, under a
    /// name that is yet to be made durable.
    pub(super) async fn retire(&self, name: &FileName, bytes: u64) -> DiskResult<bool> {
        let is_unanswered = self.inner.state.borrow_mut().segments.unanswered.remove(name);
        if is_unanswered || !self.has_room_to_keep(bytes) {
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

    /// How long the segments that a partition gives back may wait for another. Zero for one that is not hosted.
    pub(crate) fn offer_time(&self, of: PartitionKey) -> Duration {
        let state = self.inner.state.borrow();
        // Who sets that has promised somebody when a record is gone.
        let partition = state.by_key(of).filter(|p| p.settings.max_compaction_lag_ms == u64::MAX);
        Duration::from_millis(partition.map_or(0, |p| p.settings.file_delete_delay_ms)).min(OFFERED_FOR_MAX)
    }

    /// As [`Shard::delete_file`] for a file of a partition that was compacted or deleted. A segment is offered to others first, for `time`.
    pub(crate) async fn offer_file(
        &self,
        of: PartitionKey,
        name: &FileName,
        bytes: u64,
        time: Duration,
    ) -> DiskResult<()> {
        let is_offered = || !time.is_zero() && self.has_taker(of) && self.has_room_to_keep(bytes);
        let base = match SegmentFile::parse(name.base().trim_end_matches(DELETED_SUFFIX)) {
            Some((base, SegmentFile::Log)) if is_offered() => base,
            _ => return self.delete_file(name, bytes).await,
        };
        let disk = &self.inner.disk;
        let Some(dead) = self.take_name(name).await? else { return Ok(()) };
        // A start deletes what it finds under the old name: that must not come back once the file is another one's.
        for dir in [FileName::core_dir(self.inner.core), FileName::partition_dir(of)] {
            disk.sync_dir(&dir).await.inspect_err(|_| self.give_back(dead.clone(), bytes))?;
        }
        let (behind, until) = (self.last_ticket().0, self.inner.now.get().mono.after(time));
        let offer = Offer { name: dead, bytes, base, behind, until };
        self.inner.state.borrow_mut().segments.deleted_files.offer(offer);
        Ok(())
    }

    fn has_taker(&self, of: PartitionKey) -> bool {
        let state = self.inner.state.borrow();
        let taker = state
            .segments
            .taker
            .filter(|taker| state.by_key(*taker).is_some() && !state.segments.any_unanswered);
        // The other partitions of a deleted topic go too.
        taker.is_some_and(|taker| state.by_key(of).is_some() || taker.topic != of.topic)
    }

    fn has_room_to_keep(&self, bytes: u64) -> bool {
        let state = self.inner.state.borrow();
        let (files, kept) = state.segments.reusable();
        files < state.by_key.len().max(FREE_SEGMENTS)
            && kept + bytes <= state.health.spare_space() / FREE_SEGMENTS_PART
            && (bytes >= self.inner.settings.reuse_bytes_min || buggify(Site::KeepSmallFiles))
            && !state.health.is_tight_of_space()
    }

    /// Gives a new segment a file that was kept, if there is one and it has none yet. Whether it did.
    pub(super) async fn reuse_segment(&self, key: FileKey) -> DiskResult<bool> {
        if buggify(Site::FreePoolEmpty) || self.inner.state.borrow().segments.reusable().0 == 0 {
            return Ok(false);
        }
        let (disk, name) = (&self.inner.disk, key.name());
        if disk.list(&FileName::partition_dir(key.partition)).await?.iter().any(|e| e.name == name) {
            return Ok(false);
        }
        let Some((kept, bytes)) = self.take_kept(key) else { return Ok(false) };
        // One without an answer may still be carried out, when the next try has made the segment.
        let renamed = disk.rename_to_new(&kept, &name).await;
        // So that file is left for the next start: it might be cut under its new name.
        if renamed.as_ref().is_err_and(|error| error.fault != DiskFault::Timeout) {
            self.give_back(kept, bytes);
        }
        renamed.map(|()| true)
    }

    fn take_kept(&self, key: FileKey) -> Option<(FileName, u64)> {
        let mut state = self.inner.state.borrow_mut();
        let gains = state.by_key(key.partition)?.gains_by_reuse(&self.inner.settings);
        let segments = &mut state.segments;
        // Their names have changed since any write to them, so nobody knows which has one without an answer.
        if gains
            && !segments.any_unanswered
            && let Some(offer) = segments.deleted_files.take_offer(key.base, self.durable().0)
        {
            return Some(offer);
        }
        segments.take_free()
    }

    /// Deletes the files that were offered until `now`.
    pub(crate) fn end_offers(&self, now: Instant) {
        let next = || {
            let mut state = self.inner.state.borrow_mut();
            state.segments.deleted_files.offers.pop_front_if(|offer| offer.until <= now)
        };
        while let Some(Offer { name, bytes, .. }) = next() {
            self.give_back(name, bytes);
        }
    }

    /// Segments kept for reuse are worth less than space.
    pub(crate) fn drop_free_segments(&self) {
        self.end_offers(Instant(u64::MAX));
        loop {
            let Some((name, bytes)) = self.inner.state.borrow_mut().segments.take_free() else { return };
            self.give_back(name, bytes);
        }
    }
}
