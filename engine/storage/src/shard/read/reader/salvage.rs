//! Reads the valid batches around corruption, for a copy of records that are about to be deleted.
//!
//! A fetch passes corruption only by its quarantined range. An incomplete replica has no such ranges, and one that was
//! found when the probes had run out covers the rest of its segment.

use std::ops::Range;

use base::io::{Disk, DiskError, DiskFault, DiskOp, DiskResult, FileName};
use base::record::{BatchHeader, HEADER_BYTES};
use base::{Offset, PartitionKey};
use futures_util::FutureExt;

use super::state::LogReader;
use crate::log::CorruptionCause;
use crate::log::names::SegmentFile;
use crate::log::scan::{HeaderScanner, Step};
use crate::partition::cursors::ReadCursor;
use crate::partition::health::UnreadablePart;
use crate::partition::probes::PROBE_WINDOW;
use crate::shard::read::fetched::FetchError;
use crate::shard::read::segment_reader::source::SegmentSource;
use crate::shard::read::verifier::quarantine::RangeVerification;

const EIO: i32 = 5;

/// A file position, and the offset that is expected there.
type Boundary = (u64, Offset);

impl<D: Disk> LogReader<D> {
    /// Returns the first valid batches within `offsets` in the segment where they start, and the offset at which to
    /// continue. Records that fail with an I/O error are left out if `on_unreadable` succeeds.
    pub(in crate::shard) async fn salvage_batches(
        &self,
        key: PartitionKey,
        offsets: Range<Offset>,
        on_unreadable: impl Fn(UnreadablePart, DiskError) -> DiskResult<()>,
    ) -> Result<(Vec<u8>, Offset), FetchError> {
        let source = self.segment_reader.open_source_containing(key, offsets.start).await?;
        let cursor = self.table.hosted(key)?.cursors().find(offsets.start);
        let mut at = match cursor.filter(|cursor| cursor.segment == source.base) {
            Some(cursor) => (cursor.position, offsets.start),
            None => self.verifier.find_valid_start(&source, offsets.start).await?,
        };
        while at.0 < source.end && at.1 < offsets.end {
            // Without probes, the blocks next to a bad one look unreadable too.
            while !self.segment_reader.has_probes(key) {
                self.table.hosted(key)?;
                self.env.disk.sleep(PROBE_WINDOW).await;
            }
            let (valid_end, flaw) = self.verify_some(&source, at).await?;
            if valid_end.0 > at.0 {
                if valid_end.1 <= offsets.start {
                    at = valid_end;
                } else if let Some(batches) = self.read_valid(&source, at.0, valid_end, &offsets).await? {
                    return Ok((batches, valid_end.1));
                }
                continue;
            }
            let cause = flaw.expect("only corruption stops a verification at its start");
            let resume = self.end_of_corruption(&source, at, cause).await?;
            if !self.segment_reader.has_probes(key) {
                continue;
            }
            if resume.1 > offsets.start && !cause.is_lasting() {
                let file = FileName::partition_dir(key).join(SegmentFile::Log.name(source.base));
                let error = DiskError { op: DiskOp::Read, file, fault: DiskFault::Io, errno: EIO };
                on_unreadable(UnreadablePart::Records { first: at.1, end: resume.1 }, error)?;
            } else if resume.1 > offsets.start {
                tracing::error!(topic = %self.env.topic_name(key), partition = %key, from = at.1.0, next = resume.1.0, cause = cause.name(), "unreadable records cannot be set aside; skipping them");
            }
            at = resume;
        }
        Ok((Vec::new(), source.end_offset.min(offsets.end)))
    }

    /// Verifies one read's worth of batches. Returns the end of the valid ones, and any corruption there.
    async fn verify_some(
        &self,
        source: &SegmentSource<D>,
        (start, first): Boundary,
    ) -> Result<(Boundary, Option<CorruptionCause>), FetchError> {
        Ok(match self.verifier.verify_range(source, start, first, |reached, _| reached > start).await? {
            RangeVerification::Valid { position, next } => ((position, next), None),
            RangeVerification::Corrupt { position, next, cause } => ((position, next), Some(cause)),
        })
    }

    /// Finds the next valid batch. The corrupt batch's own header is tried before the index, which may be missing.
    async fn end_of_corruption(
        &self,
        source: &SegmentSource<D>,
        (position, first): Boundary,
        cause: CorruptionCause,
    ) -> Result<Boundary, FetchError> {
        let known = self.table.hosted(source.key)?.corrupt_ranges().holding(first).copied();
        if let Some(range) = known.filter(|range| range.segment == source.base && range.cause.is_lasting()) {
            return Ok((range.end_position.into(), range.end));
        }
        if let Some(slices) = self.segment_reader.try_read_blocks(source, position, HEADER_BYTES).await?
            && let Ok(Step::Batch(found)) = HeaderScanner::new(&slices, position, source.end, first).next()
            && let after = (position + found.bytes as u64, found.header.next_offset())
            && self.verify_some(source, after).await?.0 > after
        {
            return Ok(after);
        }
        let range = self.verifier.find_corrupt_range(source, position, first, cause).boxed_local().await?;
        Ok((range.end_position.into(), range.end))
    }

    /// Reads verified batches, and keeps those within `offsets`. Returns `None` if they have become unreadable.
    async fn read_valid(
        &self,
        source: &SegmentSource<D>,
        start: u64,
        (position, offset): Boundary,
        offsets: &Range<Offset>,
    ) -> Result<Option<Vec<u8>>, FetchError> {
        let read = self.segment_reader.try_read_blocks(source, start, (position - start) as usize).await?;
        let Some(slices) = read else { return Ok(None) };
        let bytes = slices.iter().map(|slice| &slice[..]).collect::<Vec<_>>().concat();
        let (mut rest, mut kept) = (&bytes[..], Vec::new());
        while let Some(header) = BatchHeader::peek(rest)
            && let Some((batch, after)) = header.total_bytes().and_then(|len| rest.split_at_checked(len))
        {
            if header.next_offset() > offsets.start && header.base_offset() < offsets.end {
                kept.extend_from_slice(batch);
            }
            rest = after;
        }
        // Without an index, each later read would scan the segment from its start.
        let mut table = self.table.borrow_mut();
        if let Some(partition) = table.slot(source.key).and_then(|slot| table.partition(slot))
            && position < source.end
            && partition.revision() == source.revision
        {
            let at = self.env.disk.now();
            partition.cursors_mut().record(ReadCursor { offset, segment: source.base, position, at });
        }
        Ok(rest.is_empty().then_some(kept))
    }
}
