//! The newest durable batches of each partition in memory, and their eviction.

use std::collections::VecDeque;
use std::hint::black_box;
use std::ops::Deref;

use base::Offset;
use base::io::{IO_BYTES_MAX, Slice};
use base::record::{BatchHeader, HEADER_BYTES};
use smallvec::SmallVec;

use crate::journal::{BlockSplit, JournalLocation};

/// One durable batch in memory.
///
/// It takes two cache lines. Searches and evictions read only the first.
#[repr(C, align(64))]
pub(crate) struct TailBatch<C> {
    pub(crate) base_offset: Offset,
    pub(crate) last_offset: Offset,
    /// The number of the group commit that included the batch. Commits are numbered across the durable and the
    /// relaxed journal lane.
    pub(crate) sequence: u64,
    pub(crate) slices: SmallVec<[Slice<C>; 2]>,

    pub(crate) max_timestamp: i64,
    /// The base offset of the batch's segment.
    pub(crate) segment: Offset,
    /// The byte position in the segment.
    pub(crate) position: u32,
    pub(crate) bytes: u32,
    pub(crate) layout: TailBatchLayout,
    /// The batch's location in the journal, if a flushed frame holds all of it.
    pub(crate) source: Option<JournalLocation>,
}

/// Describes which bytes of a batch are in its slices, and which an extent has already written to the segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TailBatchLayout {
    /// The slices hold the whole batch, and none of it is in the segment.
    Whole,
    /// The slices hold the whole batch, and its full blocks are in the segment.
    Extent,
    /// Like `Extent`, and the block shared with the previous batch is also in the segment.
    JoinedExtent,
    /// The slices hold only what the journal stores for an extent: the batch header and the unaligned bytes at both
    /// ends. Recovery uses this layout, because the batch's full blocks are already in the segment.
    HeadAndTail,
}

/// The parts of a batch that still have to be written to the segment.
pub(crate) struct UnwrittenParts<C> {
    /// The bytes before the extent, or the whole batch if it has no extent.
    pub(crate) first: SmallVec<[Slice<C>; 2]>,
    /// The number of bytes that the extent has already written, or 0 without an extent.
    pub(crate) extent_bytes: usize,
    /// The bytes after the extent.
    pub(crate) last: SmallVec<[Slice<C>; 2]>,
}

impl<C: Clone + Deref<Target = [u8]>> TailBatch<C> {
    /// Returns the batch header.
    #[inline]
    pub(crate) fn header(&self) -> BatchHeader {
        match self.slices.first().and_then(|slice| BatchHeader::peek(slice)) {
            Some(header) => *header,
            None => self.split_header(),
        }
    }

    /// Assembles a header that spans buffers.
    #[cold]
    fn split_header(&self) -> BatchHeader {
        let mut bytes = [0; HEADER_BYTES];
        let mut at = 0;
        for slice in &slice_range(&self.slices, 0, HEADER_BYTES) {
            bytes[at..at + slice.len()].copy_from_slice(slice);
            at += slice.len();
        }
        *BatchHeader::peek(&bytes).expect("the buffer has the size of a batch header")
    }

    pub(crate) fn unwritten_parts(&self) -> UnwrittenParts<C> {
        let shape = BlockSplit::of(u64::from(self.position), self.bytes as usize);
        let (head_at, tail_at) = match self.layout {
            TailBatchLayout::Whole => {
                return UnwrittenParts { first: self.slices.clone(), extent_bytes: 0, last: SmallVec::new() };
            }
            TailBatchLayout::Extent | TailBatchLayout::JoinedExtent => (0, shape.head + shape.middle),
            TailBatchLayout::HeadAndTail => (HEADER_BYTES, HEADER_BYTES + shape.head),
        };
        UnwrittenParts {
            first: slice_range(&self.slices, head_at, shape.head),
            extent_bytes: shape.middle,
            last: slice_range(&self.slices, tail_at, shape.tail),
        }
    }
}

