//! Copies the backlog of a replica to segment files that were moved to `set-aside/`.

use base::Offset;
use base::io::{BLOCK, Disk, DiskError, DiskFault, DiskOp, DiskResult, FileName, Open};

use super::state::Backfiller;
use super::step::STEP_BYTES;
use crate::log::names::SegmentFile;
use crate::shard::write::backlog::read::{ReadPurpose, Unreadable};
use crate::shard::write::buffer::write_guard::WriteGuard;

impl<D: Disk> Backfiller<D> {
    /// Copies the deferred ranges of a quiesced, incomplete replica to the segment files in `dir`, and drops those of the
    /// segments below `first_base`. Journal files are released on the way, so the space for one of them is enough.
    pub(in crate::shard) async fn divert_backlog(
        &self,
        guard: &WriteGuard<'_, D>,
        first_base: Offset,
        dir: &FileName,
    ) -> DiskResult<()> {
        let (disk, slot) = (&self.env.disk, guard.slot());
        let first_range = || {
            let mut table = self.table.borrow_mut();
            let partition = table.partition(slot)?;
            self.backlog.skip_expired(partition);
            Some((partition.key(), *partition.deferred().as_slice().first()?))
        };
        while let Some((key, range)) = first_range() {
            let name = dir.join(SegmentFile::Log.name(range.segment));
            if self.health.is_draining() {
                return Err(DiskError::found(DiskOp::Write, name));
            }
            let (mut end, mut next) = (range.end, range.last);
            if range.segment >= first_base {
                if self.backlog.is_space_tight() && self.release_file_before(range.first.incarnation).await? {
                    continue;
                }
                // An unreadable journal file only makes this step longer.
                let boundary = self.backlog.end_of_first_file(key, &range).await.unwrap_or(end);
                end = end.min(range.start + STEP_BYTES).min((boundary + 1).next_multiple_of(BLOCK as u64));
                if !self.space.fits_in_turn(end - range.start).await? {
                    return Err(DiskError {
                        op: DiskOp::Write,
                        file: name,
                        fault: DiskFault::NoSpace,
                        errno: 0,
                    });
                }
                self.segment_reader.free_memory_for_read(disk);
                let mut bytes = vec![0; (end - range.start) as usize];
                let purpose = ReadPurpose::Backfill(Unreadable::Zero);
                let read = self.backlog.read_deferred(key, &range, range.start, &mut bytes, purpose).await?;
                if read.missing_bytes > 0 {
                    tracing::error!(topic = %self.env.topic_name(key), partition = %key, bytes = read.missing_bytes, "unreadable records cannot be set aside; writing zeros in their place");
                }
                let file = disk.open(&name, Open::OrCreate).await?;
                self.buffer.write_padded(&file, range.start, &bytes).await?;
                disk.flush(&file).await?;
                disk.sync_dir(dir).await?;
                next = read.next;
            }
            if let Some(partition) = self.table.borrow_mut().partition(slot) {
                partition.on_backfilled(end, next);
            }
        }
        Ok(())
    }

    /// Releases the journal files that are no longer needed, and backfills the oldest one if it precedes the file with
    /// this incarnation. Returns whether it was backfilled.
    async fn release_file_before(&self, incarnation: u64) -> DiskResult<bool> {
        self.backlog.refresh();
        if self.backlog.has_obsolete_files() {
            Box::pin(self.checkpointer.checkpoint_both()).await?;
        }
        let has_older = self.oldest_file().is_some_and(|(file, _)| file < incarnation);
        Ok(has_older && Box::pin(self.backfill_oldest(1, &self.checkpointer)).await == Ok(true))
    }
}
