//! Keeps backfill from filling the disk with copies that release no journal file.
//!
//! A journal file is released only when all its partitions are copied. Until then, each copy takes additional space,
//! and the backlog may be much larger than the free space. If such copies used up the space for one journal file, no
//! file could be released again.

use base::LogRateLimiter;
use base::io::{Disk, DiskError, DiskFault, DiskOp, DiskResult};

use super::schedule::URGENT_CONCURRENCY;
use super::state::Backfiller;
use super::step::STEP_BYTES;
use crate::partition::hosted::Partition;
use crate::partition::segment_file::FileKey;

impl<D: Disk> Backfiller<D> {
    /// Backfills and releases the oldest journal file if space is tight and the backlog of the partition in `slot`
    /// does not fit, or if its next step would leave too little space above the floor to release a file. Returns false
    /// if the caller should copy that partition alone.
    ///
    /// # Errors
    /// Fails with the name of `log` if no file can be released now, and copying the partition alone would use up the
    /// space that is needed to release one later.
    pub(super) async fn release_file_for(&self, slot: u32, log: FileKey) -> DiskResult<bool> {
        let bytes = || self.table.borrow_mut().partition(slot).map_or(0, |p| p.deferred().bytes());
        let journal_bytes = self.env.settings().journal_bytes;
        let may_copy_alone = !self.backlog.is_space_tight() || self.can_duplicate(bytes());
        let step_bytes = bytes().min(STEP_BYTES);
        if may_copy_alone && !self.space.would_cross_floor(step_bytes + journal_bytes).await? {
            return Ok(false);
        }
        if let Some((file, _)) = self.oldest_file().filter(|(file, _)| !self.is_pinned(*file))
            && Box::pin(self.release_in_turn(file, URGENT_CONCURRENCY, &self.checkpointer)).await == Ok(true)
        {
            return Ok(true);
        }
        if self.space.fits_in_turn(bytes().min(STEP_BYTES + journal_bytes)).await? {
            return Ok(false);
        }
        Err(DiskError { op: DiskOp::Write, file: log.name(), fault: DiskFault::NoSpace, errno: 0 })
    }

    /// Whether backfill must wait for a partition that it cannot copy now, such as one whose backfill has failed. That
    /// is the case if the partition retains the file with incarnation `file`, and the disk has no space for a second
    /// copy of all the files that it retains.
    pub(super) fn is_pinned(&self, file: u64) -> bool {
        self.table.borrow().iter().any(|partition| self.pins(partition, file))
    }

    fn pins(&self, partition: &Partition<D>, file: u64) -> bool {
        let ranges = partition.deferred().as_slice();
        let (Some(oldest), Some(newest)) = (ranges.first(), ranges.last()) else { return false };
        (oldest.first.incarnation..=newest.last.incarnation).contains(&file)
            && !partition.can_backfill(self.clock.now().mono)
            && !self.can_duplicate(self.backlog.file_bytes(file..=newest.last.incarnation))
    }

    /// Logs the partition for which backfill is waiting, and returns whether there is one. A quiesced partition does
    /// not count, because it resumes by itself.
    pub(super) fn report_if_blocked(&self, limiter: &LogRateLimiter) -> bool {
        let Some((file, _)) = self.oldest_file() else { return false };
        let table = self.table.borrow();
        let Some(partition) = table.iter().find(|p| !p.is_quiesced() && self.pins(p, file)) else {
            return false;
        };
        if limiter.admit(self.clock.now().mono).is_some() {
            let cause = if partition.health().is_incomplete() {
                "files of this replica are missing: start a broker that has an intact replica, or stop this broker \
                 and restore the files or run `ringlog log salvage DIR`"
            } else {
                "the backfill of this partition failed: fix the disk error that was logged for it"
            };
            tracing::warn!(
                core = self.env.core.0,
                topic = %self.env.topic_name(partition.key()),
                partition = %partition.key(),
                "backfill is blocked for all partitions of this core, because the journal files that one partition \
                 retains do not fit on the disk a second time; {cause}; adding disk space also resumes the backfill"
            );
        }
        true
    }

    /// Whether `bytes` can be copied without releasing a file, and leave the space to release one afterwards.
    fn can_duplicate(&self, bytes: u64) -> bool {
        self.space.keeps_level_after(bytes + self.env.settings().journal_bytes)
    }
}
