//! Scans the batch headers of a segment to find individual batches.
//!
//! A walk starts at a valid batch and skips corrupt ranges, whether already quarantined or newly found. Every header is
//! checked against the log's offsets and leader epochs. The CRC is checked only when the caller reads the whole batch,
//! so all returned bytes are verified. A skipped batch may be corrupt, and is then treated as absent.

use base::Offset;
use base::io::{Disk, DiskError, Slice};
use futures_util::FutureExt;

use super::quarantine::CORRUPTIONS_PER_READ_MAX;
use super::state::SegmentVerifier;
use crate::log::CorruptRange;
use crate::log::integrity::{self, Expectation};
use crate::log::scan::{CorruptBatch, GapCheck, HeaderScanner, ScannedBatch, Step};
use crate::shard::read::fetched::FetchError;
use crate::shard::read::segment_reader::range::ReadRange;
use crate::shard::read::segment_reader::source::SegmentSource;

/// Bytes read from the segment per step.
const WALK_BYTES: usize = 256 * 1024;

/// The state of a scan over one segment's batch headers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HeaderWalk {
    /// The file position and base offset of the valid batch where the walk started, or resumed after corruption.
    valid_start: (u64, Offset),
    /// The file position and expected base offset of the next batch.
    at: (u64, Offset),
    /// How often the walk has found corruption that was not yet quarantined.
    corruptions_found: usize,
    /// The first corrupt range that the walk skipped.
    first_skipped: Option<CorruptRange>,
}

impl HeaderWalk {
    fn from(start: (u64, Offset)) -> HeaderWalk {
        HeaderWalk { valid_start: start, at: start, corruptions_found: 0, first_skipped: None }
    }

    fn resume_after(&mut self, range: CorruptRange) {
        let start = (u64::from(range.end_position), range.end);
        // Extend the recorded range back to the scan's current offset, because one step may skip several corrupt
        // ranges.
        self.first_skipped.get_or_insert(CorruptRange { first: range.first.min(self.at.1), ..range });
        (self.valid_start, self.at) = (start, start);
    }

    /// Returns the first corrupt range that the walk skipped, if it begins below `end`.
    pub(crate) fn skipped_below(&self, end: Offset) -> Option<CorruptRange> {
        self.first_skipped.filter(|range| range.first < end)
    }

    /// Advances past the batch that was found last.
    pub(crate) fn advance_past(&mut self, found: &ScannedBatch) {
        self.at = (found.position + found.bytes as u64, found.header.next_offset());
    }
}