/// Returns the range `start..start + bytes` of the concatenated slices, without copying.
fn slice_range<C>(slices: &[Slice<C>], mut start: usize, mut bytes: usize) -> SmallVec<[Slice<C>; 2]>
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
    assert!(bytes == 0, "range extends beyond the slices");
    part
}

/// The newest batches of one partition, in offset order. Batches already written to a segment come first and serve as a
/// cache. The unwritten batches after them cannot be evicted, because reads have no other source for them.
pub(crate) struct Tail<C> {
    batches: VecDeque<TailBatch<C>>,
    /// The first batch's base offset. It is duplicated here because every read checks it, and the batch itself is
    /// usually no longer in the CPU cache.
    first_offset: Option<Offset>,
    written: usize,
    unwritten_bytes: usize,
}

impl<C: Clone + Deref<Target = [u8]>> Tail<C> {
    pub(crate) fn new() -> Self {
        Tail { batches: VecDeque::new(), first_offset: None, written: 0, unwritten_bytes: 0 }
    }

    #[inline]
    pub(crate) fn push(&mut self, batch: TailBatch<C>) {
        debug_assert!(self.batches.back().is_none_or(|last| last.last_offset < batch.base_offset));
        self.unwritten_bytes += batch.bytes as usize;
        self.first_offset.get_or_insert(batch.base_offset);
        self.batches.push_back(batch);
    }

    /// Loads the end of the queue into the CPU cache.
    #[inline]
    pub(super) fn prefetch_newest(&self) {
        black_box(self.batches.back().map(|batch| batch.layout));
    }

    /// Loads what the eviction of one batch reads into the CPU cache.
    #[inline]
    pub(super) fn prefetch_oldest(&self) {
        black_box(self.batches.front().map(|batch| batch.sequence));
        black_box(self.batches.get(1).map(|batch| batch.sequence));
    }

    /// Loads the headers of the first `count` unwritten batches into the CPU cache.
    pub(super) fn prefetch_headers(&self, count: usize) {
        for slice in self.unwritten().take(count).filter_map(|batch| batch.slices.first()) {
            black_box(slice.get(..HEADER_BYTES).map(|header| (header[0], header[HEADER_BYTES - 1])));
        }
    }

    pub(crate) fn unwritten_bytes(&self) -> usize {
        self.unwritten_bytes
    }

    /// Iterates over the batches not yet written to a segment.
    pub(crate) fn unwritten(&self) -> impl Iterator<Item = &TailBatch<C>> {
        self.batches.range(self.written..)
    }

    /// Returns the commit number of the oldest unwritten batch.
    pub(crate) fn oldest_unwritten(&self) -> Option<u64> {
        self.batches.get(self.written).map(|b| b.sequence)
    }

    /// The index of the first unwritten batch of a commit after `sequence`.
    fn unwritten_after(&self, sequence: u64) -> usize {
        self.batches.partition_point(|batch| batch.sequence <= sequence).max(self.written)
    }

    /// Plans a copy of the unwritten batches of the commits after `after`. It includes commit `least`, and further
    /// commits until it fills a buffer. Returns the last commit and the size in bytes.
    pub(crate) fn measure_copy(&self, after: u64, least: u64) -> (u64, usize) {
        let (mut last, mut bytes) = (least, 0);
        for batch in self.batches.range(self.unwritten_after(after)..) {
            if batch.sequence > last && bytes + batch.bytes as usize > IO_BYTES_MAX {
                break;
            }
            last = last.max(batch.sequence);
            bytes += batch.slices.iter().map(|slice| slice.len()).sum::<usize>();
        }
        (last, bytes)
    }

    /// Returns a function that fills each buffer with the next bytes of the unwritten batches after commit `after`.
    pub(crate) fn copy_source(&self, after: u64) -> impl FnMut(&mut [u8]) {
        let mut slices = self.batches.range(self.unwritten_after(after)..).flat_map(|batch| &batch.slices);
        let mut rest: &[u8] = &[];
        move |mut out| {
            while !out.is_empty() {
                if rest.is_empty() {
                    rest = slices.next().expect("the copy was measured");
                }
                let bytes = rest.len().min(out.len());
                out[..bytes].copy_from_slice(&rest[..bytes]);
                (out, rest) = (&mut out[bytes..], &rest[bytes..]);
            }
        }
    }

