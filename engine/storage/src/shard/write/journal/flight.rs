//! An in-flight journal frame, and helpers that locate batches in its buffers.

use std::cell::{Cell, OnceCell};

use base::Instant;
use base::io::{BLOCK, Disk, Slice};
use smallvec::SmallVec;

use crate::journal::{BatchStorage, BlockSplit, FrameEntry, JournalLocation, Lane};
use crate::partition::segment_file::SegmentHandle;
use crate::partition::tail::TailBatchLayout;

/// The buffers and destination of one in-flight extent.
pub(crate) struct ExtentWrite<D: Disk> {
    pub(crate) slot: u32,
    /// The segment file, once opened. Stays unset if the partition has been deleted.
    pub(crate) file: OnceCell<SegmentHandle<D>>,
    pub(crate) at: u64,
    /// The extent overwrites already flushed blocks in place, so the frame's flush also makes it durable.
    pub(crate) in_place: bool,
    pub(crate) chunks: SmallVec<[D::Chunk; 4]>,
    /// The segment write or flush failed. The batches are journaled in full and written to the segment later.
    pub(crate) failed: Cell<bool>,
    /// The partition's count of failed flushes when the write began.
    pub(crate) flush_failures: Cell<u64>,
}

impl<D: Disk> ExtentWrite<D> {
    /// The segment file, if this extent overwrote its blocks in place.
    pub(crate) fn overwritten(&self) -> Option<D::File> {
        let file = self.file.get().filter(|_| self.in_place && !self.failed.get())?;
        Some(D::File::clone(file))
    }

    /// Returns the byte offset, within this extent, of the first 4 KiB block that `entry`'s batch fills completely.
    pub(crate) fn start_of(&self, entry: &FrameEntry) -> usize {
        (entry.position.next_multiple_of(BLOCK as u64) - self.at) as usize
    }

    /// How much of `entry`'s batch is already in its segment once the frame is durable.
    pub(crate) fn placement(&self, entry: &FrameEntry) -> TailBatchLayout {
        match self.start_of(entry) {
            _ if self.failed.get() => TailBatchLayout::Whole,
            0 => TailBatchLayout::Extent,
            _ => TailBatchLayout::JoinedExtent,
        }
    }
}

/// A frame that is being written, with everything needed to rewrite it to another journal file.
pub(crate) struct InFlightFrame<D: Disk> {
    pub(crate) lane: Lane,
    pub(crate) sequence: u64,
    /// The frame's location in the journal, for reading its batches back later. It is `None` in the relaxed lane, and
    /// after a failover has re-encoded the frame.
    pub(crate) location: Option<JournalLocation>,
    pub(crate) chunks: SmallVec<[D::Chunk; 8]>,
    pub(crate) extents: SmallVec<[ExtentWrite<D>; 2]>,
    pub(crate) entries: Vec<FrameEntry>,
    pub(crate) sealed_at: Instant,
    /// The frame's size on disk.
    pub(crate) bytes: u64,
    /// The size of the buffers of the frame and its extents, including their unused space.
    pub(crate) memory_bytes: usize,
}

impl<D: Disk> InFlightFrame<D> {
    /// The segment files that this frame's extents overwrote in place. The frame's flush must cover them.
    pub(crate) fn overwritten(&self) -> SmallVec<[D::File; 8]> {
        self.extents.iter().filter_map(ExtentWrite::overwritten).collect()
    }
}

/// Returns the buffer slices that hold one batch of a frame.
#[inline]
pub(crate) fn batch_slices<D: Disk>(
    entry: &FrameEntry,
    chunks: &[D::Chunk],
    blocks: &[ExtentWrite<D>],
) -> SmallVec<[Slice<D::Chunk>; 2]> {
    let (start, bytes) = (entry.start as usize, entry.bytes as usize);
    match entry.stored {
        BatchStorage::Frame => slices_of(chunks, start, bytes),
        BatchStorage::Extent(index) => {
            let shape = BlockSplit::of(entry.position, bytes);
            let mut slices = slices_of(chunks, start, shape.head);
            slices.extend(middle_slices(entry, &blocks[index as usize]));
            slices.extend(slices_of(chunks, start + shape.head, shape.tail));
            slices
        }
    }
}

/// Returns the block-aligned middle part of a batch, which is written as an extent.
pub(crate) fn middle_slices<D: Disk>(
    entry: &FrameEntry,
    blocks: &ExtentWrite<D>,
) -> SmallVec<[Slice<D::Chunk>; 2]> {
    slices_of(
        &blocks.chunks,
        blocks.start_of(entry),
        BlockSplit::of(entry.position, entry.bytes as usize).middle,
    )
}

/// Returns the byte range `start..start + bytes` of the concatenated `chunks`, without copying.
#[inline]
pub(crate) fn slices_of<C>(chunks: &[C], mut start: usize, mut bytes: usize) -> SmallVec<[Slice<C>; 2]>
where
    C: Clone + std::ops::Deref<Target = [u8]>,
{
    let mut slices = SmallVec::new();
    for chunk in chunks {
        if bytes == 0 {
            break;
        }
        if start >= chunk.len() {
            start -= chunk.len();
            continue;
        }
        let n = bytes.min(chunk.len() - start);
        slices.push(Slice::new(chunk.clone(), start, n));
        bytes -= n;
        start = 0;
    }
    assert!(bytes == 0, "entry extends past the end of the frame");
    slices
}
