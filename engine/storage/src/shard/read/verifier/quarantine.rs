//! Confirms and quarantines corruption that a reader or the scrubber finds in a segment.
//!
//! A quarantined range is never read by fetches, truncated, or overwritten by appends. The batches before and after
//! it are still served. A range that was only unreadable is retried after [`UNREADABLE_RETRY_MS`]. The end of a range
//! is found from the offset index and not by searching for a batch header, because a client can embed bytes that look
//! like a batch in a record.

use base::io::{Disk, DiskError, DiskFault};
use base::{Offset, PartitionKey};
use futures_util::FutureExt;

use super::state::SegmentVerifier;
use crate::log::integrity::{self, Expectation, IntegrityStop, VerifiedPrefix};
use crate::log::scan::ExpectedBatch;
use crate::log::{CorruptRange, CorruptionCause};
use crate::partition::revision::SwapState;
use crate::shard::read::fetched::FetchError;
use crate::shard::read::segment_reader::range::ReadRange;
use crate::shard::read::segment_reader::source::SegmentSource;

/// Bytes verified per read, unless a batch is larger. Reads this small need no memory reservation.
pub(crate) const VERIFY_BYTES: usize = 120 * 1024;

/// The maximum number of new corrupt ranges that one read handles before it fails.
pub(crate) const CORRUPTIONS_PER_READ_MAX: usize = 4;

/// The number of index entries to try, going backwards, in search of a valid batch. After that, the scan starts at
/// the beginning of the segment.
const INDEX_ATTEMPTS_MAX: usize = 8;

/// How long an unreadable range stays quarantined before it is retried.
const UNREADABLE_RETRY_MS: i64 = 10_000;

fn is_due_for_retry(range: &CorruptRange, now_ms: i64) -> bool {
    !range.cause.is_lasting() && now_ms - range.found_at.0 >= UNREADABLE_RETRY_MS
}

/// A known corruption on this core.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KnownCorruption {
    /// A corrupt range of a segment, whose records are quarantined.
    Range(PartitionKey, CorruptRange),
    /// Journal corruption ended the partition's log at this offset. Later records remain in the journal file that was
    /// set aside, and the partition rejects appends.
    Journal(PartitionKey, Offset),
}

/// The readable span around an offset, bounded by the nearest quarantined ranges.
pub(crate) struct ReadableSpan {
    /// The last quarantined range below the offset.
    before: Option<CorruptRange>,
    /// The first quarantined range above the offset.
    after: Option<CorruptRange>,
}

impl ReadableSpan {
    /// Limits a reader's end offset to the start of the next quarantined range.
    pub(crate) fn clamp_end(&self, below: Offset) -> Offset {
        self.after.map_or(below, |range| range.first.min(below))
    }

    /// Returns the earliest file position at which a scan of `segment` may start, and the offset expected there.
    pub(crate) fn scan_start(&self, segment: Offset) -> (u64, ExpectedBatch) {
        let previous = self.before.filter(|r| r.segment == segment);
        previous.map_or((0, ExpectedBatch::From(segment)), |r| {
            (u64::from(r.end_position), ExpectedBatch::From(r.end))
        })
    }

    /// Limits `source` to the bytes before the next quarantined range.
    pub(crate) fn limit<D: Disk>(&self, source: &mut SegmentSource<D>) {
        if let Some(range) = self.after.filter(|r| r.segment == source.base) {
            source.end_at(u64::from(range.position));
        }
    }

    /// Returns the first offset of the next quarantined range, if it is in `segment`.
    pub(crate) fn end_in_segment(&self, segment: Offset) -> Option<Offset> {
        self.after.filter(|r| r.segment == segment).map(|range| range.first)
    }
}

/// The result of verifying part of a segment.
pub(crate) enum RangeVerification {
    /// All checked batches are valid.
    Valid {
        /// The file position of the next batch.
        position: u64,
        /// The expected base offset of the next batch.
        next: Offset,
    },
    /// The data at `position` is corrupt. The checked batches before it are valid.
    Corrupt {
        /// The file position of the corruption.
        position: u64,
        /// The offset expected at that position.
        next: Offset,
        /// The check that failed.
        cause: CorruptionCause,
    },
}