    /// Makes the unwritten batches of the commits after `after`, up to `last`, refer to `copies` of their bytes.
    pub(crate) fn replace_unwritten(&mut self, after: u64, last: u64, copies: &[Slice<C>]) {
        let (range, mut at) = (self.unwritten_after(after)..self.unwritten_after(last), 0);
        for batch in self.batches.range_mut(range) {
            let bytes = batch.slices.iter().map(|slice| slice.len()).sum();
            batch.slices = slice_range(copies, at, bytes);
            at += bytes;
        }
    }

    /// Marks the next `n` batches as written to the segment or its partial last block. Returns their size in bytes.
    pub(crate) fn mark_written(&mut self, n: usize) -> usize {
        let end = self.written + n;
        let bytes = self.batches.range(self.written..end).map(|b| b.bytes as usize).sum();
        self.written = end;
        self.unwritten_bytes -= bytes;
        bytes
    }

    /// Drops the cached batches of journal frames up to `sequence`. Returns false if one of those batches is not yet
    /// written to its segment.
    #[inline]
    pub(crate) fn evict(&mut self, sequence: u64) -> bool {
        while let Some(front) = self.batches.front() {
            if front.sequence > sequence {
                return true;
            }
            if self.written == 0 {
                return false;
            }
            self.evict_first();
        }
        true
    }

    /// Drops cached batches below `end`. They are stale once compaction has rewritten their segment.
    pub(crate) fn evict_below(&mut self, end: Offset) {
        while self.written > 0 && self.batches.front().is_some_and(|batch| batch.last_offset < end) {
            self.evict_first();
        }
    }

    fn evict_first(&mut self) {
        // `pop_front` would move the batch, and so read both of its cache lines.
        self.batches.drain(..1);
        self.written -= 1;
        self.first_offset = self.batches.front().map(|batch| batch.base_offset);
    }

    /// Returns the first offset that is in memory.
    pub(crate) fn first_offset(&self) -> Option<Offset> {
        self.first_offset
    }

    /// Iterates over the batches, starting with the one that contains `offset`. Empty if `offset` precedes the tail.
    pub(crate) fn iter_from(&self, offset: Offset) -> impl ExactSizeIterator<Item = &TailBatch<C>> {
        let start = match self.count_below(offset) {
            0 if self.first_offset().is_some_and(|first| offset < first) => self.batches.len(),
            start => start,
        };
        self.batches.range(start..)
    }

    /// Returns the number of batches that end below `offset`.
    ///
    /// Most readers are close to the end, so an exponential search from there avoids cache misses on older batches.
    fn count_below(&self, offset: Offset) -> usize {
        let (mut low, mut high, mut step) = (0_usize, self.batches.len(), 1);
        while low < high {
            let probe = high.saturating_sub(step).max(low.midpoint(high));
            if self.batches[probe].last_offset < offset {
                low = probe + 1;
            } else {
                (high, step) = (probe, self.batches.len() - probe);
            }
        }
        low
    }

    /// Returns the total size of the batches that [`Tail::iter_from`] yields.
    ///
    /// Batches are contiguous within a segment, so only the first and last batch of each segment are examined. The call
    /// is therefore just as cheap for a lagging consumer.
    pub(crate) fn bytes_from(&self, offset: Offset) -> u64 {
        let mut bytes = 0;
        let mut end = self.batches.len();
        let start = end - self.iter_from(offset).len();
        while end > start {
            let last = &self.batches[end - 1];
            let is_same_segment = self.batches[start].segment == last.segment;
            let first = if is_same_segment {
                start
            } else {
                self.batches.partition_point(|b| b.segment < last.segment)
            };
            bytes += u64::from(last.position + last.bytes - self.batches[first].position);
            end = first;
        }
        bytes
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &TailBatch<C>> {
        self.batches.iter()
    }
}

/// A shard's eviction queue: the journal frames whose batches are still in memory, oldest first.
#[derive(Default)]
pub(crate) struct TailFrames {
    frames: VecDeque<FrameTail>,
    spare: Vec<Vec<u32>>,
    unwritten: usize,
    memory_bytes: usize,
    /// The position of the next frame.
    end: u64,
}

/// The partitions that have batches in one journal frame, by slot in the partition table.
pub(crate) struct FrameTail {
    pub(crate) sequence: u64,
    pub(crate) slots: Vec<u32>,
    memory_bytes: usize,
    position: u64,
}

impl TailFrames {
    /// Returns an empty slot list for the next frame, reusing an allocation if possible.
    pub(crate) fn spare(&mut self) -> Vec<u32> {
        self.spare.pop().unwrap_or_default()
    }

