//! Defers segment writes: leaves batches in the journal instead of copying them to their segment.

use base::io::{BLOCK, Disk, DiskResult};

use super::state::SegmentWriter;
use crate::log::names::SegmentFile;
use crate::partition::next_write::GatheredWrite;
use crate::partition::segment_file::SegmentHandle;

impl<D: Disk> SegmentWriter<D> {
    /// Returns the segment position from which the blocks in `gathered` should stay in the journal, or `None` if all
    /// of them should be written now.
    pub(super) fn plan_deferral(&self, slot: u32, gathered: &GatheredWrite<D::Chunk>) -> Option<u64> {
        let mut table = self.table.borrow_mut();
        let partition = table.partition(slot).filter(|p| self.backlog.should_defer(p, gathered))?;
        partition.deferral_start(gathered).filter(|_| self.backlog.admits(gathered.total_bytes() as u64))
    }

    /// Leaves the blocks of `gathered` from segment position `start` on in the journal. `gathered` begins at position
    /// `at`. If that is one block before `start`, the first block is shared with batches outside the deferred range
    /// and is written now.
    ///
    /// Returns false if all blocks must be written after all. Otherwise the caller must apply the write before its
    /// next await.
    pub(super) async fn defer_blocks(
        &self,
        slot: u32,
        file: &SegmentHandle<D>,
        (at, start): (u64, u64),
        gathered: &mut GatheredWrite<D::Chunk>,
    ) -> DiskResult<bool> {
        if at < start {
            let mut shared = vec![0; BLOCK];
            gathered.copy_to(0, &mut shared);
            self.buffer.write_padded(file, at, &shared).await?;
            self.buffer.record_copy(BLOCK as u64);
        }
        let mut table = self.table.borrow_mut();
        // Check the backlog limit again, because other workers may have reached it during the write above.
        let admitted = self.backlog.admits(gathered.total_bytes() as u64);
        let Some(partition) = table.partition(slot).filter(|_| admitted) else { return Ok(false) };
        if at < start {
            self.files.mark_unflushed(partition.file_key(SegmentFile::Log), file);
        }
        self.backlog.defer(partition, gathered, start);
        gathered.keep_open_block();
        Ok(true)
    }
}
