//! Keeps backfill from filling the disk with copies that release no journal file.
//!
//! A journal file is released only when all its partitions are copied. Until then, each copy takes additional space,
//! and the backlog may be much larger than the free space. If such copies used up the space for one journal file, no
//! file could be released again.

use base::io::{Disk, DiskError, DiskFault, DiskOp, DiskResult};

use super::schedule::URGENT_CONCURRENCY;
use super::state::Backfiller;
use super::step::STEP_BYTES;
use crate::partition::segment_file::FileKey;

impl<D: Disk> Backfiller<D> {
    /// Backfills and releases the oldest journal file if space is tight and the backlog of the partition in `slot`
    /// does not fit. Returns false if the caller should copy that partition alone.
    ///
    /// # Errors
    /// Fails with the name of `log` if no file can be released now, and copying the partition alone would use up the
    /// space that is needed to release one later.
    pub(super) async fn release_file_for(&self, slot: u32, log: FileKey) -> DiskResult<bool> {
        let bytes = || self.table.borrow_mut().partition(slot).map_or(0, |p| p.deferred().bytes());
        if !self.backlog.is_space_tight() || self.can_duplicate(bytes()) {
            return Ok(false);
        }
        if Box::pin(self.backfill_oldest(URGENT_CONCURRENCY, &self.checkpointer)).await == Ok(true) {
            return Ok(true);
        }
        let needed = bytes().min(STEP_BYTES + self.env.settings().journal_bytes);
        if self.space.fits_in_turn(needed).await? {
            return Ok(false);
        }
        Err(DiskError { op: DiskOp::Write, file: log.name(), fault: DiskFault::NoSpace, errno: 0 })
    }

    /// Whether backfill must wait for a partition that it cannot copy now, such as one whose backfill has failed. That
    /// is the case if the partition retains the file with incarnation `file`, and the disk has no space for a second
    /// copy of all the files that it retains.
    pub(super) fn is_pinned(&self, file: u64) -> bool {
        let table = self.table.borrow();
        let mut spans = table.iter().filter(|p| !p.deferred().is_empty()).map(|partition| {
            let ranges = partition.deferred().as_slice();
            (partition, ranges[0].first.incarnation..=ranges[ranges.len() - 1].last.incarnation)
        });
        let now = self.clock.now().mono;
        spans.any(|(partition, span)| {
            span.contains(&file)
                && !partition.can_backfill(now)
                && !self.can_duplicate(self.backlog.file_bytes(file..=*span.end()))
        })
    }

    /// Whether `bytes` can be copied without releasing a file, and leave the space to release one afterwards.
    fn can_duplicate(&self, bytes: u64) -> bool {
        self.space.keeps_level_after(bytes + self.env.settings().journal_bytes)
    }
}
