//! An in-flight extent: blocks that are written directly to a segment as part of a commit.

use std::cell::{Cell, OnceCell};

use smallvec::SmallVec;

use crate::io::{BLOCK, Disk};
use crate::journal::FrameEntry;
use crate::partition::segment_file::SegmentHandle;
use crate::partition::tail::TailBatchLayout;

/// The buffers and destination of one in-flight extent.
pub(crate) struct ExtentWrite<D: Disk> {
    pub(super) slot: u32,
    /// The segment file, once opened. Stays unset if the partition has been deleted.
    pub(super) file: OnceCell<SegmentHandle<D>>,
    pub(super) at: u64,
    /// The extent overwrites already flushed blocks in place, so the frame's flush also makes it durable.
    pub(super) in_place: bool,
    pub(crate) chunks: SmallVec<[D::Chunk; 4]>,
    /// The segment write or flush failed. The batches are journaled in full and written to the segment later.
    pub(crate) failed: Cell<bool>,
}

impl<D: Disk> ExtentWrite<D> {
    /// The segment file, if this extent overwrote its blocks in place.
    pub(super) fn overwritten(&self) -> Option<D::File> {
        let file = self.file.get().filter(|_| self.in_place && !self.failed.get())?;
        Some(D::File::clone(file))
    }

    /// The byte offset within this extent of the first whole block of `entry`'s batch.
    pub(super) fn start_of(&self, entry: &FrameEntry) -> usize {
        (entry.position.next_multiple_of(BLOCK as u64) - self.at) as usize
    }

    /// How much of `entry`'s batch is already in its segment once the frame is durable.
    pub(super) fn placement(&self, entry: &FrameEntry) -> TailBatchLayout {
        match self.start_of(entry) {
            _ if self.failed.get() => TailBatchLayout::Whole,
            0 => TailBatchLayout::Extent,
            _ => TailBatchLayout::JoinedExtent,
        }
    }
}
