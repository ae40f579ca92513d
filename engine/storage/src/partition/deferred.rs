//! Tracks the segment ranges whose data is still only in journal files, because the copy to the segment file was
//! deferred.

use std::ops::Range;

use base::Offset;
use base::io::BLOCK;
use zerocopy::byteorder::big_endian::U64;
use zerocopy::{FromBytes, IntoBytes};

use crate::log::Segments;

const BLOCK_BYTES: u64 = BLOCK as u64;

/// The number of deferred ranges that a partition may have whatever their size. They take about as much of each
/// checkpoint as the partition's open block.
const SMALL_RANGES_MAX: usize = 64;

/// A partition may have one more range for each this many deferred bytes, and each segment may have one. The ranges
/// of 1 TiB thus take at most 4 MB of memory and of each checkpoint.
const BYTES_PER_RANGE: u64 = 16 << 20;

/// The location of a batch in a core's journal. Later batches have higher addresses.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct JournalAddress {
    /// The incarnation of the journal file.
    pub incarnation: u64,
    /// The position of the batch's first byte in that file.
    pub position: u64,
}

/// A block-aligned range of a segment whose data is still only in the journal, and not yet in the segment file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DeferredRange {
    /// The base offset of the segment.
    pub segment: Offset,
    /// The position of the first block.
    pub start: u64,
    /// The position after the last block.
    pub end: u64,
    /// A lower bound on the journal locations of the range's batches.
    pub first: JournalAddress,
    /// An upper bound on the journal locations of the range's batches.
    pub last: JournalAddress,
}

impl DeferredRange {
    /// Whether this range is the `earlier` one, or that range extended at its end. Bytes that were read for the earlier
    /// range are then still valid.
    pub(crate) fn begins_with(&self, earlier: &DeferredRange) -> bool {
        let start = |range: &DeferredRange| (range.segment, range.start, range.first);
        start(self) == start(earlier) && self.end >= earlier.end
    }
}

/// The ranges of a partition's segments whose data is still only in the journal, in log order. No range is empty.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DeferredRanges(Vec<DeferredRange>);

impl DeferredRanges {
    /// All ranges.
    #[must_use]
    pub fn as_slice(&self) -> &[DeferredRange] {
        &self.0
    }