impl<D: Disk> SegmentVerifier<D> {
    /// Returns all known corruption on this core.
    #[must_use]
    pub fn known_corruptions(&self) -> Vec<KnownCorruption> {
        let table = self.table.borrow();
        let mut parts = Vec::new();
        for partition in table.unhealthy_partitions() {
            let ranges = partition.corrupt_ranges().as_slice().iter();
            parts.extend(ranges.map(|range| KnownCorruption::Range(partition.key(), *range)));
            if partition.health().is_quarantined() {
                parts.push(KnownCorruption::Journal(partition.key(), partition.head().end()));
            }
        }
        parts
    }

    /// Returns the readable span around the offset `from`.
    ///
    /// # Errors
    /// [`FetchError::Quarantined`] if `from` is in a quarantined range.
    pub(in crate::shard) fn readable_span(
        &self,
        key: PartitionKey,
        from: Offset,
    ) -> Result<ReadableSpan, FetchError> {
        let now = self.clock.now().wall.0;
        let mut table = self.table.borrow_mut();
        let slot = table.slot(key).ok_or(FetchError::UnknownPartition)?;
        let ranges = table.partition(slot).ok_or(FetchError::UnknownPartition)?.corrupt_ranges_mut();
        if let Some(range) = ranges.holding(from).copied() {
            if !is_due_for_retry(&range, now) {
                return Err(FetchError::Quarantined(range));
            }
            ranges.remove(from);
        }
        Ok(ReadableSpan { before: ranges.before(from).copied(), after: ranges.after(from).copied() })
    }

    /// Lifts the quarantine of a segment's unreadable ranges that are due for a retry. Used before reading a whole
    /// segment.
    pub(in crate::shard) fn retry_unreadable_ranges(&self, key: PartitionKey, segment: Offset) {
        let now = self.clock.now().wall.0;
        let mut table = self.table.borrow_mut();
        let Some(partition) = table.slot(key).and_then(|slot| table.partition(slot)) else { return };
        let is_due = |range: &&CorruptRange| range.segment == segment && is_due_for_retry(range, now);
        while let Some(first) =
            partition.corrupt_ranges().as_slice().iter().find(is_due).map(|range| range.first)
        {
            partition.corrupt_ranges_mut().remove(first);
        }
    }

    /// After a failed read of `bytes` at offset `from`, verifies that data on disk and quarantines the first corrupt
    /// range. Returns false if the data is valid or the range could not be quarantined.
    ///
    /// # Errors
    /// The segment could not be checked, because the partition is gone or the disk timed out.
    pub(in crate::shard) async fn examine_failed_read(
        &self,
        key: PartitionKey,
        from: Offset,
        bytes: usize,
    ) -> Result<bool, FetchError> {
        let (base, revision) = {
            let partition = self.table.hosted(key)?;
            let Some(segment) = partition.written().find(from) else { return Ok(false) };
            (segment.base, partition.revision())
        };
        let source = match self.segment_reader.open_source(key, base).await {
            Ok(source) => source,
            Err(FetchError::Disk(error)) => return self.quarantine_segment(key, revision, base, error),
            Err(error) => return Err(error),
        };
        let (position, next) = self.find_valid_start(&source, from).await?;
        let mut read_start = None;
        let should_stop = |at, next| next > from && at >= *read_start.get_or_insert(at) + bytes as u64;
        match self.verify_range(&source, position, next, should_stop).await? {
            RangeVerification::Valid { .. } => Ok(false),
            RangeVerification::Corrupt { position, next, cause } => {
                let range = self.find_corrupt_range(&source, position, next, cause).boxed_local().await?;
                Ok(self.quarantine_range(key, source.revision, range))
            }
        }
    }