impl<D: Disk> SegmentVerifier<D> {
    /// Starts a scan of batch headers at a valid batch at or before the offset `near`.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub(in crate::shard) async fn start_header_walk(
        &self,
        source: &SegmentSource<D>,
        near: Offset,
    ) -> Result<HeaderWalk, FetchError> {
        Ok(HeaderWalk::from(self.find_valid_start(source, near).await?))
    }

    /// Advances the walk to the next batch that `wanted` accepts. Returns `None` at the end of the segment.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub(in crate::shard) async fn find_batch(
        &self,
        source: &SegmentSource<D>,
        walk: &mut HeaderWalk,
        mut wanted: impl FnMut(&ScannedBatch) -> bool,
    ) -> Result<Option<ScannedBatch>, FetchError> {
        let mut want = WALK_BYTES;
        while walk.at.0 < source.end {
            let position = walk.at.0;
            if let Some(range) = self.quarantined_range_at(source, position) {
                walk.resume_after(range);
                continue;
            }
            // Stop before the next quarantined range, which may be unreadable.
            let end =
                self.next_quarantined_position(source, position).map_or(source.end, |at| at.min(source.end));
            let len = want.min((end - position) as usize);
            let ReadRange { slices, read_error } =
                self.segment_reader.read_prefix(source, position, len).await?;

            let mut headers = HeaderScanner::new(&slices, position, end, source.base);
            let is_corrupt = loop {
                match self.next_checked_header(source, &mut headers, walk.at.1)? {
                    Ok(Step::Batch(found)) if wanted(&found) => return Ok(Some(found)),
                    Ok(Step::Batch(found)) => walk.advance_past(&found),
                    Ok(Step::More { position: at }) => {
                        // A header extends past the bytes that were read, possibly into an unreadable block.
                        let is_stalled = at == position;
                        want = if is_stalled { want * 2 } else { WALK_BYTES };
                        break is_stalled && read_error.is_some();
                    }
                    Ok(Step::End) => break false,
                    Err(_) => break true,
                }
            };
            if is_corrupt {
                self.skip_corruption(source, walk, read_error).boxed_local().await?;
            }
        }
        Ok(None)
    }

    /// Reads and verifies the walk's current batch. If it is corrupt, skips the corrupt range and returns `None`.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub(in crate::shard) async fn read_verified_batch(
        &self,
        source: &SegmentSource<D>,
        walk: &mut HeaderWalk,
        found: &ScannedBatch,
    ) -> Result<Option<Vec<u8>>, FetchError> {
        let ReadRange { slices, read_error } =
            self.segment_reader.read_prefix(source, found.position, found.bytes).await?;
        let next = found.header.base_offset();
        let is_valid = {
            let partition = self.table.hosted(source.key)?;
            let expectation =
                Expectation { next, below: source.end_offset, gaps: false, epochs: partition.epochs() };
            integrity::check(&slices, found.position, source.end, found.bytes, expectation).bytes
                == found.bytes
        };
        if is_valid {
            return Ok(Some(
                slices.iter().flat_map(|slice| slice.iter().copied()).take(found.bytes).collect(),
            ));
        }
        walk.at = (found.position, next);
        self.skip_corruption(source, walk, read_error).boxed_local().await?;
        Ok(None)
    }

    /// Quarantines the corruption at the walk's position and resumes after it. `read_error` is the error that ended the
    /// last read early, if any.
    async fn skip_corruption(
        &self,
        source: &SegmentSource<D>,
        walk: &mut HeaderWalk,
        read_error: Option<DiskError>,
    ) -> Result<(), FetchError> {
        walk.corruptions_found += 1;
        let range = match walk.corruptions_found > CORRUPTIONS_PER_READ_MAX {
            true => Err(CorruptBatch { position: walk.at.0 }.into()),
            false => self.quarantine_up_to(source, walk.valid_start, walk.at.0).await,
        };
        let range = match (range, read_error) {
            // The disk error was transient and the data is valid. Return the disk error, which clients retry, because
            // CORRUPT_MESSAGE is fatal to a consumer.
            (Err(FetchError::Corrupt(_)), Some(error)) => return Err(error.into()),
            (range, _) => range?,
        };
        walk.resume_after(range);
        Ok(())
    }

    /// Like [`HeaderScanner::next`], but also checks the batch's leader epoch and offsets, given that `next` is expected.
    fn next_checked_header(
        &self,
        source: &SegmentSource<D>,
        headers: &mut HeaderScanner<'_, Slice<D::Chunk>>,
        next: Offset,
    ) -> Result<Result<Step, CorruptBatch>, FetchError> {
        let found = match headers.next() {
            Ok(Step::Batch(found)) => found,
            other => return Ok(other),
        };
        let position = found.position;

        let partition = self.table.hosted(source.key)?;
        let expectation = Expectation {
            next,
            below: source.end_offset,
            gaps: partition.may_have_gaps(),
            epochs: partition.epochs(),
        };
        if integrity::header_flaw(&found.header, expectation).is_some() {
            return Ok(Err(CorruptBatch { position }));
        }

        Ok(match headers.check_gap(&found.header, next) {
            GapCheck::Passed => Ok(Step::Batch(found)),
            GapCheck::Overlaps => Err(CorruptBatch { position }),
            GapCheck::NeedsNextHeader => Ok(Step::More { position }),
        })
    }
}
