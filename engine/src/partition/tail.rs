//! What is in memory of a partition's newest records, and when it may go.

use std::collections::VecDeque;
use std::ops::Deref;

use smallvec::SmallVec;

use crate::base::Offset;
use crate::io::Slice;
use crate::journal::Shape;
use crate::record::{BatchHeader, HEADER_BYTES};

/// One durable batch in memory.
pub(crate) struct TailBatch<C> {
    pub(crate) base_offset: Offset,
    pub(crate) last_offset: Offset,
    pub(crate) max_timestamp: i64,
    /// Base offset of its segment.
    pub(crate) segment: Offset,
    /// Position in the segment.
    pub(crate) position: u32,
    pub(crate) bytes: u32,
    /// The journal frame it came in.
    pub(crate) sequence: u64,
    pub(crate) slices: SmallVec<[Slice<C>; 2]>,
    pub(crate) held: Held,
}

/// What the slices of a batch are, and how much of it is in its segment before the writer comes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Held {
    /// The whole batch; nothing of it is in the segment.
    Whole,
    /// The whole batch; its whole blocks are in the segment.
    Extent,
    /// The same, and so is the block that it shares with the batch before it.
    Joined,
    /// Header, head and tail, as the entry of an extent has them: its whole blocks are in the
    /// segment, and recovery has no use for them.
    Ends,
}

/// What the writer puts into the segment for a batch.
pub(crate) struct Unplaced<C> {
    /// The whole batch, or its bytes up to the blocks that are there.
    pub(crate) first: SmallVec<[Slice<C>; 2]>,
    /// Bytes of whole blocks that are there; 0 if the batch has none.
    pub(crate) placed: usize,
    /// The bytes behind them.
    pub(crate) last: SmallVec<[Slice<C>; 2]>,
}

impl<C: Clone + Deref<Target = [u8]>> TailBatch<C> {
    pub(crate) fn header(&self) -> BatchHeader {
        let mut bytes = [0; HEADER_BYTES];
        let mut at = 0;
        for slice in &part_of(&self.slices, 0, HEADER_BYTES) {
            bytes[at..at + slice.len()].copy_from_slice(slice);
            at += slice.len();
        }
        *BatchHeader::peek(&bytes).expect("61 bytes are a header")
    }

    pub(crate) fn unplaced(&self) -> Unplaced<C> {
        let shape = Shape::of(u64::from(self.position), self.bytes as usize);
        let (head_at, tail_at) = match self.held {
            Held::Whole => {
                return Unplaced { first: self.slices.clone(), placed: 0, last: SmallVec::new() };
            }
            Held::Extent | Held::Joined => (0, shape.head + shape.middle),
            Held::Ends => (HEADER_BYTES, HEADER_BYTES + shape.head),
        };
        Unplaced {
            first: part_of(&self.slices, head_at, shape.head),
            placed: shape.middle,
            last: part_of(&self.slices, tail_at, shape.tail),
        }
    }
}

/// The part `start..start + bytes` of what lies in consecutive slices.
fn part_of<C>(slices: &[Slice<C>], mut start: usize, mut bytes: usize) -> SmallVec<[Slice<C>; 2]>
where
    C: Clone + Deref<Target = [u8]>,
{
    let mut part = SmallVec::new();
    for slice in slices {
        if bytes == 0 {
            break;
        }
        if start >= slice.len() {
            start -= slice.len();
            continue;
        }
        let n = bytes.min(slice.len() - start);
        part.push(slice.slice(start, n));
        bytes -= n;
        start = 0;
    }
    assert!(bytes == 0, "the slices hold the part");
    part
}

/// The newest batches of one partition, in offset order: first those already in the segment (kept
/// as cache), then those that are not (kept because nothing else can serve them).
pub(crate) struct Tail<C> {
    batches: VecDeque<TailBatch<C>>,
    written: usize,
    unwritten_bytes: usize,
}

impl<C: Clone + Deref<Target = [u8]>> Tail<C> {
    pub(crate) fn new() -> Self {
        Tail { batches: VecDeque::new(), written: 0, unwritten_bytes: 0 }
    }

    pub(crate) fn push(&mut self, batch: TailBatch<C>) {
        if let Some(last) = self.batches.back() {
            assert!(last.last_offset < batch.base_offset, "offsets rise");
        }
        self.unwritten_bytes += batch.bytes as usize;
        self.batches.push_back(batch);
    }

    pub(crate) fn unwritten_bytes(&self) -> usize {
        self.unwritten_bytes
    }

    /// The batches that are in no segment yet.
    pub(crate) fn unwritten(&self) -> impl Iterator<Item = &TailBatch<C>> {
        self.batches.range(self.written..)
    }

    /// The frame of the oldest batch that is in no segment yet.
    pub(crate) fn oldest_unwritten(&self) -> Option<u64> {
        self.batches.get(self.written).map(|b| b.sequence)
    }

