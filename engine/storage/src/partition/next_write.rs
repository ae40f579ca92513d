//! Plans a partition's next segment write and applies its result.

use std::ops::Deref;

use base::io::{BLOCK, Disk, FileName, IO_BYTES_MAX, Slice};
use base::record::BatchHeader;
use base::{Bug, Instant, Now, planted};
use smallvec::SmallVec;

use super::deferred::{DeferredRange, JournalAddress};
use super::hosted::Partition;
use super::segment_file::{FileKey, SegmentHandle};
use super::tail::TailBatchLayout;
use crate::journal::{JournalLocation, files_between};
use crate::log::names::SegmentFile;
use crate::log::segments::BatchLocation;

/// Maximum bytes gathered for one write. A single larger batch is written on its own.
const GATHER_BYTES: usize = IO_BYTES_MAX * 4;

/// A segment without extents is not preallocated until it reaches this size, in bytes.
const ALLOCATE_FROM: u64 = 64 * 1024;

/// Minimum preallocation step, in bytes. Between the minimum and the maximum, each step doubles the file.
const ALLOCATE_STEP_MIN: u64 = 256 * 1024;

/// Maximum preallocation step, in bytes.
const ALLOCATE_STEP_MAX: u64 = 64 * 1024 * 1024;

/// Bytes to preallocate beyond the log end of a partition that uses extents, because an extent can only be written to
/// allocated blocks. A segment smaller than this preallocates only its current size. After a very large batch, space
/// for another batch of that size is always preallocated.
const EXTENT_HEADROOM_BYTES: u64 = 16 * 1024 * 1024;

/// A partition that defers its writes stops preallocating for extents after this many bytes of smaller batches.
/// Otherwise every deferred byte would take space both in the journal and in the segment file.
const EXTENTS_EXPECTED_FOR_BYTES: u64 = 1024 * 1024;

/// The most journal files by which a batch may follow the previous one in its deferred range. A read searches every
/// file between two batches, and the range retains those files.
const RANGE_GAP_FILES_MAX: u64 = 8;

/// The data that a worker has gathered for one segment write.
pub(crate) struct GatheredWrite<C> {
    /// The bytes to write after `open`.
    pub(crate) slices: Vec<Slice<C>>,
    /// The number of bytes after `slices` that are already in the segment file because they were written as an
    /// extent. Blocks shared by two batches are not counted.
    pub(crate) extent_bytes: usize,
    /// The bytes after the extent. They become the new partial last block.
    pub(crate) last: SmallVec<[Slice<C>; 2]>,
    pub(crate) batches: Vec<(BatchHeader, BatchLocation)>,
    /// The total size of the batches.
    pub(crate) bytes: usize,
    /// The journal location and size of each batch that can be read back from the journal.
    pub(crate) sources: Vec<(JournalLocation, u32)>,
    /// The segment's partial last block.
    pub(crate) open: Vec<u8>,
    /// Scratch space in which the next partial last block is assembled.
    pub(crate) next_open: Vec<u8>,
    /// Copies of the new whole blocks in cache memory, with their ascending segment positions. There may be gaps.
    pub(crate) cached: Vec<(u64, C)>,
}

/// The next action for the worker that writes a partition's segment.
pub(crate) enum SegmentWriteStep<D: Disk> {
    /// All batches are written, or the partition was removed.
    Idle,
    /// Open the segment file.
    Open,
    /// Flush this directory. Extents cannot use the segment until its directory entries are durable.
    SyncDirectory(FileName),
    /// Keep the gathered bytes in memory. They do not fill a block, so no file is needed.
    Buffer,
    /// Close the active segment, because the next batch belongs to a new one.
    Roll,
    /// Write the gathered bytes at position `at`.
    Write { file: SegmentHandle<D>, at: u64 },
}

/// The kind of segment operation that failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SegmentFailure {
    /// A write or another operation whose failure does not affect earlier data.
    Write,
    /// A flush. Anything written since the last successful flush may be lost.
    Flush,
}

impl<C> GatheredWrite<C> {
    pub(crate) fn new() -> GatheredWrite<C> {
        GatheredWrite {
            slices: Vec::new(),
            extent_bytes: 0,
            last: SmallVec::new(),
            batches: Vec::new(),
            bytes: 0,
            sources: Vec::new(),
            open: Vec::new(),
            next_open: Vec::new(),
            cached: Vec::new(),
        }
    }
}

