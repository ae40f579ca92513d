//! Reads batches for a fetch: from memory without copying, or from a segment with aligned direct I/O.

use std::cell::Ref;

use smallvec::SmallVec;

use super::fetched::{Bounds, FetchError, Fetched, Hot, Isolation, Reader};
use super::range::ReadRange;
use super::source::SegmentSource;
use crate::base::{Offset, PartitionKey, Site, buggify};
use crate::io::{Disk, DiskError, DiskFault, DiskOp, FileName, READERS_SHARE, Slice};
use crate::log::index::AbortedTxn;
use crate::log::intact;
use crate::log::scan::{self, Budget, Damaged, Due, Located, Walk};
use crate::partition::cursors::Cursor;
use crate::partition::hosted::{Partition, SwapState};
use crate::record::HEADER_BYTES;
use crate::shard::damage::examine::EXAMINED_MAX;
use crate::shard::state::{Shard, State};

/// Bytes read per step when scanning forward from an index entry to an offset.
const LOCATE_BYTES: usize = 64 * 1024;

/// The result of reading from one segment.
enum Cold<C> {
    /// Complete batches. Empty if the first batch exceeds the budget.
    Batches { slices: SmallVec<[Slice<C>; 4]>, bytes: usize, next: Offset, full: bool },
    /// The segment has no batch at or after the offset. The read continues at the given offset.
    Behind(Offset),
}

/// How a read finds its starting position in a segment.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Hints {
    /// Use the cursor of a previous read, or else the offset index.
    Asked,
    /// Use a verified index entry. This is the retry after a corruption check from that entry found nothing.
    Again,
    /// Scan from the start of the segment, as if there were no index.
    None,
}

impl Hints {
    fn draw() -> Hints {
        if buggify(Site::NoHint) { Hints::None } else { Hints::Asked }
    }
}