    /// Returns whether no range is deferred, so that the segment files contain all their data.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The total size of the ranges.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.0.iter().map(|range| range.end - range.start).sum()
    }

    /// The ranges of a segment that overlap `positions`.
    #[must_use]
    pub fn overlapping(&self, segment: Offset, positions: Range<u64>) -> &[DeferredRange] {
        let rest = &self.0[self.0.partition_point(|r| (r.segment, r.end) <= (segment, positions.start))..];
        &rest[..rest.partition_point(|r| (r.segment, r.start) < (segment, positions.end))]
    }

    /// Returns the parts of the byte range `positions` that are already in the segment file, and not only in the
    /// journal.
    pub(crate) fn written_parts(&self, segment: Offset, positions: Range<u64>) -> Vec<Range<u64>> {
        let (mut parts, mut at) = (Vec::new(), positions.start);
        for range in self.overlapping(segment, positions.clone()) {
            parts.push(at..range.start);
            at = range.end;
        }
        parts.push(at..positions.end);
        parts.retain(|part| !part.is_empty());
        parts
    }

    /// Returns the ranges that begin in the same journal file as the oldest range.
    pub(crate) fn in_oldest_file(&self) -> &[DeferredRange] {
        self.0.chunk_by(|a, b| a.first.incarnation == b.first.incarnation).next().unwrap_or_default()
    }

    /// Whether `segment` may get another range.
    pub(crate) fn has_capacity(&self, segment: Offset) -> bool {
        let extra = self.0.len().checked_sub(SMALL_RANGES_MAX);
        self.0.last().is_none_or(|last| last.segment != segment)
            || extra.is_none_or(|extra| (extra as u64) < self.bytes() / BYTES_PER_RANGE)
    }

    pub(crate) fn push(&mut self, range: DeferredRange) {
        assert!(self.may_append(&range), "invalid deferred range {range:?}");
        self.0.push(range);
    }

    fn may_append(&self, range: &DeferredRange) -> bool {
        range.start < range.end
            && (range.start | range.end).is_multiple_of(BLOCK_BYTES)
            && range.first <= range.last
            && self.0.last().is_none_or(|last| (last.segment, last.end) <= (range.segment, range.start))
    }

    /// Extends the last range to segment position `end`. `last` is the journal location of the range's new last
    /// batch.
    pub(crate) fn extend(&mut self, end: u64, last: JournalAddress) {
        let range = self.0.last_mut().expect("only an existing range is extended");
        assert!(
            range.end <= end && end.is_multiple_of(BLOCK_BYTES) && range.first <= last,
            "cannot extend {range:?} to {end} at {last:?}"
        );
        (range.end, range.last) = (end, last);
    }

    /// Records that the oldest range has been copied to its segment up to position `start`. `first` is the journal
    /// location at which the rest of the range begins.
    pub(crate) fn advance(&mut self, start: u64, first: JournalAddress) {
        let range = self.0[0];
        assert!(
            range.start <= start && start.is_multiple_of(BLOCK_BYTES),
            "cannot advance {range:?} to {start}"
        );
        (self.0[0].start, self.0[0].first) = (start, first);
        if start >= self.0[0].end {
            self.0.remove(0);
        }
    }

    /// Drops the ranges of the segments with these base offsets.
    pub(crate) fn remove_segments(&mut self, bases: Range<Offset>) {
        self.0.retain(|range| !bases.contains(&range.segment));
    }

    /// Drops the ranges of deleted segments, which precede the first segment in `segments`. Returns their size in
    /// bytes.
    pub(crate) fn remove_expired(&mut self, segments: &Segments) -> u64 {
        let Some(first) = segments.iter().next() else { return 0 };
        let expired = self.0.partition_point(|range| range.segment < first.base);
        self.0.drain(..expired).map(|range| range.end - range.start).sum()
    }

    /// Shortens or drops the ranges that extend beyond the last full block of their segment in `segments`, as after a
    /// truncation.
    pub(crate) fn clip(&mut self, segments: &Segments) {
        self.0.retain_mut(|range| {
            let segment = segments.find(range.segment).filter(|segment| segment.base == range.segment);
            let bytes = segment.map_or(0, |segment| u64::from(segment.bytes));
            range.end = range.end.min(bytes / BLOCK_BYTES * BLOCK_BYTES);
            range.start < range.end
        });
    }

    /// Appends the encoded ranges to `out`: a 4-byte count, then the fields of each range as seven 8-byte integers,
    /// in declaration order.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.extend((self.0.len() as u32).to_be_bytes());
        for &DeferredRange { segment, start, end, first, last } in &self.0 {
            out.extend([segment.0 as u64, start, end].map(U64::new).as_bytes());
            for address in [first, last] {
                out.extend([address.incarnation, address.position].map(U64::new).as_bytes());
            }
        }
    }

    /// Decodes ranges from the start of `bytes` and returns them with their encoded length. `None` if invalid.
    pub(crate) fn decode(bytes: &[u8]) -> Option<(DeferredRanges, usize)> {
        let (count, rest) = bytes.split_first_chunk()?;
        let count = u32::from_be_bytes(*count) as usize;
        let (records, rest) = <[[U64; 7]]>::ref_from_prefix_with_elems(rest, count).ok()?;
        let mut ranges = DeferredRanges::default();
        for record in records {
            let [segment, start, end, first_file, first_at, last_file, last_at] = record.map(U64::get);
            let first = JournalAddress { incarnation: first_file, position: first_at };
            let last = JournalAddress { incarnation: last_file, position: last_at };
            let range = DeferredRange { segment: Offset(segment as i64), start, end, first, last };
            if !ranges.may_append(&range) {
                return None;
            }
            ranges.0.push(range);
        }
        Some((ranges, bytes.len() - rest.len()))
    }
}