impl<C: Deref<Target = [u8]>> GatheredWrite<C> {
    /// The size of `open` and `slices` together.
    pub(crate) fn total_bytes(&self) -> usize {
        self.open.len() + self.slices.iter().map(|slice| slice.len()).sum::<usize>()
    }

    /// Fills `out` from `open` followed by `slices`, skipping the first `skip` bytes.
    pub(crate) fn copy_to(&self, skip: usize, out: &mut [u8]) {
        copy_parts(&self.open, self.slices.iter(), skip, out);
    }

    /// Returns the chunk of `cached` that holds exactly the `bytes` bytes at segment position `at`.
    pub(crate) fn cached_chunk(&self, at: u64, bytes: usize) -> Option<&C> {
        let index = self.cached.binary_search_by_key(&at, |(position, _)| *position).ok()?;
        Some(&self.cached[index].1).filter(|chunk| chunk.len() == bytes)
    }

    /// Replaces `open` with the bytes after the last full block.
    pub(crate) fn keep_open_block(&mut self) {
        let (total, mut next) = (self.total_bytes(), std::mem::take(&mut self.next_open));
        next.resize(total % BLOCK, 0);
        self.copy_to(total - next.len(), &mut next);
        self.last.iter().for_each(|slice| next.extend_from_slice(slice));
        self.next_open = std::mem::replace(&mut self.open, next);
    }
}

/// Fills `out` from `open` followed by `slices`, skipping the first `skip` bytes.
fn copy_parts<'a, C: Deref<Target = [u8]> + 'a>(
    open: &'a [u8],
    slices: impl Iterator<Item = &'a Slice<C>>,
    mut skip: usize,
    mut out: &mut [u8],
) {
    for part in std::iter::once(open).chain(slices.map(|slice| &slice[..])) {
        let rest = &part[skip.min(part.len())..];
        skip -= part.len() - rest.len();
        let bytes = rest.len().min(out.len());
        out[..bytes].copy_from_slice(&rest[..bytes]);
        out = &mut out[bytes..];
        if out.is_empty() {
            return;
        }
    }
}

/// A pending index write: the file, the position and the bytes.
pub(crate) type IndexPart = (FileKey, u64, Vec<u8>);

impl<D: Disk> Partition<D> {
    /// Returns the key of one of the active segment's files.
    pub(crate) fn file_key(&self, kind: SegmentFile) -> FileKey {
        FileKey { partition: self.key, base: self.segment.index.base(), kind }
    }

    /// Returns the name of one of the active segment's files.
    pub(crate) fn segment_file(&self, file: SegmentFile) -> FileName {
        self.file_key(file).name()
    }

    /// Gathers the next unwritten batches into `write` and returns the action to take.
    pub(crate) fn next_step(&mut self, write: &mut GatheredWrite<D::Chunk>) -> SegmentWriteStep<D> {
        write.slices.clear();
        write.batches.clear();
        write.last.clear();
        write.sources.clear();
        write.extent_bytes = 0;
        self.check();
        let base = self.segment.index.base();
        let Some(first) = self.tail.unwritten().next() else { return SegmentWriteStep::Idle };
        if first.segment != base {
            return SegmentWriteStep::Roll;
        }
        assert!(u64::from(first.position) == self.segment.size(), "{}: gap in the segment", self.key);

        let unplaced_bytes = self.gather(write);
        write.open.clear();
        write.open.extend_from_slice(&self.segment.open);

        if write.open.len() + unplaced_bytes < BLOCK
            && write.extent_bytes == 0
            && self.appends.largest_extent_bytes == 0
        {
            return SegmentWriteStep::Buffer;
        }
        let Some(file) = self.segment.file.upgrade() else { return SegmentWriteStep::Open };
        if self.appends.largest_extent_bytes > 0 && !self.segment.directory_synced {
            return SegmentWriteStep::SyncDirectory(FileName::partition_dir(self.key));
        }
        SegmentWriteStep::Write { file, at: self.segment.aligned }
    }

