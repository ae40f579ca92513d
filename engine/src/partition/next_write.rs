//! What is written next of a partition, and what has been.

use std::ops::Deref;

use smallvec::SmallVec;

use super::hosted::Partition;
use super::segment_file::{FileKey, Handle};
use super::tail::Held;
use crate::base::Now;
use crate::io::{BLOCK, Disk, FileName, IO_BYTES_MAX, Slice};
use crate::log::names::SegmentFile;
use crate::log::segments::Place;
use crate::record::BatchHeader;

/// Batches gathered in one go stay below this many bytes, unless one alone is larger.
const GATHER_BYTES: usize = IO_BYTES_MAX * 4;

/// A growing segment gets no blocks ahead before it has this size, in bytes …
const ALLOCATE_FROM: u64 = 64 * 1024;

/// … and then as much again as it has, at least this …
const ALLOCATE_STEP_MIN: u64 = 256 * 1024;

/// … and at most this.
const ALLOCATE_STEP_MAX: u64 = 64 * 1024 * 1024;

/// A partition with extents has this many bytes allocated ahead of its log's end, or as much again
/// as its segment has, or as its largest batch: extents go only to blocks that are there.
const EXTENT_AHEAD: u64 = 16 * 1024 * 1024;

/// What a lane holds between looking at a partition and having written it.
pub(crate) struct Lane<C> {
    /// What is to be written, behind the open block.
    pub(crate) slices: Vec<Slice<C>>,
    /// Bytes behind that which an extent has placed already, without its seams …
    pub(crate) placed: usize,
    /// … and what follows them: the new open block.
    pub(crate) last: SmallVec<[Slice<C>; 2]>,
    pub(crate) batches: Vec<(BatchHeader, Place)>,
    pub(crate) open: Vec<u8>,
    /// The next open block, while it is gathered.
    pub(crate) rest: Vec<u8>,
}

/// What is to be done next for a partition.
pub(crate) enum Step<D: Disk> {
    /// Nothing is unwritten, or it is gone.
    Rest,
    /// Its segment file is not open.
    Open,
    /// Its segment's names are not durable, and extents wait for them.
    Name(FileName),
    /// What the lane gathered fills no block: it stays in memory, and needs no file.
    Keep,
    /// Its next batch belongs to a new segment: close this one.
    Roll,
    /// Write what the lane gathered from `at` on.
    Write { file: Handle<D>, at: u64, allocate: Option<u64> },
}

/// What failed of a segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SegmentFailure {
    /// An operation that says itself what it did not do.
    Write,
    /// A flush: what was written since the last good one is in doubt.
    Flush,
}

impl<C> Lane<C> {
    pub(crate) fn new() -> Lane<C> {
        Lane {
            slices: Vec::new(),
            placed: 0,
            last: SmallVec::new(),
            batches: Vec::new(),
            open: Vec::new(),
            rest: Vec::new(),
        }
    }
}

impl<C: Deref<Target = [u8]>> Lane<C> {
    /// Everything gathered goes to the open block.
    pub(crate) fn keep_all(&mut self) {
        self.slices.iter().for_each(|slice| self.open.extend_from_slice(slice));
    }
}

/// A part of an index file to be written: which, position, bytes.
pub(crate) type IndexPart = (FileKey, u64, Vec<u8>);

impl<D: Disk> Partition<D> {
    /// A file of the active segment.
    pub(crate) fn file_key(&self, kind: SegmentFile) -> FileKey {
        FileKey { partition: self.key, base: self.segment.index.base(), kind }
    }

    /// The name of a file of the active segment.
    pub(crate) fn segment_file(&self, file: SegmentFile) -> FileName {
        self.file_key(file).name()
    }

    /// Looks at the unwritten batches and fills the lane with those to write next. Blocks are allocated `ahead`
    /// of them where there is space for that.
    pub(crate) fn next_step(&mut self, lane: &mut Lane<D::Chunk>, ahead: bool) -> Step<D> {
        lane.slices.clear();
        lane.batches.clear();
        lane.last.clear();
        lane.placed = 0;
        self.check();
        let base = self.segment.index.base();
        let Some(first) = self.tail.unwritten().next() else { return Step::Rest };
        if first.segment != base {
            return Step::Roll;
        }
        assert!(u64::from(first.position) == self.segment.size(), "{}: the log has no gap", self.key);
        let (mut bytes, mut unplaced_bytes) = (0, 0);
        for batch in self.tail.unwritten() {
            let more = batch.bytes as usize;
            let goes_on = match lane.placed {
                0 => batch.segment == base && (bytes == 0 || bytes + more <= GATHER_BYTES),
                // Anything else is not next to what was gathered.
                _ => batch.held == Held::Joined,
            };
            if !goes_on {
                break;
            }
            bytes += more;
            lane.batches.push((batch.header(), Place { segment: base, position: batch.position }));
            let unplaced = batch.unplaced();
            if lane.placed == 0 {
                unplaced_bytes += unplaced.first.iter().map(|slice| slice.len()).sum::<usize>();
                lane.slices.extend(unplaced.first);
            }
            lane.placed += unplaced.placed;
            lane.last = unplaced.last;
        }
        lane.open.clear();
        lane.open.extend_from_slice(&self.segment.open);
        if lane.open.len() + unplaced_bytes < BLOCK && lane.placed == 0 && self.extents == 0 {
            return Step::Keep;
        }
        let Some(file) = self.segment.file.upgrade() else { return Step::Open };
        if self.extents > 0 && !self.segment.named {
            return Step::Name(FileName::partition_dir(self.key));
        }
        let at = self.segment.aligned;
        let end = self.segment.size() + bytes as u64;
        let allocate = if ahead { self.segment_growth(end) } else { None };
        Step::Write { file, at, allocate }
    }