    /// Quarantines the corruption that a scan from `valid_start` hit at `position`, and returns the range after which
    /// the scan resumes. The corruption may begin before `position` if the scan followed a corrupt header.
    ///
    /// # Errors
    /// See [`SegmentVerifier::examine_failed_read`]. Returns [`FetchError::Corrupt`] if no corruption is confirmed.
    pub(in crate::shard) async fn quarantine_up_to(
        &self,
        source: &SegmentSource<D>,
        valid_start: (u64, Offset),
        position: u64,
    ) -> Result<CorruptRange, FetchError> {
        let (mut at, mut next) = valid_start;
        loop {
            let result = self.verify_range(source, at, next, |reached, _| reached > position).await?;
            let RangeVerification::Corrupt { position: corrupt_at, next: expected, cause } = result else {
                // The disk is valid, so the scan may have used a corrupt cached page, which would fail every retry.
                self.segment_reader.invalidate_corrupt(source.key);
                return Err(crate::log::scan::CorruptBatch { position }.into());
            };
            let range = match self.quarantined_range_at(source, corrupt_at) {
                Some(range) => range,
                None => {
                    let range =
                        self.find_corrupt_range(source, corrupt_at, expected, cause).boxed_local().await?;
                    if !self.quarantine_range(source.key, source.revision, range) {
                        return Err(crate::log::scan::CorruptBatch { position: corrupt_at }.into());
                    }
                    range
                }
            };
            (at, next) = (u64::from(range.end_position), range.end);
            if at > position || corrupt_at >= position {
                return Ok(range);
            }
        }
    }

    pub(in crate::shard) fn quarantined_range_at(
        &self,
        source: &SegmentSource<D>,
        position: u64,
    ) -> Option<CorruptRange> {
        let table = self.table.borrow();
        table.by_key(source.key)?.corrupt_ranges().at(source.base, position).copied()
    }

    /// Returns the file position of the segment's first quarantined range after `position`.
    pub(in crate::shard) fn next_quarantined_position(
        &self,
        source: &SegmentSource<D>,
        position: u64,
    ) -> Option<u64> {
        let table = self.table.borrow();
        let ranges = table.by_key(source.key)?.corrupt_ranges().as_slice().iter();
        let mut begins = ranges.filter(|r| r.segment == source.base).map(|r| u64::from(r.position));
        begins.find(|begin| *begin > position)
    }

    /// Opens a segment for reading. If its file is missing, quarantines the segment for repair and returns the error.
    pub(in crate::shard) async fn open_source_or_quarantine(
        &self,
        key: PartitionKey,
        base: Offset,
    ) -> Result<SegmentSource<D>, FetchError> {
        let revision = self.table.hosted(key)?.revision();
        let source = self.segment_reader.open_source(key, base).await;
        if let Err(FetchError::Disk(error)) = &source
            && error.fault == DiskFault::NotFound
        {
            self.quarantine_segment(key, revision, base, error.clone())?;
        }
        source
    }

    /// Quarantines a whole segment whose file is missing or cannot be opened.
    pub(in crate::shard) fn quarantine_segment(
        &self,
        key: PartitionKey,
        revision: u64,
        base: Offset,
        error: DiskError,
    ) -> Result<bool, FetchError> {
        let cause = match error.fault {
            DiskFault::NotFound => CorruptionCause::Missing,
            DiskFault::Io => CorruptionCause::Unreadable,
            _ => return Err(error.into()),
        };
        let range = {
            let partition = self.table.hosted(key)?;
            let Some(segment) = partition.written().find(base).filter(|s| s.base == base) else {
                return Ok(false);
            };
            CorruptRange {
                segment: base,
                position: 0,
                end_position: segment.bytes,
                first: base,
                end: partition.written().end_of(base),
                found_at: self.clock.now().wall,
                cause,
            }
        };
        Ok(self.quarantine_range(key, revision, range))
    }

    /// Quarantines a range and logs it once. Returns false if it is already quarantined, if retention or compaction has
    /// removed the segment, or during a segment swap, when a file can be missing temporarily.
    ///
    /// A range below the log start offset is quarantined too, because scans of its segment pass through it. A segment
    /// entirely below that offset is not, because it is never read and its file may be deleted.
    pub(in crate::shard) fn quarantine_range(
        &self,
        key: PartitionKey,
        revision: u64,
        range: CorruptRange,
    ) -> bool {
        let mut table = self.table.borrow_mut();
        let Some(slot) = table.slot(key) else { return false };
        let Some(partition) = table.partition(slot) else { return false };
        let is_current = partition.revision() == revision
            && partition.files().swap() == SwapState::Idle
            && partition.written().find(range.segment).is_some_and(|s| s.base == range.segment)
            && partition.written().end_of(range.segment) > partition.offsets().log_start();
        // Quarantine nothing in a replica with missing files, because the range would stay quarantined after the
        // files are restored.
        if !is_current || partition.health().is_incomplete() || !partition.corrupt_ranges_mut().add(range) {
            return false;
        }
        self.env.stats().corruptions_found += 1;
        table.note_unhealthy();
        self.segment_reader.invalidate_read_caches(key);
        tracing::error!(
            topic = %self.env.topic_name(key),
            partition = %key,
            segment = range.segment.0,
            position = range.position,
            end_position = range.end_position,
            first_offset = range.first.0,
            next_readable = range.end.0,
            cause = range.cause.name(),
            "quarantined corrupt records in a segment; the rest of the log stays readable (see `ringlog log damage`)"
        );
        true
    }

