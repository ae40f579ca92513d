//! Reads: from memory without a copy, else from the segment in aligned direct reads.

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

/// Bytes read at once while looking for an offset behind its index entry.
const LOCATE_BYTES: usize = 64 * 1024;

/// What a read found in a segment.
enum Cold<C> {
    /// Whole batches, or nothing that the budget allows.
    Batches { slices: SmallVec<[Slice<C>; 4]>, bytes: usize, next: Offset, full: bool },
    /// Nothing at or above the offset: what follows begins here.
    Behind(Offset),
}

/// Whether a read asks where another stopped, and the index.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Hints {
    /// As ever.
    Asked,
    /// Once more, from where a closer look began and found all sound.
    Again,
    /// It begins at the segment's start, as where there is no index.
    None,
}

impl Hints {
    fn draw() -> Hints {
        if buggify(Site::NoHint) { Hints::None } else { Hints::Asked }
    }
}

impl<D: Disk> Shard<D> {
    /// A partition, for a reader to look at.
    ///
    /// # Errors
    /// [`FetchError::UnknownPartition`].
    pub(crate) fn hosted(&self, key: PartitionKey) -> Result<Ref<'_, Partition<D>>, FetchError> {
        let hosted = Ref::filter_map(self.inner.state.borrow(), |state| state.by_key(key));
        hosted.map_err(|_| FetchError::UnknownPartition)
    }

    /// What readers of this partition may ask for now.
    ///
    /// # Errors
    /// [`FetchError::UnknownPartition`]. A core whose journal cannot be written is read all the same.
    pub fn bounds(&self, key: PartitionKey) -> Result<Bounds, FetchError> {
        self.inner.state.borrow().bounds(key)
    }

    /// As [`Shard::read`], from memory alone: it never waits, and gives the slices one by one, so that nothing needs to be allocated
    /// for them. A reader of committed records is told of aborted transactions, where there are any.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub fn read_hot(
        &self,
        isolation: Isolation,
        key: PartitionKey,
        from: Offset,
        (max_bytes, at_least_one): (usize, bool),
        give: impl FnMut(Slice<D::Chunk>),
    ) -> Result<(Hot, Vec<AbortedTxn>), FetchError> {
        let is_committed = isolation == Isolation::ReadCommitted;
        if is_committed && self.hosted(key).is_ok_and(|partition| !partition.knows_aborted(from)) {
            return Ok((Hot::Cold(self.bounds(key)?), Vec::new()));
        }
        let (reader, limits) = (Reader::Consumer(isolation), (max_bytes, at_least_one));
        let hot = self.inner.state.borrow_mut().read_hot(reader, key, from, limits, give)?;
        let aborted = match hot {
            Hot::Served { next, bytes, .. } if is_committed && bytes > 0 => self.aborted_now(key, from, next),
            _ => None,
        };
        Ok((hot, aborted.unwrap_or_default()))
    }

    /// Whole batches from the one that holds `from` on, at most `max_bytes` of them, except that
    /// with `at_least_one` the first comes whatever its size. Empty at the high watermark.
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

    /// As [`Shard::read`], for a reader of committed records: up to the last stable offset, and with the aborted transactions that
    /// touch what it gives.
    ///
    /// # Errors
    /// As there.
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
            // What is deleted takes along what was known of its transactions.
            if let Some(partition) = state.by_key(key).filter(|partition| from < partition.ends.log_start()) {
                return Err(FetchError::OutOfRange(Bounds::of(partition)));
            }
            // Compaction takes what was aborted out of a log, and then nobody remembers it.
            if state.by_key(key).is_none_or(|partition| partition.revision == revision) {
                return read;
            }
        }
    }

    /// As [`Shard::read_as`] if it need not wait; else what the reader may ask of the disk.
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

    /// As [`Shard::read`], up to where this reader may.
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
            // Retention may have dropped the segment meanwhile, and its file may hold another
            // partition's batches by now: what was read counts only if the start is still below it.
            let now = {
                let state = self.inner.state.borrow();
                Bounds::for_reader(state.by_key(key).ok_or_else(|| state.why_missing(key))?, reader)
            };
            // Or it was cut, and may have grown again.
            if from < now.log_start || from > now.high_watermark {
                return Err(FetchError::OutOfRange(now));
            }
            // What the reader was allowed to see is of the log before then: a batch may reach over that bound now.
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

    /// What was read of a partition's closed segments while no compaction put others in their place.
    ///
    /// # Errors
    /// Those of `read`; a [`FetchError::Disk`] while files of the partition are between two names and the
    /// disk fails.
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

    /// The partition's revision once no file of it is between two names.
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

    /// Reads from the segment. What does not hold there is listed and fenced on the way.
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
                // Only the disk's own word makes damage.
                Err(error) if error.may_be_damage() && is_cached => self.doubt_cache(key),
                Err(error) if error.may_be_damage() => {
                    if !self.examine(key, from, budget.max_bytes.max(LOCATE_BYTES)).await? {
                        // The disk has it right, so a page in memory may not.
                        self.inner.state.borrow_mut().reading.pages.forget(key);
                        // Whoever began at the segment's start, for the index could not be read or its entry is
                        // damaged, ran into damage that lies before what a sound entry leads to.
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

    /// Whether a read goes by way of the system's memory. To fill that takes three times the CPU time of a direct read, and
    /// memory that others had: so what is read once does not, and the second reader of a slow disk does it for all behind it.
    fn may_read_cached(&self, key: PartitionKey, from: Offset) -> bool {
        let now = self.inner.disk.now();
        let is_worth = |partition: Ref<'_, Partition<D>>| {
            !partition.cursors.doubts_cache && partition.cursors.is_read_again(from, now)
        };
        let is_faster =
            || self.inner.state.borrow().reading.pace.favours_cache(now) || buggify(Site::SlowDisk);
        self.inner.settings.caches_reads && self.hosted(key).is_ok_and(is_worth) && is_faster()
    }

    fn doubt_cache(&self, key: PartitionKey) {
        let mut state = self.inner.state.borrow_mut();
        state.reading.pages.forget(key);
        if let Some(partition) = state.slot(key).and_then(|slot| state.partition(slot)) {
            partition.cursors.doubts_cache = true;
        }
    }

    /// Batches that hold, up to the first that does not and to what is fenced.
    async fn read_intact(
        &self,
        key: PartitionKey,
        from: Offset,
        budget: Budget,
        (hints, is_cached): (Hints, bool),
    ) -> Result<Cold<D::Chunk>, FetchError> {
        let fence = self.fence(key, from)?;
        let budget = Budget { below: fence.below(budget.below), ..budget };
        let no_hint = hints == Hints::None;
        let cursor = self.inner.state.borrow().by_key(key).and_then(|p| p.cursors.find(from));
        let cursor = cursor.filter(|_| !no_hint);
        let mut source = match cursor {
            Some(cursor) => self.source(key, cursor.segment).await?,
            None => self.source_of(key, from).await?,
        };
        source.is_cached = is_cached;
        // An index is a hint: where it leads astray the segment itself decides.
        let least = fence.least(source.base);
        fence.limit(&mut source);
        let mut hint = match cursor {
            Some(_) => least,
            None if no_hint => least,
            None if hints == Hints::Again => {
                let (position, first) = self.sound_start(&source, from).await?;
                if position > least.0 { (position, Due::From(first)) } else { least }
            }
            None => {
                let entry = self.indexed_entry(&source, from).await?;
                let named = entry.map(|e| (u64::from(e.position), Due::To(e.offset(source.base))));
                // An entry that is not damaged is of a batch that is there.
                named.filter(|(position, _)| (least.0 + 1..source.end).contains(position)).unwrap_or(least)
            }
        };
        // Where the first batch begins, and its first offset.
        let mut known = cursor.map(|c| (c.position, from));
        // One batch may take more, if readers have it at all.
        let most = self.inner.disk.pool_size() / READERS_SHARE / 2;
        let mut want = budget.max_bytes.min(most).max(LOCATE_BYTES);
        if buggify(Site::ReadLittle) {
            want = HEADER_BYTES;
        }
        loop {
            let located = match known {
                Some(known) => Ok(known),
                None => self.locate(&source, hint, from).await,
            };
            let (start, first) = match located {
                Err(FetchError::Damaged(_)) if hint.0 > least.0 => {
                    hint = least;
                    continue;
                }
                located => located?,
            };
            known = Some((start, first));
            if start >= source.end {
                // Compaction took what was here: it goes on with the next segment, or with a range that may be asked for again.
                let end = self.hosted(key)?.written.end_of(source.base);
                return Ok(Cold::Behind(fence.begin(source.base).unwrap_or(end)));
            }
            let ReadRange { slices, cut } = self.read_some(&source, start, want).await?;
            let walk = Walk::new(&slices, start, source.end, source.base);
            let mut run = scan::whole_batches(walk, budget)?;
            if run.bytes == 0
                && let Some(more) = run.wants
            {
                // The first batch reaches into what the disk cannot read.
                if let Some(error) = cut {
                    return Err(error.into());
                }
                if more > want {
                    want = more;
                    continue;
                }
            }
            // Every batch below a bound ends below it too, so one that claims to reach beyond is damaged.
            if run.bytes == 0 && run.wants.is_none() && budget.at_least_one && start < source.end {
                return Err(Damaged { position: start }.into());
            }
            if run.bytes > 0 {
                let checked = self.check_run(&slices, &source, (start, first), run.bytes).await?;
                if checked.bytes == 0 && hint.0 > least.0 {
                    (hint, known) = (least, None);
                    continue;
                }
                if checked.bytes == 0 {
                    return Err(Damaged { position: start }.into());
                }
                (run.bytes, run.next_offset) = (checked.bytes, Some(checked.next));
            }
            if let Some(next) = run.next_offset {
                let at = self.inner.disk.now();
                let answers = cursor.map_or(1, |before| before.answers_ahead(at));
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
                self.read_ahead(&source, cursor.position, run.bytes, answers);
            }
            let next = run.next_offset.unwrap_or(from);
            let (bytes, full) = (run.bytes, run.full);
            return Ok(Cold::Batches { slices: first_bytes(slices, bytes), bytes, next, full });
        }
    }

    /// The position and the first offset of the first batch that holds `target` or lies behind it; the segment's
    /// end if there is none. The walk begins at a position near it, with what is known of the batch there.
    async fn locate(
        &self,
        source: &SegmentSource<D>,
        (mut position, mut due): (u64, Due),
        target: Offset,
    ) -> Result<(u64, Offset), FetchError> {
        let gaps = self.hosted(source.key)?.gaps;
        let mut want = LOCATE_BYTES;
        loop {
            let ReadRange { slices, cut } = self.read_some(source, position, want).await?;
            let walk = Walk::new(&slices, position, source.end, source.base);
            match (scan::locate(walk, due, gaps, target)?, cut) {
                (Located::At(found), _) => {
                    intact::check_way_in(&slices, position, found.position)?;
                    return Ok((found.position, found.header.base_offset()));
                }
                (Located::Above, _) => return Ok((source.end, source.end_offset)),
                (Located::More { .. }, Some(error)) => return Err(error.into()),
                // A batch longer than what was read: ask from its header on, for more.
                (Located::More { position: same, .. }, None) if same == position => want *= 2,
                (Located::More { position: at, due: next }, None) => (position, due) = (at, next),
            }
        }
    }
}

impl<D: Disk> State<D> {
    /// Why a partition that is not here cannot be read.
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
        mut give: impl FnMut(Slice<D::Chunk>),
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
        let (mut given, mut next, mut full) = (0, from, false);
        for batch in partition.tail.from(from) {
            let bytes = batch.bytes as usize;
            if batch.last_offset >= end {
                break;
            }
            let first = given == 0 && at_least_one;
            if !first && given + bytes > max_bytes {
                full = true;
                break;
            }
            batch.slices.iter().cloned().for_each(&mut give);
            given += bytes;
            next = batch.last_offset.plus(1);
        }
        self.stats.bytes_out += given as u64;
        Ok(Hot::Served { bounds, next, bytes: given, full })
    }
}

/// What a reader is told while a file of the partition is between two names and the disk fails.
fn between_names(key: PartitionKey) -> DiskError {
    let file = FileName::partition_dir(key);
    DiskError { op: DiskOp::Rename, file, fault: DiskFault::Timeout, errno: 0 }
}

/// The first `bytes` of a row of slices.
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
    assert!(bytes == 0, "the slices hold the run");
    out
}