    pub(crate) fn push(&mut self, sequence: u64, slots: Vec<u32>, bytes: usize, memory_bytes: usize) {
        // No batch refers to the buffers of a frame that holds only other entries.
        let memory_bytes = if slots.is_empty() { 0 } else { memory_bytes };
        self.frames.push_back(FrameTail { sequence, slots, memory_bytes, position: self.end });
        self.unwritten += bytes;
        self.memory_bytes += memory_bytes;
        self.end += memory_bytes as u64;
    }

    /// Returns the size of the queued frames' buffers.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// Returns the position of a queued frame or of the next one: the memory of all earlier frames, evicted or not.
    pub(crate) fn position(&self, sequence: u64) -> u64 {
        let index = self.frames.partition_point(|frame| frame.sequence < sequence);
        self.frames.get(index).map_or(self.end, |frame| frame.position)
    }

    /// Returns the memory of the frames from `position` on.
    pub(crate) fn age(&self, position: u64) -> u64 {
        self.end - position
    }

    /// Returns the number of bytes not yet written to segments, over all partitions.
    pub(crate) fn unwritten(&self) -> usize {
        self.unwritten
    }

    pub(crate) fn mark_written(&mut self, bytes: usize) {
        self.unwritten -= bytes;
    }

    /// Subtracts the unwritten bytes of a deleted partition.
    pub(crate) fn discard_unwritten(&mut self, bytes: usize) {
        self.unwritten -= bytes;
    }

    pub(crate) fn take_oldest(&mut self) -> Option<FrameTail> {
        self.frames.pop_front().inspect(|frame| self.memory_bytes -= frame.memory_bytes)
    }

    pub(crate) fn put_back(&mut self, frame: FrameTail) {
        self.memory_bytes += frame.memory_bytes;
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
    fn lookups_match_a_linear_scan() {
        let mut tail: Tail<Vec<u8>> = Tail::new();
        let mut offset = Offset(100);
        for (segment, sizes) in
            [(Offset(40), &[70, 300][..]), (Offset(106), &[61]), (Offset(109), &[90, 80, 75])]
        {
            let mut position = if segment == Offset(40) { 5_000 } else { 0 };
            for &bytes in sizes {
                let (base_offset, last_offset) = (offset, offset.plus(2));
                let (slices, layout) = (SmallVec::new(), TailBatchLayout::Whole);
                tail.push(TailBatch {
                    base_offset,
                    last_offset,
                    max_timestamp: 0,
                    segment,
                    position,
                    bytes,
                    sequence: 1,
                    slices,
                    layout,
                    source: None,
                });
                (offset, position) = (offset.plus(3), position + bytes);
            }
        }
        for from in (95..=offset.0).map(Offset) {
            let scanned = || tail.iter().filter(|batch| (Offset(100)..=batch.last_offset).contains(&from));
            assert_eq!(tail.iter_from(from).len(), scanned().count(), "from {from:?}");
            let expected: u64 = scanned().map(|batch| u64::from(batch.bytes)).sum();
            assert_eq!(tail.bytes_from(from), expected, "from {from:?}");
        }
        assert_eq!(tail.bytes_from(Offset(100)), 676);
        tail.mark_written(6);
        tail.evict_below(Offset(106));
        assert_eq!((tail.first_offset(), tail.bytes_from(Offset(105))), (Some(Offset(106)), 0));
        assert!(tail.evict(1));
        assert_eq!(tail.first_offset(), None);
    }
}
