//! An in-flight journal frame, and helpers that locate batches in its buffers.

use smallvec::SmallVec;

use super::blocks::ExtentWrite;
use crate::base::Instant;
use crate::io::{Disk, Slice};
use crate::journal::{BatchStorage, BlockSplit, FrameEntry};

/// A frame that is being written, with everything needed to rewrite it to another journal file.
pub(crate) struct InFlightFrame<D: Disk> {
    pub(crate) sequence: u64,
    pub(crate) chunks: SmallVec<[D::Chunk; 8]>,
    pub(crate) extents: SmallVec<[ExtentWrite<D>; 2]>,
    pub(crate) entries: Vec<FrameEntry>,
    pub(crate) sealed_at: Instant,
    /// The frame's size on disk.
    pub(crate) bytes: u64,
}

impl<D: Disk> InFlightFrame<D> {
    /// The segment files that this frame's extents overwrote in place. The frame's flush must cover them.
    pub(super) fn overwritten(&self) -> SmallVec<[D::File; 8]> {
        self.extents.iter().filter_map(ExtentWrite::overwritten).collect()
    }
}

/// The bytes of one batch of a frame.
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

/// The whole blocks of one batch of an extent.
pub(super) fn middle_slices<D: Disk>(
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
