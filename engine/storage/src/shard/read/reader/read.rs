//! Reads batches for a fetch: from the newest batches in memory, or from a segment through the record cache.

use base::io::{BLOCK, Disk, DiskError, DiskFault, DiskOp, FileName, READERS_SHARE, Slice};
use base::record::HEADER_BYTES;
use base::{Offset, PartitionKey, Site, buggify};
use futures_util::FutureExt;
use smallvec::SmallVec;

use super::state::LogReader;
use crate::log::index::AbortedTxn;
use crate::log::integrity::{self, IntegrityStop};
use crate::log::scan::{self, Budget, CorruptBatch, ExpectedBatch, HeaderScanner, Located};
use crate::partition::cursors::ReadCursor;
use crate::partition::revision::SwapState;
use crate::shard::read::fetched::{FetchError, FetchedBatches, Isolation, LogBounds, MemoryRead, ReaderKind};
use crate::shard::read::segment_reader::range::ReadRange;
use crate::shard::read::segment_reader::source::SegmentSource;
use crate::shard::read::verifier::quarantine::CORRUPTIONS_PER_READ_MAX;

/// Bytes read per step when scanning forward from an index entry to an offset.
const LOCATE_BYTES: usize = 64 * 1024;

/// The result of reading from one segment.
enum SegmentRead<C> {
    /// Complete batches. There are none if the first batch exceeds the read's byte limit.
    Batches { slices: SmallVec<[Slice<C>; 4]>, bytes: usize, next: Offset, full: bool },
    /// The segment has no batch at or after the offset. The read continues at the given offset.
    ContinueAt(Offset),
}

/// How a read finds its starting position in a segment.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SeekHints {
    /// Use the cursor of a previous read, or else the offset index.
    CursorOrIndex,
    /// Use a verified index entry. A failed read is retried this way if verification from that entry found no
    /// corruption.
    VerifiedIndex,
    /// Scan from the start of the segment, as if there were no index.
    None,
}

impl SeekHints {
    fn initial() -> SeekHints {
        if buggify(Site::NoHint) { SeekHints::None } else { SeekHints::CursorOrIndex }
    }
}

