//! Grows a segment file ahead of its writes.

use base::io::{Disk, DiskResult};
use base::{Site, buggify};

use super::state::SegmentWriter;

impl<D: Disk> SegmentWriter<D> {
    /// Grows a segment file ahead of a write of `appended` bytes, by as much as the free space allows. Running out of
    /// space is not an error here, because the data itself may still fit.
    pub(super) async fn preallocate_segment(
        &self,
        slot: u32,
        file: &D::File,
        appended: usize,
    ) -> DiskResult<()> {
        // Recovery does not know how much space is free.
        if self.env.is_recovering() {
            return Ok(());
        }
        let (from, bytes) = {
            let mut table = self.table.borrow_mut();
            let Some(partition) = table.partition(slot) else { return Ok(()) };
            let unused = partition.unused_bytes();
            let growth = partition.segment_growth(appended, self.space.preallocation_bytes_max());
            let Some(bytes) = growth else { return Ok(()) };
            // Allocate only from the current end of the segment on. Deferred ranges must stay holes in the file, or
            // their bytes would take space both here and in the journal.
            let from = partition.segment().aligned;
            let additional = bytes.saturating_sub(partition.segment().reserved.max(from));
            if !self.space.has_space_for(additional) || buggify(Site::NothingAhead) {
                partition.cancel_preallocation();
                return Ok(());
            }
            self.space.record_admitted(additional);
            self.space.record_unused(unused, partition.unused_bytes());
            (from, bytes)
        };
        let allocated = self.env.disk.allocate_from(file, from, bytes).await;
        if let Err(error) = &allocated
            && !self.space.record_if_out_of_space(error)
        {
            return allocated;
        }
        if let Some(partition) = self.table.borrow_mut().partition(slot) {
            match allocated {
                Ok(()) => partition.on_preallocated(bytes),
                Err(_) => partition.cancel_preallocation(),
            }
        }
        Ok(())
    }
}