    /// Adds the batches that one write can cover to `write`. Returns the size of `write.slices` in bytes.
    fn gather(&self, write: &mut GatheredWrite<D::Chunk>) -> usize {
        let base = self.segment.index.base();
        let (mut count, mut bytes, mut unplaced_bytes) = (0, 0, 0);
        for batch in self.tail.unwritten() {
            let batch_bytes = batch.bytes as usize;
            let can_gather = match write.extent_bytes {
                0 => batch.segment == base && (bytes == 0 || bytes + batch_bytes <= GATHER_BYTES),
                // Once an extent has been gathered, only further batches of that extent are contiguous with the
                // gathered data.
                _ => batch.layout == TailBatchLayout::JoinedExtent,
            };
            if !can_gather {
                break;
            }

            count += 1;
            bytes += batch_bytes;
            write.sources.extend(batch.source.map(|source| (source, batch.bytes)));
            if batch.layout == TailBatchLayout::Whole {
                unplaced_bytes += batch_bytes;
                write.slices.extend_from_slice(&batch.slices);
                continue;
            }

            let unplaced = batch.unwritten_parts();
            if write.extent_bytes == 0 {
                unplaced_bytes += unplaced.first.iter().map(|slice| slice.len()).sum::<usize>();
                write.slices.extend(unplaced.first);
            }
            write.extent_bytes += unplaced.extent_bytes;
            write.last = unplaced.last;
        }
        write.bytes = bytes;

        // Each header is in a different journal frame, which has left the CPU cache by now.
        self.tail.prefetch_headers(count);
        write.batches.extend(
            self.tail
                .unwritten()
                .take(count)
                .map(|batch| (batch.header(), BatchLocation { segment: base, position: batch.position })),
        );
        unplaced_bytes
    }

    /// Fills `out` from the partial last block followed by the unwritten batches, skipping the first `skip` bytes.
    /// Unlike [`GatheredWrite::copy_to`], this includes extents.
    pub(crate) fn copy_unwritten(&self, skip: usize, out: &mut [u8]) {
        let slices = self.tail.unwritten().flat_map(|batch| {
            assert!(
                batch.layout != TailBatchLayout::HeadAndTail,
                "{}: a replayed extent is not in memory",
                self.key
            );
            &batch.slices
        });
        copy_parts(&self.segment.open, slices, skip, out);
    }

    /// Whether the next deferred blocks can extend the last deferred range: the range ends where the partial last
    /// block starts, the range's batches include all bytes of that block, and `write` is close to them in the journal.
    fn continues_deferred_range(&self, write: &GatheredWrite<D::Chunk>) -> bool {
        let (segment, last) = (&self.segment, self.deferred.as_slice().last());
        segment.deferred_to == segment.size()
            && last.is_some_and(|range| {
                (range.segment, range.end) == (segment.index.base(), segment.aligned)
                    && files_between(range.last.incarnation, write.sources[0].0.incarnation)
                        <= RANGE_GAP_FILES_MAX
            })
    }

    /// Returns the segment position of the first block in `write` that can stay in the journal instead of being
    /// written now, or `None` if there is no such block.
    pub(crate) fn deferral_start(&self, write: &GatheredWrite<D::Chunk>) -> Option<u64> {
        let (segment, continues) = (&self.segment, self.continues_deferred_range(write));
        let start = match continues || planted(Bug::DeferSharedBlock) {
            true => segment.aligned,
            false => segment.size().next_multiple_of(BLOCK as u64),
        };
        let has_block = start + BLOCK as u64 <= segment.size() + write.bytes as u64;
        (has_block && (continues || self.deferred.has_capacity(segment.index.base()))).then_some(start)
    }

    /// Records that the blocks of `write` from segment position `start` on stay in the journal as a deferred range.
    /// Returns their size in bytes.
    pub(crate) fn defer(&mut self, write: &GatheredWrite<D::Chunk>, start: u64) -> u64 {
        let [first, last] = [0, write.sources.len() - 1].map(|index| {
            let JournalLocation { incarnation, position, .. } = write.sources[index].0;
            JournalAddress { incarnation, position }
        });
        let size = self.segment.size() + write.bytes as u64;
        let end = size / BLOCK as u64 * BLOCK as u64;
        if self.continues_deferred_range(write) {
            self.deferred.extend(end, last);
        } else {
            self.deferred.push(DeferredRange { segment: self.segment.index.base(), start, end, first, last });
        }
        self.segment.deferred_to = size;
        if self.appends.totals.0 > self.appends.bytes_after_extent + EXTENTS_EXPECTED_FOR_BYTES {
            self.appends.largest_extent_bytes = 0;
        }
        end - start
    }