    /// The size to allocate before the segment grows to `end`, if it outgrows what it has.
    fn segment_growth(&mut self, end: u64) -> Option<u64> {
        let goal = if self.extents > 0 { self.extents_end(end) } else { end };
        if goal <= self.segment.allocated || (end < ALLOCATE_FROM && self.extents == 0) {
            return None;
        }
        let limit = u64::from(self.settings.segment_bytes).next_multiple_of(BLOCK as u64);
        let ahead = goal + goal.clamp(ALLOCATE_STEP_MIN, ALLOCATE_STEP_MAX);
        let bytes = ahead.min(limit.max(end)).next_multiple_of(BLOCK as u64);
        let grows = bytes > self.segment.allocated;
        self.segment.allocated = self.segment.allocated.max(bytes);
        grows.then_some(bytes)
    }

    /// How far the segment, written up to `end` next, should have blocks for extents.
    fn extents_end(&self, end: u64) -> u64 {
        let head = self.head.end_place();
        let same = head.segment == self.segment.index.base();
        let end = if same { end.max(u64::from(head.position)) } else { end };
        let largest = u64::from(self.extents);
        // Where batches are that large, the next one needs as much.
        if largest > EXTENT_AHEAD / 2 { end + largest.max(EXTENT_AHEAD) } else { end + end.min(EXTENT_AHEAD) }
    }

    /// Takes over what the lane wrote. Returns its bytes.
    pub(crate) fn take_written(&mut self, lane: &mut Lane<D::Chunk>, now: Now) -> usize {
        let bytes = self.tail.mark_written(lane.batches.len());
        let end = self.segment.size() + bytes as u64;
        let interval = self.settings.index_interval_bytes;
        for (header, place) in &lane.batches {
            let counted = self.segment.index.on_batch(header, place.position, interval);
            let marker = header.base_offset();
            if counted
                && header.attributes().is_control()
                && let Some(aborted) = self.producers.aborted_from(marker).next().filter(|a| a.last == marker)
            {
                self.segment.index.on_aborted(aborted);
            }
            let applied = self.written.apply(header, *place, now, interval);
            assert!(applied.is_ok(), "{}: {applied:?}", self.key);
        }
        self.ends.write_to(self.written.end());
        std::mem::swap(&mut self.segment.open, &mut lane.open);
        self.segment.sealed = false;
        self.segment.aligned = end - self.segment.open.len() as u64;
        bytes
    }

    /// Whole blocks of the indexes that wait to be written.
    pub(crate) fn full_index_blocks(&self) -> SmallVec<[IndexPart; 3]> {
        let index = &self.segment.index;
        let offsets = index.offsets.full_blocks().map(|part| (SegmentFile::Index, part));
        let times = index.times.full_blocks().map(|part| (SegmentFile::TimeIndex, part));
        let aborted = index.aborted.full_blocks().map(|part| (SegmentFile::TxnIndex, part));
        let parts = offsets.into_iter().chain(times).chain(aborted);
        parts.map(|(file, (at, bytes))| (self.file_key(file), at, bytes.to_vec())).collect()
    }

    /// The ends of the indexes, exactly as their files must end. Where nothing was aborted there is none for that.
    pub(crate) fn index_ends(&self) -> SmallVec<[IndexPart; 3]> {
        let part = |file, (at, bytes): (u64, &[u8])| (self.file_key(file), at, bytes.to_vec());
        let index = &self.segment.index;
        let mut ends = SmallVec::new();
        ends.push(part(SegmentFile::Index, index.offsets.unwritten()));
        ends.push(part(SegmentFile::TimeIndex, index.times.unwritten()));
        if !index.aborted.is_empty() {
            ends.push(part(SegmentFile::TxnIndex, index.aborted.unwritten()));
        }
        ends
    }

    /// An index file of the active segment is written up to `end`.
    pub(crate) fn index_written(&mut self, file: FileKey, end: u64) {
        if file == self.file_key(SegmentFile::Index) {
            self.segment.index.offsets.written_to(end);
        } else if file == self.file_key(SegmentFile::TimeIndex) {
            self.segment.index.times.written_to(end);
        } else if file == self.file_key(SegmentFile::TxnIndex) {
            self.segment.index.aborted.written_to(end);
        }
    }
}
