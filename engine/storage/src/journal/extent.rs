//! Extents: the full blocks of large batches, written directly to their segment instead of through the journal.
//!
//! A batch at segment position `p` rarely starts or ends on a block boundary. Its full blocks are written to the
//! segment during the commit. The partial blocks at both ends are stored in an `extent` journal entry, and the segment
//! writer copies them later:
//!
//! ```text
//! segment   |....hhhh|MMMMMMMM|MMMMMMMM|ttt.....|     . other batches   h head   M middle   t tail
//!                p                          p + bytes
//! ```
//!
//! Batches of one frame that are adjacent in a segment are written together, including the blocks that they share
//! (*seams*). Each batch still has its own entry, so recovery treats both cases alike:
//!
//! ```text
//! segment   |....hhhh|MMMMMMMM|ttthhhhh|MMMMMMMM|MMMMMMMM|tt......|
//!                    '------------- one write ------------'
//! ```
//!
//! The payload of the entry:
//!
//! | bytes | field |
//! |---|---|
//! | 0–60 | the batch header, with base offset and leader epoch set |
//! | 61 … | head: the batch's bytes up to the first block boundary at or after `p` |
//! | … | tail: the batch's bytes after the last block boundary |
//!
//! The lengths of the head and tail follow from `p` and the batch length. The entry header stores the payload's
//! CRC-32C, so a frame can be verified without reading segments. The batch's own CRC verifies the middle together with
//! the head and tail.
//!
//! Worked example: a batch of 300,000 bytes at position 10,000 has a head of 2,288 bytes (up to
//! 12,288 = 3 × 4,096), a middle of 294,912 (72 blocks, up to 307,200) and a tail of 2,800. Its entry
//! has 61 + 2,288 + 2,800 = 5,149 bytes of payload; 294,912 bytes are written once instead of twice.

use std::ops::{DerefMut, Range};

use base::Offset;
use base::io::{BLOCK, IO_BYTES_MAX};
use base::record::{BatchHeader, HEADER_BYTES, crc_matches};
use smallvec::SmallVec;
use zerocopy::IntoBytes;

use super::layout::BatchPlacement;

/// The division of a batch at its segment's block boundaries. `head + middle + tail` is the batch length in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BlockSplit {
    /// The number of bytes before the first block boundary.
    pub head: usize,
    /// The number of bytes in full blocks.
    pub middle: usize,
    /// The number of bytes after the last full block.
    pub tail: usize,
}

impl BlockSplit {
    /// Splits a batch of length `bytes` at segment `position`. If the batch covers no full block, all its bytes count
    /// as `head`.
    #[must_use]
    pub fn of(position: u64, bytes: usize) -> BlockSplit {
        let head = (position.wrapping_neg() % BLOCK as u64) as usize;
        let middle = bytes.saturating_sub(head) / BLOCK * BLOCK;
        if middle == 0 {
            return BlockSplit { head: bytes, middle: 0, tail: 0 };
        }
        BlockSplit { head, middle, tail: bytes - head - middle }
    }

    /// Returns the payload size of the batch's extent entry.
    #[must_use]
    pub fn payload_bytes(&self) -> usize {
        HEADER_BYTES + self.head + self.tail
    }
}

/// The full blocks of consecutive batches, written to their segment as part of a frame's commit.
pub struct Extent<B> {
    /// The index of the partition in its shard's partition table.
    pub slot: u32,
    /// The block-aligned position in the segment.
    pub at: u64,
    /// Each buffer with the number of bytes to write, a multiple of the block size.
    pub buffers: SmallVec<[(B, usize); 4]>,
    segment: Offset,
    /// The byte range in the journal frame that holds the last batch's trailing partial block.
    pub(super) tail: Range<usize>,
}

impl<B: DerefMut<Target = [u8]>> Extent<B> {
    /// Creates an empty extent that starts at the first block boundary of the batch at `place`.
    pub(super) fn new(slot: u32, place: &BatchPlacement) -> Extent<B> {
        let at = place.position.next_multiple_of(BLOCK as u64);
        Extent { slot, at, buffers: SmallVec::new(), segment: place.segment, tail: 0..0 }
    }