impl<D: Disk> Shard<D> {
    /// Borrows a partition hosted by this shard.
    ///
    /// # Errors
    /// [`FetchError::UnknownPartition`].
    pub(crate) fn hosted(&self, key: PartitionKey) -> Result<Ref<'_, Partition<D>>, FetchError> {
        let hosted = Ref::filter_map(self.inner.state.borrow(), |state| state.by_key(key));
        hosted.map_err(|_| FetchError::UnknownPartition)
    }

    /// Returns the offsets that currently limit reads of the partition.
    ///
    /// # Errors
    /// The shard does not host the partition. A core that cannot write its journal still serves reads.
    pub fn bounds(&self, key: PartitionKey) -> Result<Bounds, FetchError> {
        self.inner.state.borrow().bounds(key)
    }

    /// Like [`Shard::read`], but uses only memory and never waits. Slices are passed to `emit` one at a time to avoid
    /// an allocation. For `read_committed`, also returns the aborted transactions that overlap them.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub fn read_hot(
        &self,
        isolation: Isolation,
        key: PartitionKey,
        from: Offset,
        (max_bytes, at_least_one): (usize, bool),
        emit: impl FnMut(Slice<D::Chunk>),
    ) -> Result<(Hot, Vec<AbortedTxn>), FetchError> {
        let is_committed = isolation == Isolation::ReadCommitted;
        if is_committed && self.hosted(key).is_ok_and(|partition| !partition.knows_aborted(from)) {
            return Ok((Hot::Cold(self.bounds(key)?), Vec::new()));
        }
        let (reader, limits) = (Reader::Consumer(isolation), (max_bytes, at_least_one));
        let hot = self.inner.state.borrow_mut().read_hot(reader, key, from, limits, emit)?;
        let aborted = match hot {
            Hot::Served { next, bytes, .. } if is_committed && bytes > 0 => self.aborted_now(key, from, next),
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
    ) -> Result<Fetched<D::Chunk>, FetchError> {
        self.read_as(Reader::Consumer(Isolation::ReadUncommitted), key, from, (max_bytes, at_least_one)).await
    }

    /// Like [`Shard::read`], but stops at the last stable offset and includes the aborted transactions that overlap the
    /// result.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub async fn read_committed(
        &self,
        key: PartitionKey,
        from: Offset,
        max_bytes: usize,
        at_least_one: bool,
    ) -> Result<Fetched<D::Chunk>, FetchError> {
        let (reader, limits) = (Reader::Consumer(Isolation::ReadCommitted), (max_bytes, at_least_one));
        loop {
            let revision = self.settled(key).await?;
            let read = async {
                let mut fetched = self.read_as(reader, key, from, limits).await?;
                if fetched.bytes > 0 {
                    let _reading = self.begin_reading().await;
                    fetched.aborted = self.aborted(key, from, fetched.next).await?;
                }
                Ok(fetched)
            };
            let read = read.await;
            let state = self.inner.state.borrow();
            // Deleting a segment also deletes its transaction index, so the list may be incomplete.
            if let Some(partition) = state.by_key(key).filter(|partition| from < partition.ends.log_start()) {
                return Err(FetchError::OutOfRange(Bounds::of(partition)));
            }
            // Compaction removes aborted records together with their index entries, so retry if it ran meanwhile.
            if state.by_key(key).is_none_or(|partition| partition.revision == revision) {
                return read;
            }
        }
    }

    /// Like [`Shard::read_as`], but never waits. If a disk read is needed, the inner `Err` holds the reader's bounds.
    pub(crate) fn read_in_memory(
        &self,
        reader: Reader,
        key: PartitionKey,
        from: Offset,
        limits: (usize, bool),
    ) -> Result<Result<Fetched<D::Chunk>, Bounds>, FetchError> {
        let mut slices = SmallVec::new();
        let hot =
            self.inner.state.borrow_mut().read_hot(reader, key, from, limits, |slice| slices.push(slice))?;
        Ok(match hot {
            Hot::Served { bounds, next, bytes, full } => {
                Ok(Fetched { bounds, next, slices, bytes, full, aborted: Vec::new() })
            }
            Hot::Cold(bounds) => Err(bounds),
        })
    }

    /// Like [`Shard::read`], up to the end offset that applies to `reader`.
    pub(crate) async fn read_as(
        &self,
        reader: Reader,
        key: PartitionKey,
        from: Offset,
        (max_bytes, at_least_one): (usize, bool),
    ) -> Result<Fetched<D::Chunk>, FetchError> {
        let mut next = from;
        loop {
            let bounds = match self.read_in_memory(reader, key, next, (max_bytes, at_least_one))? {
                Ok(fetched) => return Ok(fetched),
                Err(bounds) => bounds,
            };
            let budget = Budget { max_bytes, at_least_one, below: reader.end(&bounds) };
            let revision = self.hosted(key)?.revision;
            let read = self.steady(key, async || self.read_cold(key, next, budget).await).await;
            // Retention may have deleted the segment meanwhile and recycled its file for another partition. The data is
            // valid only if the log start offset has not passed it.
            let now = {
                let state = self.inner.state.borrow();
                Bounds::for_reader(state.by_key(key).ok_or_else(|| state.why_missing(key))?, reader)
            };
            // The log may also have been truncated, and may have grown again.
            if from < now.log_start || from > now.high_watermark {
                return Err(FetchError::OutOfRange(now));
            }
            // The reader's end offset belongs to the previous revision of the log. A batch may now straddle it.
            if self.hosted(key)?.revision != revision {
                next = from;
                continue;
            }
            match read? {
                Cold::Batches { slices, bytes, next, full } => {
                    let mut state = self.inner.state.borrow_mut();
                    state.stats.bytes_out += bytes as u64;
                    state.stats.bytes_read_cold += bytes as u64;
                    return Ok(Fetched { bounds, next, slices, bytes, full, aborted: Vec::new() });
                }
                Cold::Behind(base) => next = next.max(base),
            }
        }
    }

    /// Runs `read`, and repeats it if compaction or truncation changed the partition's segments meanwhile.
    ///
    /// # Errors
    /// Any error from `read`, or [`FetchError::Disk`] while a segment swap is stuck on a disk error.
    pub(crate) async fn steady<T>(
        &self,
        key: PartitionKey,
        read: impl AsyncFn() -> Result<T, FetchError>,
    ) -> Result<T, FetchError> {
        let _reading = self.begin_reading().await;
        loop {
            let before = self.settled(key).await?;
            let result = read().await;
            let state = self.inner.state.borrow();
            if state.by_key(key).is_none_or(|partition| partition.revision == before) {
                return result;
            }
        }
    }

    /// Waits until no segment swap is in progress, and returns the partition's revision.
    async fn settled(&self, key: PartitionKey) -> Result<u64, FetchError> {
        loop {
            let wait = {
                let partition = self.hosted(key)?;
                match partition.swap {
                    SwapState::Settled => return Ok(partition.revision),
                    SwapState::Stuck => return Err(between_names(key).into()),
                    SwapState::UnderWay => self.inner.files.wait(),
                }
            };
            wait.await;
        }
    }

    /// Reads from a segment, quarantining any corruption that it finds.
    async fn read_cold(
        &self,
        key: PartitionKey,
        from: Offset,
        budget: Budget,
    ) -> Result<Cold<D::Chunk>, FetchError> {
        let mut hints = Hints::draw();
        for _ in 0..EXAMINED_MAX {
            let is_cached = self.may_read_cached(key, from);
            match self.read_intact(key, from, budget, (hints, is_cached)).await {
                // Only a direct read can prove corruption, so retry without the OS page cache.
                Err(error) if error.may_be_damage() && is_cached => self.doubt_cache(key),
                Err(error) if error.may_be_damage() => {
                    if !self.examine(key, from, budget.max_bytes.max(LOCATE_BYTES)).await? {
                        // The data on disk is valid, so a cached page may be corrupt.
                        self.inner.state.borrow_mut().reading.pages.forget(key);
                        // If the index was unreadable or its entry corrupt, the scan began at the segment's start and
                        // may have hit unrelated corruption. Retry once from a verified entry.
                        if std::mem::replace(&mut hints, Hints::Again) == Hints::Again {
                            return Err(error);
                        }
                    }
                }
                read => return read,
            }
        }
        self.read_intact(key, from, budget, (hints, false)).await
    }

    /// Whether a read should go through the OS page cache. Filling that cache costs three times the CPU time of a
    /// direct read and displaces other data. So the first read is always direct, and on a slow disk the second reader
    /// fills the cache for later readers.
    fn may_read_cached(&self, key: PartitionKey, from: Offset) -> bool {
        let now = self.inner.disk.now();
        let is_worthwhile = |partition: Ref<'_, Partition<D>>| {
            !partition.cursors.doubts_cache && partition.cursors.is_read_again(from, now)
        };
        let is_faster =
            || self.inner.state.borrow().reading.pace.favours_cache(now) || buggify(Site::SlowDisk);
        self.inner.settings.caches_reads && self.hosted(key).is_ok_and(is_worthwhile) && is_faster()
    }

    fn doubt_cache(&self, key: PartitionKey) {
        let mut state = self.inner.state.borrow_mut();
        state.reading.pages.forget(key);
        if let Some(partition) = state.slot(key).and_then(|slot| state.partition(slot)) {
            partition.cursors.doubts_cache = true;
        }
    }

    /// Reads valid batches, stopping at the first corrupt batch or quarantined range.
    async fn read_intact(
        &self,
        key: PartitionKey,
        from: Offset,
        budget: Budget,
        (hints, is_cached): (Hints, bool),
    ) -> Result<Cold<D::Chunk>, FetchError> {
        let readable = self.fence(key, from)?;
        let budget = Budget { below: readable.below(budget.below), ..budget };
        let no_hint = hints == Hints::None;
        let cursor = self.inner.state.borrow().by_key(key).and_then(|p| p.cursors.find(from));
        let cursor = cursor.filter(|_| !no_hint);
        let mut source = match cursor {
            Some(cursor) => self.source(key, cursor.segment).await?,
            None => self.source_of(key, from).await?,
        };
        source.is_cached = is_cached;
        // The index is only a hint. If it is wrong, the scan restarts from this position.
        let earliest = readable.least(source.base);
        readable.limit(&mut source);
        let mut hint = match cursor {
            Some(_) => earliest,
            None if no_hint => earliest,
            None if hints == Hints::Again => {
                let (position, first) = self.sound_start(&source, from).await?;
                if position > earliest.0 { (position, Due::From(first)) } else { earliest }
            }
            None => {
                let entry = self.indexed_entry(&source, from).await?;
                let indexed = entry.map(|e| (u64::from(e.position), Due::To(e.offset(source.base))));
                // A valid entry points inside the readable part of the segment.
                indexed
                    .filter(|(position, _)| (earliest.0 + 1..source.end).contains(position))
                    .unwrap_or(earliest)
            }
        };
        // The file position and base offset of the first batch, once known.
        let mut known = cursor.map(|c| (c.position, from));
        // Limit a read to half the readers' memory. Only a single larger batch may exceed that.
        let want_max = self.inner.disk.pool_size() / READERS_SHARE / 2;
        let mut want = budget.max_bytes.min(want_max).max(LOCATE_BYTES);
        if buggify(Site::ReadLittle) {
            want = HEADER_BYTES;
        }
        loop {
            let located = match known {
                Some(known) => Ok(known),
                None => self.locate(&source, hint, from).await,
            };
            let (start, first) = match located {
                Err(FetchError::Damaged(_)) if hint.0 > earliest.0 => {
                    hint = earliest;
                    continue;
                }
                located => located?,
            };
            known = Some((start, first));
            if start >= source.end {
                // Compaction removed these offsets. Continue at the next segment, or at a quarantined range, which may
                // be due for a retry.
                let end = self.hosted(key)?.written.end_of(source.base);
                return Ok(Cold::Behind(readable.begin(source.base).unwrap_or(end)));
            }
            let ReadRange { slices, cut: read_error } = self.read_some(&source, start, want).await?;
            let walk = Walk::new(&slices, start, source.end, source.base);
            let mut run = scan::whole_batches(walk, budget)?;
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
            // A batch that starts below the end offset also ends below it, so one that claims otherwise is corrupt.
            if run.bytes == 0 && run.wants.is_none() && budget.at_least_one && start < source.end {
                return Err(Damaged { position: start }.into());
            }
            if run.bytes > 0 {
                let checked = self.check_run(&slices, &source, (start, first), run.bytes).await?;
                if checked.bytes == 0 && hint.0 > earliest.0 {
                    (hint, known) = (earliest, None);
                    continue;
                }
                if checked.bytes == 0 {
                    return Err(Damaged { position: start }.into());
                }
                (run.bytes, run.next_offset) = (checked.bytes, Some(checked.next));
            }
            if let Some(next) = run.next_offset {
                let at = self.inner.disk.now();
                let responses = cursor.map_or(1, |before| before.answers_ahead(at));
                let cursor =
                    Cursor { offset: next, segment: source.base, position: start + run.bytes as u64, at };
                let mut state = self.inner.state.borrow_mut();
                if let Some(slot) = state.slot(key)
                    && let Some(partition) = state.partition(slot)
                    && cursor.position < source.end
                    && partition.revision == source.revision
                {
                    partition.cursors.note(cursor);
                }
                drop(state);
                self.read_ahead(&source, cursor.position, run.bytes, responses);
            }
            let next = run.next_offset.unwrap_or(from);
            let (bytes, full) = (run.bytes, run.full);
            return Ok(Cold::Batches { slices: first_bytes(slices, bytes), bytes, next, full });
        }
    }

    /// Returns the file position and base offset of the first batch that ends at or after `target`, or the segment's
    /// end if there is none. The scan starts at `position`, where `expected` describes the batch's offsets.
    async fn locate(
        &self,
        source: &SegmentSource<D>,
        (mut position, mut expected): (u64, Due),
        target: Offset,
    ) -> Result<(u64, Offset), FetchError> {
        let gaps = self.hosted(source.key)?.gaps;
        let mut want = LOCATE_BYTES;
        loop {
            let ReadRange { slices, cut: read_error } = self.read_some(source, position, want).await?;
            let walk = Walk::new(&slices, position, source.end, source.base);
            match (scan::locate(walk, expected, gaps, target)?, read_error) {
                (Located::At(found), _) => {
                    intact::check_way_in(&slices, position, found.position)?;
                    return Ok((found.position, found.header.base_offset()));
                }
                (Located::Above, _) => return Ok((source.end, source.end_offset)),
                (Located::More { .. }, Some(error)) => return Err(error.into()),
                // The batch is longer than the read, so read more from the same position.
                (Located::More { position: same, .. }, None) if same == position => want *= 2,
                (Located::More { position: at, due: next }, None) => (position, expected) = (at, next),
            }
        }
    }
}