    /// Returns the file position and offset of a trusted batch boundary at or before `from`: a verified index entry,
    /// the end of the previous quarantined range, or the start of the segment.
    pub(in crate::shard) async fn find_valid_start(
        &self,
        source: &SegmentSource<D>,
        from: Offset,
    ) -> Result<(u64, Offset), FetchError> {
        let previous = {
            let partition = self.table.hosted(source.key)?;
            partition.corrupt_ranges().before(from).filter(|r| r.segment == source.base).copied()
        };
        let earliest = previous.map_or((0, source.base), |r| (u64::from(r.end_position), r.end));
        // The index entry may point to the corrupt batch itself. Try the previous entry in that case.
        let mut target = from;
        for _ in 0..INDEX_ATTEMPTS_MAX {
            let entry = self.segment_reader.search_offset_index(source, target).boxed_local().await?;
            let Some(entry) = entry.filter(|e| u64::from(e.position) > earliest.0) else { break };
            if let Some(base) = self.verify_indexed_batch(source, entry, earliest.1).boxed_local().await? {
                return Ok((u64::from(entry.position), base));
            }
            target = entry.offset(source.base).plus(-1);
        }
        Ok(earliest)
    }

    /// Verifies batches on disk from `position`, where offset `next` is expected, until `should_stop` returns true for
    /// the position and offset reached.
    ///
    /// # Errors
    /// A disk error other than an unreadable block, or [`FetchError::UnknownPartition`].
    pub(in crate::shard) async fn verify_range(
        &self,
        source: &SegmentSource<D>,
        mut position: u64,
        mut next: Offset,
        mut should_stop: impl FnMut(u64, Offset) -> bool,
    ) -> Result<RangeVerification, FetchError> {
        let mut want = VERIFY_BYTES;
        while position < source.end && !should_stop(position, next) {
            let ReadRange { slices, read_error } =
                self.segment_reader.read_prefix_uncached(source, position, want).await?;
            let checked = self.verify_slices(source, &slices, position, next)?;
            position += checked.bytes as u64;
            next = checked.next;
            match (checked.stop, read_error) {
                (IntegrityStop::Flaw(cause), _) => {
                    return Ok(RangeVerification::Corrupt { position, next, cause });
                }
                (IntegrityStop::More(_), Some(error)) => {
                    // An error without an errno means that the file is too short.
                    let cause =
                        if error.errno == 0 { CorruptionCause::Missing } else { CorruptionCause::Unreadable };
                    return Ok(RangeVerification::Corrupt { position, next, cause });
                }
                (IntegrityStop::More(bytes), None) if checked.bytes == 0 => {
                    if bytes <= want {
                        return Ok(RangeVerification::Corrupt {
                            position,
                            next,
                            cause: CorruptionCause::Missing,
                        });
                    }
                    want = bytes;
                }
                (IntegrityStop::More(_) | IntegrityStop::End, _) => want = VERIFY_BYTES,
            }
        }
        Ok(RangeVerification::Valid { position, next })
    }

    fn verify_slices<S: std::ops::Deref<Target = [u8]>>(
        &self,
        source: &SegmentSource<D>,
        slices: &[S],
        position: u64,
        next: Offset,
    ) -> Result<VerifiedPrefix, FetchError> {
        let partition = self.table.hosted(source.key)?;
        let expectation = Expectation {
            next,
            below: source.end_offset,
            gaps: partition.may_have_gaps(),
            epochs: partition.epochs(),
        };
        Ok(integrity::check(slices, position, source.end, usize::MAX, expectation))
    }
}