    /// Returns the number of bytes to write.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.buffers.iter().map(|(_, bytes)| bytes).sum()
    }

    /// Whether the batch at `place` directly follows this extent's last batch.
    pub(super) fn is_continued_by(&self, slot: u32, place: &BatchPlacement) -> bool {
        (self.slot, self.segment) == (slot, place.segment)
            && self.at + (self.bytes() + self.tail.len()) as u64 == place.position
    }

    /// Allocates the buffers needed for `additional` bytes, or returns `None` if the pool is exhausted. Each buffer
    /// costs one write, so a growing extent doubles its capacity if the pool allows.
    pub(super) fn buffers_for(
        &self,
        additional: usize,
        mut allocate: impl FnMut(usize) -> Option<B>,
    ) -> Option<SmallVec<[(B, usize); 4]>> {
        let mut capacity: usize = self.buffers.iter().map(|(buffer, _)| buffer.len()).sum();
        let need = self.bytes() + additional;
        let wanted = need.max(2 * self.bytes());
        let mut buffers = SmallVec::new();
        while capacity < need {
            let size = |goal: usize| (goal - capacity).next_multiple_of(BLOCK).min(IO_BYTES_MAX);
            let buffer = allocate(size(wanted)).or_else(|| allocate(size(need)))?;
            capacity += buffer.len();
            buffers.push((buffer, 0));
        }
        Some(buffers)
    }

    /// Appends bytes. The buffers must already have enough capacity.
    pub(super) fn put(&mut self, mut bytes: &[u8]) {
        for (buffer, used) in &mut self.buffers {
            let (chunk, rest) = bytes.split_at(bytes.len().min(buffer.len() - *used));
            buffer[*used..][..chunk.len()].copy_from_slice(chunk);
            *used += chunk.len();
            bytes = rest;
        }
        assert!(bytes.is_empty(), "write exceeds the extent's buffers");
    }
}

/// The parsed payload of an extent entry.
#[derive(Clone, Copy, Debug)]
pub struct ExtentView<'a> {
    /// The batch's header.
    pub header: &'a BatchHeader,
    /// The batch's bytes before its first full block.
    pub head: &'a [u8],
    /// The segment position of the batch's first full block.
    pub at: u64,
    /// The total size of the batch's full blocks in bytes. They are stored in the segment.
    pub middle: usize,
    /// The batch's bytes after its last full block.
    pub tail: &'a [u8],
}

impl<'a> ExtentView<'a> {
    /// Parses the payload of an extent entry. Returns `None` if it is inconsistent or does not match `place`.
    #[must_use]
    pub fn read(place: &BatchPlacement, payload: &'a [u8]) -> Option<ExtentView<'a>> {
        let header = BatchHeader::peek(payload)?;
        let total = header.total_bytes()?;
        let shape = BlockSplit::of(place.position, total);
        let is_valid = shape.middle > 0
            && payload.len() == shape.payload_bytes()
            && header.base_offset() == place.base_offset
            && header.last_offset() == place.last_offset
            && header.leader_epoch() == place.leader_epoch;
        let at = place.position.checked_add(shape.head as u64)?;
        let (head, tail) = payload.get(HEADER_BYTES..)?.split_at_checked(shape.head)?;
        is_valid.then_some(ExtentView { header, head, at, middle: shape.middle, tail })
    }

    /// Returns whether `middle`, the full blocks read from the segment, forms a valid batch with the expected header
    /// when joined with the head and tail from the journal. This rejects stale data from an earlier use of the
    /// segment file.
    #[must_use]
    pub fn matches_middle(&self, middle: &[u8]) -> bool {
        if middle.len() != self.middle {
            return false;
        }
        let batch = [self.head, middle, self.tail].concat();
        BatchHeader::peek(&batch).is_some_and(|found| found.as_bytes() == self.header.as_bytes())
            && crc_matches(&batch)
    }
}