impl<D: Disk> LogReader<D> {
    /// Like [`LogReader::read`], but uses only memory and never waits. Slices are passed to `emit` one at a time to
    /// avoid an allocation. For `read_committed`, also returns the aborted transactions that overlap them.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub fn read_from_memory(
        &self,
        isolation: Isolation,
        key: PartitionKey,
        from: Offset,
        (max_bytes, at_least_one): (usize, bool),
        emit: impl FnMut(Slice<D::Chunk>),
    ) -> Result<(MemoryRead, Vec<AbortedTxn>), FetchError> {
        let is_committed = isolation == Isolation::ReadCommitted;
        if is_committed
            && self.table.hosted(key).is_ok_and(|partition| !partition.has_aborted_txns_in_memory(from))
        {
            return Ok((MemoryRead::NotInMemory(self.table.bounds(key)?), Vec::new()));
        }
        let (reader, limits) = (ReaderKind::Consumer(isolation), (max_bytes, at_least_one));
        let hot = self.read_tail(reader, key, from, limits, emit)?;
        let aborted = match hot {
            MemoryRead::Served { next, bytes, .. } if is_committed && bytes > 0 => {
                self.aborted_txns_in_memory(key, from, next)
            }
            _ => None,
        };
        Ok((hot, aborted.unwrap_or_default()))
    }

    /// Reads up to `max_bytes` of complete batches, starting with the one that contains `from`. With `at_least_one`,
    /// the first batch is returned whatever its size. The result is empty at the high watermark.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub async fn read(
        &self,
        key: PartitionKey,
        from: Offset,
        max_bytes: usize,
        at_least_one: bool,
    ) -> Result<FetchedBatches<D::Chunk>, FetchError> {
        self.read_as(ReaderKind::Consumer(Isolation::ReadUncommitted), key, from, (max_bytes, at_least_one))
            .await
    }

    /// Like [`LogReader::read`], but stops at the last stable offset and includes the aborted transactions that overlap
    /// the result.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub async fn read_committed(
        &self,
        key: PartitionKey,
        from: Offset,
        max_bytes: usize,
        at_least_one: bool,
    ) -> Result<FetchedBatches<D::Chunk>, FetchError> {
        let (reader, limits) = (ReaderKind::Consumer(Isolation::ReadCommitted), (max_bytes, at_least_one));
        loop {
            let revision = self.wait_for_segment_swap(key).await?;
            let read = async {
                let mut fetched = self.read_as(reader, key, from, limits).await?;
                if fetched.bytes > 0 {
                    let _reading = self.files.acquire_reader_permit().await;
                    fetched.aborted = self.read_aborted_txns(key, from, fetched.next).await?;
                }
                Ok(fetched)
            };
            let read = read.await;
            let table = self.table.borrow();
            // If retention deleted the segment meanwhile, it also deleted the transaction index, so the list of
            // aborted transactions may be incomplete.
            if let Some(partition) =
                table.by_key(key).filter(|partition| from < partition.offsets().log_start())
            {
                return Err(FetchError::OutOfRange(LogBounds::of(partition)));
            }
            // Compaction removes aborted records together with their transaction index entries, so retry the read if
            // compaction ran meanwhile.
            if table.by_key(key).is_none_or(|partition| partition.revision() == revision) {
                return read;
            }
        }
    }

    /// Like [`LogReader::read_as`], but never waits. If a disk read is needed, returns an inner `Err` with the log
    /// bounds that apply to `reader`.
    pub(in crate::shard) fn try_read_as(
        &self,
        reader: ReaderKind,
        key: PartitionKey,
        from: Offset,
        limits: (usize, bool),
    ) -> Result<Result<FetchedBatches<D::Chunk>, LogBounds>, FetchError> {
        let mut slices = SmallVec::new();
        let hot = self.read_tail(reader, key, from, limits, |slice| slices.push(slice))?;
        Ok(match hot {
            MemoryRead::Served { bounds, next, bytes, full } => {
                Ok(FetchedBatches { bounds, next, slices, bytes, full, aborted: Vec::new() })
            }
            MemoryRead::NotInMemory(bounds) => Err(bounds),
        })
    }

    /// Like [`LogReader::read`], up to the end offset that applies to `reader`.
    pub(in crate::shard) async fn read_as(
        &self,
        reader: ReaderKind,
        key: PartitionKey,
        from: Offset,
        (max_bytes, at_least_one): (usize, bool),
    ) -> Result<FetchedBatches<D::Chunk>, FetchError> {
        let mut next = from;
        loop {
            let bounds = match self.try_read_as(reader, key, next, (max_bytes, at_least_one))? {
                Ok(fetched) => return Ok(fetched),
                Err(bounds) => bounds,
            };
            let budget = Budget { max_bytes, at_least_one, below: reader.end(&bounds) };
            let revision = self.table.hosted(key)?.revision();
            let read = self
                .read_at_stable_revision(key, async || {
                    self.read_from_segment(key, next, budget).boxed_local().await
                })
                .await;
            // Retention may have deleted the segment during the read and reused its file for another partition. The
            // data is valid only if the log start offset has not passed the offsets that were read.
            let now = {
                let table = self.table.borrow();
                LogBounds::for_reader(table.by_key(key).ok_or_else(|| table.not_hosted_error(key))?, reader)
            };
            // The log may also have been truncated, and may have grown again.
            if from < now.log_start || from > now.high_watermark {
                return Err(FetchError::OutOfRange(now));
            }
            // Start again if the segments changed during the read. The end offset was computed for the old log, and
            // may now fall inside a batch.
            if self.table.hosted(key)?.revision() != revision {
                next = from;
                continue;
            }
            match read? {
                SegmentRead::Batches { slices, bytes, next, full } => {
                    self.env.stats().bytes_out += bytes as u64;
                    return Ok(FetchedBatches { bounds, next, slices, bytes, full, aborted: Vec::new() });
                }
                SegmentRead::ContinueAt(base) => next = next.max(base),
            }
        }
    }

    /// Runs `read`, and repeats it if compaction or truncation changed the partition's segments meanwhile.
    ///
    /// # Errors
    /// Any error from `read`, or [`FetchError::Disk`] while a disk error keeps compaction from replacing its segment
    /// files.
    pub(in crate::shard) async fn read_at_stable_revision<T>(
        &self,
        key: PartitionKey,
        read: impl AsyncFn() -> Result<T, FetchError>,
    ) -> Result<T, FetchError> {
        let _reading = self.files.acquire_reader_permit().await;
        loop {
            let before = self.wait_for_segment_swap(key).await?;
            let result = read().await;
            let table = self.table.borrow();
            if table.by_key(key).is_none_or(|partition| partition.revision() == before) {
                return result;
            }
        }
    }

    /// Waits until compaction is not replacing any segment files, and returns the revision of the partition's files.
    async fn wait_for_segment_swap(&self, key: PartitionKey) -> Result<u64, FetchError> {
        loop {
            let wait = {
                let partition = self.table.hosted(key)?;
                match partition.files().swap() {
                    SwapState::Idle => return Ok(partition.revision()),
                    SwapState::Failed => return Err(stuck_swap_error(key).into()),
                    SwapState::InProgress => self.env.signals.files.wait(),
                }
            };
            wait.await;
        }
    }

    /// Reads from a segment, quarantining any corruption that it finds.
    async fn read_from_segment(
        &self,
        key: PartitionKey,
        from: Offset,
        budget: Budget,
    ) -> Result<SegmentRead<D::Chunk>, FetchError> {
        let mut hints = SeekHints::initial();
        for _ in 0..CORRUPTIONS_PER_READ_MAX {
            match self.read_intact(key, from, budget, hints).await {
                Err(error) if error.may_be_corruption() => {
                    if !self
                        .verifier
                        .examine_failed_read(key, from, budget.max_bytes.max(LOCATE_BYTES))
                        .boxed_local()
                        .await?
                    {
                        // The data on disk is valid, so the failure may come from a corrupt cached page. Drop the
                        // cached pages.
                        self.segment_reader.invalidate_corrupt(key);
                        // If the index was unreadable or its entry corrupt, the scan began at the segment's start and
                        // may have hit unrelated corruption. Retry once from a verified entry.
                        if std::mem::replace(&mut hints, SeekHints::VerifiedIndex) == SeekHints::VerifiedIndex
                        {
                            return Err(error);
                        }
                    }
                }
                read => return read,
            }
        }
        self.read_intact(key, from, budget, hints).await
    }

    /// Reads valid batches, stopping at the first corrupt batch or quarantined range.
    async fn read_intact(
        &self,
        key: PartitionKey,
        from: Offset,
        budget: Budget,
        hints: SeekHints,
    ) -> Result<SegmentRead<D::Chunk>, FetchError> {
        let readable = self.verifier.readable_span(key, from)?;
        let budget = Budget { below: readable.clamp_end(budget.below), ..budget };
        let no_hint = hints == SeekHints::None;
        let cursor = self.table.borrow().by_key(key).and_then(|p| p.cursors().find(from));
        let cursor = cursor.filter(|_| !no_hint);
        let mut source = match cursor {
            Some(cursor) => self.segment_reader.open_source(key, cursor.segment).await?,
            None => self.segment_reader.open_source_containing(key, from).await?,
        };
        // The index is only a hint. If it is wrong, the scan restarts from this position.
        let earliest = readable.scan_start(source.base);
        readable.limit(&mut source);
        let mut hint = match cursor {
            Some(_) => earliest,
            None if no_hint => earliest,
            None if hints == SeekHints::VerifiedIndex => {
                let (position, first) = self.verifier.find_valid_start(&source, from).await?;
                if position > earliest.0 { (position, ExpectedBatch::From(first)) } else { earliest }
            }
            None => {
                let entry = self.segment_reader.search_cached_offset_index(&source, from).await?;
                let indexed =
                    entry.map(|e| (u64::from(e.position), ExpectedBatch::To(e.offset(source.base))));
                // A valid entry points inside the readable part of the segment.
                indexed
                    .filter(|(position, _)| (earliest.0 + 1..source.end).contains(position))
                    .unwrap_or(earliest)
            }
        };
        // The file position of the first batch and the offset expected there, once known.
        let mut known = cursor.map(|c| (c.position, from));
        // Limit a read to half the readers' memory. Only a single larger batch may exceed that.
        let want_max = self.env.disk.pool_size() / READERS_SHARE / 2;
        let mut want = budget.max_bytes.min(want_max).max(LOCATE_BYTES);
        if buggify(Site::ReadLittle) {
            want = HEADER_BYTES;
        }
        loop {
            let located = match known {
                Some(known) => Ok(known),
                None => self.locate_batch(&source, hint, from).await,
            };
            let (start, first) = match located {
                Err(FetchError::Corrupt(_)) if hint.0 > earliest.0 => {
                    hint = earliest;
                    continue;
                }
                located => located?,
            };
            known = Some((start, first));
            if start >= source.end {
                // Compaction removed these offsets. Continue at the next segment, or at the next quarantined range in
                // this segment, because that range may be due for a retry.
                let end = self.table.hosted(key)?.written().end_of(source.base);
                return Ok(SegmentRead::ContinueAt(readable.end_in_segment(source.base).unwrap_or(end)));
            }
            let (ReadRange { slices, read_error }, is_as_written) =
                self.segment_reader.read_for_fetch(&source, start, want).await?;
            self.env.disk.yield_to_writes().await;
            let (mut run, are_in_place) =
                self.measure_batches((&slices, is_as_written), &source, (start, first), budget)?;
            if run.bytes == 0
                && let Some(more) = run.wants
            {
                // The first batch extends into an unreadable block.
                if let Some(error) = read_error {
                    return Err(error.into());
                }
                if more > want {
                    want = more;
                    continue;
                }
            }
            // No valid batch straddles the reader's end offset, so a batch whose header says that it does is corrupt.
            if run.bytes == 0 && run.wants.is_none() && budget.at_least_one && start < source.end {
                return Err(CorruptBatch { position: start }.into());
            }

            // Only the CRC can show that a position from the index is the start of a batch.
            // Truncation reads a segment's last partial block back from disk, so that block is always verified.
            let is_trusted = are_in_place
                && (cursor.is_some() || start == 0)
                && (start + run.bytes as u64).next_multiple_of(BLOCK as u64) <= source.end;
            if run.bytes > 0 && !is_trusted {
                let checked = self.verify_read_batches(&slices, &source, (start, first), run.bytes).await?;
                // The first batch follows an offset gap, so its verification needs the next header too.
                if checked.bytes == 0
                    && let IntegrityStop::More(more) = checked.stop
                {
                    if let Some(error) = read_error {
                        return Err(error.into());
                    }
                    if more > want {
                        want = more;
                        continue;
                    }
                }
                if checked.bytes == 0 && hint.0 > earliest.0 {
                    (hint, known) = (earliest, None);
                    continue;
                }
                if checked.bytes == 0 {
                    return Err(CorruptBatch { position: start }.into());
                }
                (run.bytes, run.next_offset) = (checked.bytes, Some(checked.next));
            }
            if let Some(next) = run.next_offset {
                let at = self.env.disk.now();
                let responses = cursor.map_or(1, |before| before.read_ahead_responses(at));
                let cursor =
                    ReadCursor { offset: next, segment: source.base, position: start + run.bytes as u64, at };
                let mut table = self.table.borrow_mut();
                if let Some(slot) = table.slot(key)
                    && let Some(partition) = table.partition(slot)
                    && cursor.position < source.end
                    && partition.revision() == source.revision
                {
                    partition.cursors_mut().record(cursor);
                }
                drop(table);
                self.segment_reader.read_ahead(&source, cursor.position, run.bytes, responses);
            }
            let next = run.next_offset.unwrap_or(from);
            let (bytes, full) = (run.bytes, run.full);
            self.env.stats().bytes_read_cold += if is_as_written { 0 } else { bytes as u64 };
            return Ok(SegmentRead::Batches { slices: first_bytes(slices, bytes), bytes, next, full });
        }
    }

    /// Returns the file position and expected offset of the first batch that ends at or after `target`, or the segment's
    /// end if there is none. The scan starts at `position`, where `expected` describes the batch's offsets.
    async fn locate_batch(
        &self,
        source: &SegmentSource<D>,
        (mut position, mut expected): (u64, ExpectedBatch),
        target: Offset,
    ) -> Result<(u64, Offset), FetchError> {
        let gaps = self.table.hosted(source.key)?.may_have_gaps();
        let mut want = LOCATE_BYTES;
        loop {
            let ReadRange { slices, read_error } =
                self.segment_reader.read_prefix(source, position, want).await?;
            let walk = HeaderScanner::new(&slices, position, source.end, source.base);
            match (scan::locate(walk, expected, gaps, target)?, read_error) {
                (Located::At { position: found, expected }, _) => {
                    integrity::check_crossing_batch(&slices, position, found)?;
                    return Ok((found, expected));
                }
                (Located::Above, _) => return Ok((source.end, source.end_offset)),
                (Located::More { .. }, Some(error)) => return Err(error.into()),
                // The batch is longer than the read, so read more from the same position.
                (Located::More { position: same, .. }, None) if same == position => want *= 2,
                (Located::More { position: at, due: next }, None) => (position, expected) = (at, next),
            }
        }
    }

    fn read_tail(
        &self,
        reader: ReaderKind,
        key: PartitionKey,
        from: Offset,
        (max_bytes, at_least_one): (usize, bool),
        mut emit: impl FnMut(Slice<D::Chunk>),
    ) -> Result<MemoryRead, FetchError> {
        let table = self.table.borrow();
        let partition = table.by_key(key).ok_or_else(|| table.not_hosted_error(key))?;
        let bounds = LogBounds::for_reader(partition, reader);
        if from < bounds.log_start || from > partition.log_end() {
            return Err(FetchError::OutOfRange(bounds));
        }
        let end = reader.end(&bounds);
        if from >= end {
            return Ok(MemoryRead::Served { bounds, next: from, bytes: 0, full: false });
        }
        if partition.tail().first_offset().is_none_or(|first| from < first) {
            return Ok(MemoryRead::NotInMemory(bounds));
        }
        let (mut total_bytes, mut next, mut full) = (0, from, false);
        for batch in partition.tail().iter_from(from) {
            let bytes = batch.bytes as usize;
            if batch.last_offset >= end {
                break;
            }
            let first = total_bytes == 0 && at_least_one;
            if !first && total_bytes + bytes > max_bytes {
                full = true;
                break;
            }
            batch.slices.iter().cloned().for_each(&mut emit);
            total_bytes += bytes;
            next = batch.last_offset.plus(1);
        }
        self.env.stats().bytes_out += total_bytes as u64;
        Ok(MemoryRead::Served { bounds, next, bytes: total_bytes, full })
    }
}

/// Builds the error that readers get while a disk error keeps compaction from replacing its segment files.
fn stuck_swap_error(key: PartitionKey) -> DiskError {
    let file = FileName::partition_dir(key);
    DiskError { op: DiskOp::Rename, file, fault: DiskFault::Timeout, errno: 0 }
}

/// Returns the first `bytes` bytes of the slices.
fn first_bytes<C>(slices: Vec<Slice<C>>, mut bytes: usize) -> SmallVec<[Slice<C>; 4]>
where
    C: Clone + std::ops::Deref<Target = [u8]>,
{
    let mut out = SmallVec::new();
    for slice in slices {
        if bytes == 0 {
            break;
        }
        let n = slice.len().min(bytes);
        bytes -= n;
        out.push(if n == slice.len() { slice } else { slice.slice(0, n) });
    }
    assert!(bytes == 0, "the slices must contain all verified bytes");
    out
}