impl<D: Disk> State<D> {
    /// Returns the error for a partition that this shard does not host.
    pub(super) fn why_missing(&self, key: PartitionKey) -> FetchError {
        if self.left.contains_key(&key) { FetchError::Moved } else { FetchError::UnknownPartition }
    }

    fn bounds(&self, key: PartitionKey) -> Result<Bounds, FetchError> {
        self.by_key(key).map(Bounds::of).ok_or_else(|| self.why_missing(key))
    }

    fn read_hot(
        &mut self,
        reader: Reader,
        key: PartitionKey,
        from: Offset,
        (max_bytes, at_least_one): (usize, bool),
        mut emit: impl FnMut(Slice<D::Chunk>),
    ) -> Result<Hot, FetchError> {
        let partition = self.by_key(key).ok_or_else(|| self.why_missing(key))?;
        let bounds = Bounds::for_reader(partition, reader);
        if from < bounds.log_start || from > partition.log_end() {
            return Err(FetchError::OutOfRange(bounds));
        }
        let end = reader.end(&bounds);
        if from >= end {
            return Ok(Hot::Served { bounds, next: from, bytes: 0, full: false });
        }
        if partition.tail.first_offset().is_none_or(|first| from < first) {
            return Ok(Hot::Cold(bounds));
        }
        let (mut total_bytes, mut next, mut full) = (0, from, false);
        for batch in partition.tail.from(from) {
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
        self.stats.bytes_out += total_bytes as u64;
        Ok(Hot::Served { bounds, next, bytes: total_bytes, full })
    }
}

/// The error returned to readers while a segment swap is stuck on a disk error.
fn between_names(key: PartitionKey) -> DiskError {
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
