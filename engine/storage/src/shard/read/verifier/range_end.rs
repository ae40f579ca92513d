//! Finds the end of a corrupt range.
//!
//! Searching for bytes that look like a batch is unsafe, because a client can embed such bytes in a record. Only the
//! broker writes the offset index, so the range ends at the first valid indexed batch after the corruption.
//!
//! The range is narrowed to one batch if that batch's length field, which its CRC does not cover, leads to valid
//! batches that are contiguous in position and offset up to exactly the indexed batch. Bytes inside a record cannot
//! pass this test, because no offsets are left for them.

use base::Offset;
use base::io::{BLOCK, Disk, DiskResult, IO_BYTES_MAX};
use base::record::HEADER_BYTES;
use futures_util::FutureExt;

use super::quarantine::VERIFY_BYTES;
use super::state::SegmentVerifier;
use crate::log::index::{Entry, OffsetEntry};
use crate::log::integrity::{self, Expectation};
use crate::log::names::SegmentFile;
use crate::log::scan::{HeaderScanner, Step};
use crate::log::{CorruptRange, CorruptionCause};
use crate::shard::read::fetched::FetchError;
use crate::shard::read::segment_reader::source::SegmentSource;

/// The maximum number of offset index bytes to read. If no later index entry is found, a corrupt range extends to the
/// end of the segment.
const INDEX_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// After this many index entries have pointed to invalid batches, the search doubles the number of entries that it
/// skips each time.
const LINEAR_ATTEMPTS_MAX: usize = 16;

/// The result of searching for the first valid batch after corruption.
enum NextValidBatch {
    /// The batch's file position and base offset.
    At(u64, Offset),
    /// No later indexed batch is valid.
    NotFound,
    /// The search gave up, because it reached the rate limit on extra reads after a read error.
    Unknown,
}

impl<D: Disk> SegmentVerifier<D> {
    /// Returns the corrupt range that starts at `position` and offset `first`. It extends to the next batch known to be
    /// genuine and valid, or to the end of the segment.
    pub(in crate::shard) async fn find_corrupt_range(
        &self,
        source: &SegmentSource<D>,
        position: u64,
        first: Offset,
        cause: CorruptionCause,
    ) -> Result<CorruptRange, FetchError> {
        // Use the segment's end as of when `source` was opened. Batches appended since then are valid and lie beyond
        // that end.
        let segment_end = (source.end, source.end_offset);
        let (known, cause) = match self.find_next_valid_batch(source, position, first).await? {
            NextValidBatch::At(at, offset) => (Some((at, offset)), cause),
            NextValidBatch::NotFound => (Some(segment_end), cause),
            // Mark the rest of the segment as unreadable, so that it is checked again later.
            NextValidBatch::Unknown => (None, CorruptionCause::Unreadable),
        };
        let range_end = match known {
            Some(end) => self.narrow_corrupt_range(source, (position, first), end).await?.unwrap_or(end),
            None => segment_end,
        };
        let (end_position, end) = range_end;
        Ok(CorruptRange {
            segment: source.base,
            position: position as u32,
            end_position: end_position as u32,
            first,
            end,
            found_at: self.clock.now().wall,
            cause,
        })
    }

    async fn find_next_valid_batch(
        &self,
        source: &SegmentSource<D>,
        position: u64,
        first: Offset,
    ) -> Result<NextValidBatch, FetchError> {
        let entries = self.read_offset_index(source).await?;
        let is_after = |e: &&OffsetEntry| u64::from(e.position) > position && e.offset(source.base) >= first;
        let candidates: Vec<OffsetEntry> = entries.iter().filter(is_after).copied().collect();
        // Search linearly at first, then exponentially, and finally bisect the entries that were skipped.
        let (mut at, mut step, mut tried) = (0, 1, 0);
        let (mut untried, mut end, mut valid) = (0, 0, None);
        while valid.is_none() && untried < candidates.len() {
            let here = at.min(candidates.len() - 1);
            if !self.segment_reader.has_probes(source.key) {
                return Ok(NextValidBatch::Unknown);
            }
            match self.verify_indexed_batch(source, candidates[here], first).boxed_local().await? {
                Some(base) => (end, valid) = (here, Some(base)),
                None => {
                    untried = here + 1;
                    tried += 1;
                    step *= if tried < LINEAR_ATTEMPTS_MAX { 1 } else { 2 };
                    at = here + step;
                }
            }
        }
        let Some(mut base) = valid else { return Ok(NextValidBatch::NotFound) };
        while untried < end && self.segment_reader.has_probes(source.key) {
            let middle = untried.midpoint(end);
            match self.verify_indexed_batch(source, candidates[middle], first).boxed_local().await? {
                Some(found) => (end, base) = (middle, found),
                None => untried = middle + 1,
            }
        }
        Ok(NextValidBatch::At(u64::from(candidates[end].position), base))
    }

