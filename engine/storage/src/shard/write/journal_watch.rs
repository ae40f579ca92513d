//! Saves the records of journal files that are deleted while the shard runs.
//!
//! A deleted file that is still open accepts writes and flushes, but recovery would not find that data. The file's
//! records are still in memory, in their segments or readable through the open handle, so new checkpoints can make
//! the file unnecessary.

use std::time::Duration;

use base::io::{Disk, DiskFault, DiskResult, Runtime};
use futures_util::FutureExt;

use super::backlog::read::Unreadable;
use crate::journal::{JournalFile, Lane};
use crate::shard::components::Shard;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The number of retained journal files that one check examines. The backlog can retain thousands of files, so
/// successive checks rotate through them.
const BACKLOG_FILES_PER_CHECK: usize = 16;

/// The delay before a missing journal file is checked again. It gives the broker time to notice if the whole data
/// directory is gone, in which case nothing may be written there.
const CONFIRM_DELAY: Duration = Duration::from_millis(500);

impl<D: Disk> Shard<D> {
    /// Checks the journal files until the shard stops.
    pub(in crate::shard) async fn watch_journal_files<R: Runtime<Disk = D>>(self, runtime: R) {
        let (journal, mut unsaved) = (&self.inner.journal, Vec::new());
        for turn in 0_usize.. {
            runtime.sleep_until_tick(CHECK_INTERVAL).await;
            let (mut sample, backlog) = (journal.files.ring_files(), journal.files.backlog_files());
            let mut groups = backlog.chunks(BACKLOG_FILES_PER_CHECK);
            sample.extend(groups.nth(turn % groups.len().max(1)).unwrap_or_default());
            let mut lost = journal.files.lost_files(sample).await;
            if !lost.is_empty() {
                runtime.sleep(CONFIRM_DELAY).await;
                lost = journal
                    .files
                    .lost_files([journal.files.ring_files(), journal.files.backlog_files()].concat())
                    .await;
            }
            if self.inner.health.is_stopping() {
                return;
            }
            unsaved.extend(lost.into_iter().filter(|file| journal.files.abandon(*file)));
            if !unsaved.is_empty() {
                match Box::pin(self.save_records(&unsaved)).await {
                    Ok(true) => unsaved.clear(),
                    Ok(false) => {}
                    Err(error) => {
                        tracing::error!(%error, "failed to save the records of a lost journal file; will retry")
                    }
                }
            }
        }
    }

    /// Saves the records of the `lost` journal files to segments, and takes checkpoints until neither checkpoint
    /// depends on those files. Returns false if the caller must retry.
    async fn save_records(&self, lost: &[JournalFile]) -> DiskResult<bool> {
        let inner = &self.inner;
        for lane in Lane::ALL {
            if !inner.journal.until_acknowledged(lane, inner.journal.progress[lane].sequence() - 1).await {
                return Ok(false);
            }
        }
        // After this checkpoint, no further batch in the lost files can be deferred.
        if !self.checkpoint_unless_stopping().await? {
            return Ok(false);
        }
        let has_readable_backlog = |file: &JournalFile| {
            file.lane() == Lane::Durable
                && inner.journal.files.retained_bytes(file.number).is_some()
                && inner.journal.files.open_handle(file.number).is_some()
        };
        if lost.iter().any(has_readable_backlog) {
            let slots = inner.table.borrow().slots().len() as u32;
            for slot in 0..slots {
                match inner.backfiller.backfill_partition(slot, Unreadable::Fail).await {
                    // The partition also needs a lost journal file that is not open. Ignore the error here, because
                    // the background backfill reports it and retries.
                    Err(error) if error.fault == DiskFault::NotFound => {}
                    backfilled => backfilled?,
                }
            }
        }
        Ok(self.checkpoint_unless_stopping().await? && self.checkpoint_unless_stopping().await?)
    }

    async fn checkpoint_unless_stopping(&self) -> DiskResult<bool> {
        Ok(!self.inner.health.is_stopping()
            && self.inner.checkpointer.take_checkpoint().boxed_local().await?)
    }
}