    /// Whether background backfill may copy the partition's deferred ranges now.
    pub(crate) fn can_backfill(&self, now: Instant) -> bool {
        !self.is_quiesced() && !self.health().is_incomplete() && self.schedule().may_backfill(now)
    }

    /// Returns the file size to allocate before appending `bytes`, or `None` if no allocation is needed. The file
    /// extends at most `ahead_max` bytes beyond that write.
    pub(crate) fn segment_growth(&mut self, bytes: usize, ahead_max: u64) -> Option<u64> {
        let end = self.segment.size() + bytes as u64;
        let has_extents = self.appends.largest_extent_bytes > 0;
        let goal = if has_extents { self.extents_end(end).min(end + ahead_max / 2) } else { end };
        if goal <= self.segment.allocated
            || ahead_max < ALLOCATE_STEP_MIN
            || (end < ALLOCATE_FROM && !has_extents)
        {
            return None;
        }
        let limit = u64::from(self.settings.segment_bytes).next_multiple_of(BLOCK as u64);
        // Start with small steps again after a deferred range. If deferral resumes, the preallocated blocks stay unused
        // while their bytes take space in the journal.
        let deferred = self.deferred.overlapping(self.segment.index.base(), 0..u64::MAX).last();
        let written = goal.saturating_sub(deferred.map_or(0, |range| range.end));
        let ahead = (goal + written.clamp(ALLOCATE_STEP_MIN, ALLOCATE_STEP_MAX)).min(end + ahead_max);
        let bytes = ahead.min(limit.max(end)).next_multiple_of(BLOCK as u64);
        let grows = bytes > self.segment.allocated;
        self.segment.allocated = self.segment.allocated.max(bytes);
        grows.then_some(bytes)
    }

    /// Returns the position up to which the segment file must be preallocated for future extents, given that the next
    /// write ends at `end`.
    fn extents_end(&self, end: u64) -> u64 {
        let head = self.head.end_place();
        let is_same_segment = head.segment == self.segment.index.base();
        let end = if is_same_segment { end.max(u64::from(head.position)) } else { end };
        let largest = u64::from(self.appends.largest_extent_bytes);
        // After a very large batch, expect another of the same size.
        if largest > EXTENT_HEADROOM_BYTES / 2 {
            end + largest.max(EXTENT_HEADROOM_BYTES)
        } else {
            end + end.min(EXTENT_HEADROOM_BYTES)
        }
    }

    /// Applies a completed write to the tail, indexes and offsets. Returns the size of its batches in bytes.
    pub(crate) fn apply_write(&mut self, write: &mut GatheredWrite<D::Chunk>, now: Now) -> usize {
        let bytes = self.tail.mark_written(write.batches.len());
        let end = self.segment.size() + bytes as u64;
        let interval = self.settings.index_interval_bytes;
        for (header, place) in &write.batches {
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
        self.offsets.mark_written_to(self.written.end());
        std::mem::swap(&mut self.segment.open, &mut write.open);
        self.segment.sealed = false;
        self.segment.aligned = end - self.segment.open.len() as u64;
        bytes
    }

    /// Returns the full index blocks that have not been written yet.
    pub(crate) fn full_index_blocks(&self) -> SmallVec<[IndexPart; 3]> {
        let index = &self.segment.index;
        let offsets = index.offsets.full_blocks().map(|part| (SegmentFile::Index, part));
        let times = index.times.full_blocks().map(|part| (SegmentFile::TimeIndex, part));
        let aborted = index.aborted.full_blocks().map(|part| (SegmentFile::TxnIndex, part));
        let parts = offsets.into_iter().chain(times).chain(aborted);
        parts.map(|(file, (at, bytes))| (self.file_key(file), at, bytes.to_vec())).collect()
    }

    /// Returns the unwritten remainder of each index, without padding. The transaction index is omitted if it is empty.
    pub(crate) fn index_remainders(&self) -> SmallVec<[IndexPart; 3]> {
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

    /// Records that an index file of the active segment is written up to position `end`.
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