    /// Tries to narrow a corrupt range to its first batch. Returns the end of that batch if only valid batches lie
    /// between it and `end`.
    async fn narrow_corrupt_range(
        &self,
        source: &SegmentSource<D>,
        (position, first): (u64, Offset),
        end: (u64, Offset),
    ) -> Result<Option<(u64, Offset)>, FetchError> {
        // Never narrow the range in a log with offset gaps, because a forged batch inside a record could use the
        // missing offsets and pass the check.
        if self.table.borrow().by_key(source.key).is_none_or(|p| p.may_have_gaps()) {
            return Ok(None);
        }
        let Some(slices) = self.segment_reader.try_read_blocks(source, position, HEADER_BYTES).await? else {
            return Ok(None);
        };
        let found = match HeaderScanner::new(&slices, position, end.0, first).next() {
            Ok(Step::Batch(found)) if found.header.base_offset() == first => found,
            _ => return Ok(None),
        };
        let (at, next) = (position + found.bytes as u64, found.header.next_offset());
        let between = end.0.saturating_sub(at) as usize;
        if between == 0 || between > VERIFY_BYTES || next >= end.1 {
            return Ok(None);
        }
        let Some(slices) = self.segment_reader.try_read_blocks(source, at, between).await? else {
            return Ok(None);
        };
        let partition = self.table.hosted(source.key)?;
        let expectation =
            Expectation { next, below: source.end_offset, gaps: false, epochs: partition.epochs() };
        let checked = integrity::check(&slices, at, end.0, between, expectation);
        Ok((checked.bytes == between && checked.next == end.1).then_some((at, next)))
    }

    /// Returns the base offset of the batch that an index entry points to, if that batch matches the entry, is valid
    /// and does not start below `offset_min`.
    pub(super) async fn verify_indexed_batch(
        &self,
        source: &SegmentSource<D>,
        entry: OffsetEntry,
        offset_min: Offset,
    ) -> Result<Option<Offset>, FetchError> {
        let position = u64::from(entry.position);
        if position + HEADER_BYTES as u64 > source.end {
            return Ok(None);
        }
        let Some(slices) = self.segment_reader.try_read_blocks(source, position, HEADER_BYTES).await? else {
            return Ok(None);
        };
        let found = match HeaderScanner::new(&slices, position, source.end, offset_min).next() {
            Ok(Step::Batch(found)) if found.header.last_offset() == entry.offset(source.base) => found,
            _ => return Ok(None),
        };
        let Some(slices) = self.segment_reader.try_read_blocks(source, position, found.bytes).await? else {
            return Ok(None);
        };
        let partition = self.table.hosted(source.key)?;
        let base = found.header.base_offset();
        let expectation =
            Expectation { next: base, below: source.end_offset, gaps: false, epochs: partition.epochs() };
        let checked = integrity::check(&slices, position, source.end, found.bytes, expectation);
        Ok((checked.bytes == found.bytes).then_some(base))
    }

    /// Returns a segment's offset index entries, as far as they can be read. A fault of the environment is an error,
    /// because without the index the quarantine would cover the rest of the segment.
    async fn read_offset_index(&self, source: &SegmentSource<D>) -> DiskResult<Vec<OffsetEntry>> {
        let (on_disk, buffered) = {
            let table = self.table.borrow();
            let active = table.by_key(source.key).filter(|p| p.segment().index.base() == source.base);
            match active.map(|p| p.segment().index.offsets.unwritten()) {
                Some((at, buffered)) => (at, buffered.to_vec()),
                None => (INDEX_BYTES_MAX, Vec::new()),
            }
        };

        let mut bytes = Vec::new();
        match self.read_offset_index_bytes(source, on_disk, &mut bytes).await {
            Err(error) if error.fault.is_environmental() => return Err(error),
            _ => bytes.extend(buffered),
        }
        Ok(bytes.chunks_exact(OffsetEntry::BYTES).map(OffsetEntry::read).collect())
    }

    async fn read_offset_index_bytes(
        &self,
        source: &SegmentSource<D>,
        end: u64,
        bytes: &mut Vec<u8>,
    ) -> DiskResult<()> {
        let file = self
            .segment_reader
            .read_handle(source.key, source.revision, source.base, SegmentFile::Index)
            .await?;

        let end = end.min(INDEX_BYTES_MAX);
        while (bytes.len() as u64) < end {
            let left = (end - bytes.len() as u64).min(IO_BYTES_MAX as u64) as usize;
            let want = left.next_multiple_of(BLOCK);
            let chunk = self.env.disk.read(&file, bytes.len() as u64, want).await?;
            bytes.extend_from_slice(&chunk[..chunk.len().min(left)]);
            if chunk.is_empty() || !bytes.len().is_multiple_of(BLOCK) {
                break;
            }
        }
        Ok(())
    }
}