    /// The next `n` batches have reached the segment (or the open block). Returns their bytes.
    pub(crate) fn mark_written(&mut self, n: usize) -> usize {
        let end = self.written + n;
        let bytes = self.batches.range(self.written..end).map(|b| b.bytes as usize).sum();
        self.written = end;
        self.unwritten_bytes -= bytes;
        bytes
    }

    /// Drops cached batches of frames up to `sequence`. Returns false if one of them is unwritten.
    pub(crate) fn evict(&mut self, sequence: u64) -> bool {
        while let Some(front) = self.batches.front() {
            if front.sequence > sequence {
                return true;
            }
            if self.written == 0 {
                return false;
            }
            self.batches.pop_front();
            self.written -= 1;
        }
        true
    }

    /// Drops cached batches below `end`: their segment holds less than they do.
    pub(crate) fn forget_below(&mut self, end: Offset) {
        while self.written > 0 && self.batches.front().is_some_and(|batch| batch.last_offset < end) {
            self.batches.pop_front();
            self.written -= 1;
        }
    }

    /// First offset in memory.
    pub(crate) fn first_offset(&self) -> Option<Offset> {
        self.batches.front().map(|b| b.base_offset)
    }

    /// The batches from the one that holds `offset` on; none if it lies before the first.
    pub(crate) fn from(&self, offset: Offset) -> impl ExactSizeIterator<Item = &TailBatch<C>> {
        let held = self.first_offset().is_some_and(|first| first <= offset);
        let start =
            if held { self.batches.partition_point(|b| b.last_offset < offset) } else { self.batches.len() };
        self.batches.range(start..)
    }

    /// Bytes of [`Tail::from`]. Batches of one segment lie one behind the other in it, so the ends of each segment's row are
    /// enough: a reader that is far behind asks as cheaply as one that is not.
    pub(crate) fn bytes_from(&self, offset: Offset) -> u64 {
        let mut bytes = 0;
        let mut end = self.batches.len();
        let start = end - self.from(offset).len();
        while end > start {
            let last = &self.batches[end - 1];
            let is_row = self.batches[start].segment == last.segment;
            let first =
                if is_row { start } else { self.batches.partition_point(|b| b.segment < last.segment) };
            bytes += u64::from(last.position + last.bytes - self.batches[first].position);
            end = first;
        }
        bytes
    }

    /// All batches in memory.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &TailBatch<C>> {
        self.batches.iter()
    }
}

/// The frames whose batches are in memory, oldest first, over all partitions of a shard.
#[derive(Default)]
pub(crate) struct Tails {
    frames: VecDeque<FrameTail>,
    spare: Vec<Vec<u32>>,
    unwritten: usize,
}

/// One frame's partitions.
pub(crate) struct FrameTail {
    pub(crate) sequence: u64,
    pub(crate) slots: Vec<u32>,
}

impl Tails {
    /// A list to fill with the slots of the next frame.
    pub(crate) fn spare(&mut self) -> Vec<u32> {
        self.spare.pop().unwrap_or_default()
    }

    pub(crate) fn push(&mut self, sequence: u64, slots: Vec<u32>, bytes: usize) {
        self.unwritten += bytes;
        self.frames.push_back(FrameTail { sequence, slots });
    }

    /// Bytes that are in no segment yet.
    pub(crate) fn unwritten(&self) -> usize {
        self.unwritten
    }

    pub(crate) fn mark_written(&mut self, bytes: usize) {
        self.unwritten -= bytes;
    }

    /// A deleted partition's unwritten bytes will never be written.
    pub(crate) fn forget(&mut self, bytes: usize) {
        self.unwritten -= bytes;
    }

    pub(crate) fn take_oldest(&mut self) -> Option<FrameTail> {
        self.frames.pop_front()
    }

    pub(crate) fn put_back(&mut self, frame: FrameTail) {
        self.frames.push_front(frame);
    }

    pub(crate) fn recycle(&mut self, mut slots: Vec<u32>) {
        slots.clear();
        self.spare.push(slots);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_before_a_reader_are_those_that_it_would_be_given() {
        let mut tail: Tail<Vec<u8>> = Tail::new();
        let mut offset = Offset(100);
        for (segment, sizes) in
            [(Offset(40), &[70, 300][..]), (Offset(106), &[61]), (Offset(109), &[90, 80, 75])]
        {
            let mut position = if segment == Offset(40) { 5_000 } else { 0 };
            for &bytes in sizes {
                let (base_offset, last_offset) = (offset, offset.plus(2));
                let (slices, held) = (SmallVec::new(), Held::Whole);
                tail.push(TailBatch {
                    base_offset,
                    last_offset,
                    max_timestamp: 0,
                    segment,
                    position,
                    bytes,
                    sequence: 1,
                    slices,
                    held,
                });
                (offset, position) = (offset.plus(3), position + bytes);
            }
        }
        for from in (95..=offset.0).map(Offset) {
            let given: u64 = tail.from(from).map(|batch| u64::from(batch.bytes)).sum();
            assert_eq!(tail.bytes_from(from), given, "from {from:?}");
        }
        assert_eq!(tail.bytes_from(Offset(100)), 676);
    }
}
