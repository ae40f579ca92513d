//! Opens segments, reads their pages through the shard's cache, reads ahead and searches indexes.

use std::rc::Rc;

use futures_util::future::join_all;

use super::fetched::FetchError;
use super::page_cache::{PageId, pages_max};
use super::range::PAGED_FROM;
use super::room::READ_ROOM_SHARE;
use super::source::SegmentSource;
use crate::base::{Offset, PartitionKey, Site, buggify};
use crate::io::{BLOCK, Disk, DiskError, DiskFault, IO_BYTES_MAX, Open, WRITER_SHARE};
use crate::log::index::{Entry, IndexSearch, Lookup, OffsetEntry, SearchStep, TimeEntry};
use crate::log::names::SegmentFile;
use crate::partition::segment_file::{FileKey, Handle};
use crate::shard::state::{Shard, State};

/// The maximum number of pages queued for read-ahead.
const AHEAD_MAX: usize = 32;

/// The read-ahead queue may hold at most 1/N of the open file limit.
const AHEAD_FILES_SHARE: usize = 8;

/// The number of concurrent read-ahead operations. Together with foreground reads this keeps the disk busy. More would
/// only delay journal writes.
const AHEAD_LANES: usize = 8;

impl<D: Disk> State<D> {
    /// Drops the partition's cached pages and the cached handles of its flushed segment files.
    pub(crate) fn forget_read(&mut self, key: PartitionKey) {
        self.reading.pages.forget(key);
        self.segments.forget_flushed(key);
    }

    /// Frees pool memory for a read by evicting cached batches, then cached pages. The read waits for memory, and
    /// nothing else would release buffers that only a cache holds.
    pub(crate) fn make_read_room(&mut self, disk: &D) {
        let goal = disk.pool_size() / READ_ROOM_SHARE + disk.pool_size() / WRITER_SHARE;
        if disk.pool_free() < goal {
            self.evict(goal - disk.pool_free(), disk);
        }
        let all = buggify(Site::DropPages);
        while (all || disk.pool_free() < goal) && self.reading.pages.drop_one() {}
    }
}

/// Marks a page read as in flight. Dropping it wakes the waiters, whether the read succeeded, failed or was cancelled.
struct Loading<'a, D: Disk> {
    shard: &'a Shard<D>,
    id: PageId,
}

impl<D: Disk> Drop for Loading<'_, D> {
    fn drop(&mut self) {
        self.shard.inner.state.borrow_mut().reading.pages.loading.retain(|id| *id != self.id);
        self.shard.inner.loaded.notify();
    }
}

impl<D: Disk> Shard<D> {
    /// Opens the segment that contains `offset`.
    pub(crate) async fn source_of(
        &self,
        key: PartitionKey,
        offset: Offset,
    ) -> Result<SegmentSource<D>, FetchError> {
        let base = {
            let partition = self.hosted(key)?;
            partition.written.find(offset).map(|s| s.base)
        };
        match base {
            Some(base) => self.source(key, base).await,
            None => Err(FetchError::OutOfRange(self.bounds(key)?)),
        }
    }

    /// Opens the segment with base offset `base` for reading.
    pub(crate) async fn source(
        &self,
        key: PartitionKey,
        base: Offset,
    ) -> Result<SegmentSource<D>, FetchError> {
        let (end, end_offset, open, revision) = {
            let partition = self.hosted(key)?;
            let segment = partition.written.find(base).filter(|s| s.base == base);
            let Some(segment) = segment else {
                return Err(FetchError::OutOfRange(self.bounds(key)?));
            };
            let active = partition.segment.index.base() == base;
            let open = if active { partition.segment.open.clone() } else { Vec::new() };
            (u64::from(segment.bytes), partition.written.end_of(base), open, partition.revision)
        };
        let on_disk = end - open.len() as u64;
        let file = match on_disk {
            0 => None,
            _ => Some(self.handle(key, revision, base, SegmentFile::Log).await?),
        };
        let open = if open.is_empty() { None } else { Some(self.copied(&open).await) };
        Ok(SegmentSource { key, revision, base, end, end_offset, on_disk, open, file, is_cached: false })
    }

    async fn copied(&self, bytes: &[u8]) -> D::Chunk {
        let mut buffer = self.take_io(BLOCK).await;
        buffer[..bytes.len()].copy_from_slice(bytes);
        self.inner.disk.seal(buffer, bytes.len())
    }

    pub(crate) async fn handle(
        &self,
        key: PartitionKey,
        revision: u64,
        base: Offset,
        file: SegmentFile,
    ) -> Result<Handle<D>, DiskError> {
        let file = FileKey { partition: key, base, kind: file };
        let cached = self.inner.state.borrow_mut().segments.file(file);
        if let Some(cached) = cached {
            return Ok(cached);
        }
        let opened = self.open_file(file, Open::Existing).await?;
        let mut state = self.inner.state.borrow_mut();
        // Compaction may have replaced the file while it was being opened.
        let same = state.by_key(key).is_some_and(|p| p.revision == revision);
        Ok(if same { state.segments.opened(file, opened) } else { Rc::new(opened) })
    }

    /// Returns a page from the cache, from a read already in flight, or from disk. If `is_cached` is set, the disk read
    /// goes through the OS page cache.
    pub(crate) async fn load_page(
        &self,
        id: PageId,
        file: &D::File,
        is_cached: bool,
    ) -> Result<D::Chunk, DiskError> {
        loop {
            let wait = self.inner.loaded.wait();
            {
                let mut state = self.inner.state.borrow_mut();
                if let Some(chunk) = state.reading.pages.find(id) {
                    return Ok(chunk);
                }
                if !state.reading.pages.loading.contains(&id) {
                    state.reading.pages.loading.push(id);
                    break;
                }
            }
            wait.await;
        }
        let loading = Loading { shard: self, id };
        self.inner.state.borrow_mut().make_read_room(&self.inner.disk);
        let (at, began) = (id.number * IO_BYTES_MAX as u64, self.inner.disk.now());
        let chunk = match is_cached {
            true => self.inner.disk.read_cached(file, at, IO_BYTES_MAX).await?,
            false => self.inner.disk.read(file, at, IO_BYTES_MAX).await?,
        };
        let mut state = self.inner.state.borrow_mut();
        match is_cached {
            true => state.reading.pace.note_cached(began, self.inner.disk.now()),
            false => state.reading.pace.note(began, self.inner.disk.now()),
        }
        if chunk.len() == IO_BYTES_MAX && state.by_key(id.key).is_some_and(|p| p.revision == id.revision) {
            state.reading.pages.keep(id, chunk.clone(), self.inner.disk.pool_size());
        }
        drop(state);
        drop(loading);
        Ok(chunk)
    }

    /// Queues read-ahead for a sequential reader that has just read `bytes` up to `position`. It covers `responses`
    /// more fetch responses of that size, but does not displace pages that other readers still need.
    pub(crate) fn read_ahead(&self, source: &SegmentSource<D>, position: u64, bytes: usize, responses: u64) {
        let Some(file) = source.file.as_ref().filter(|_| bytes >= PAGED_FROM) else { return };
        let unit = IO_BYTES_MAX as u64;
        let first = position / unit;
        let until = if responses == 0 { 0 } else { position + bytes as u64 * responses };
        let end = until.div_ceil(unit).min(source.on_disk / unit);
        let ahead_max = AHEAD_MAX.min(self.inner.disk.files_max() / AHEAD_FILES_SHARE);
        let now = self.inner.now.get().mono;
        let mut state = self.inner.state.borrow_mut();
        state.reading.pages.pass(source.key, source.base, position);
        let cached_max = pages_max(self.inner.disk.pool_size());
        let mut capacity = cached_max.saturating_sub(state.reading.pages.expected());
        for number in first..end {
            let id = source.page(number);
            let known = state.reading.pages.knows(id) || state.reading.pages.has_failed(id, now);
            if !known && capacity > 0 && state.reading.pages.ahead.len() < ahead_max {
                state.reading.pages.ahead.push_back((id, Rc::clone(file), source.is_cached));
                capacity -= 1;
            }
        }
        drop(state);
        self.inner.ahead.notify();
    }

    /// Serves the read-ahead queue until the shard closes.
    pub(crate) async fn run_read_ahead(&self) {
        join_all((0..AHEAD_LANES).map(|_| self.run_ahead_lane())).await;
    }

    async fn run_ahead_lane(&self) {
        loop {
            let wait = self.inner.ahead.wait();
            if self.inner.closing.get() {
                return;
            }
            let next = self.inner.state.borrow_mut().reading.pages.ahead.pop_front();
            let Some((id, file, is_cached)) = next else {
                wait.await;
                continue;
            };
            // The error is reported later, when a fetch needs these bytes.
            if let Err(error) = self.load_page(id, &file, is_cached).await
                && self.note_unreadable(&error)
            {
                self.inner.state.borrow_mut().reading.pages.note_failed(id, self.inner.now.get().mono);
            }
        }
    }

    /// Returns the unverified offset index entry of the last indexed batch that ends at or before `target`. That batch
    /// may have `target` as its last offset, but no earlier batch contains it.
    pub(crate) async fn indexed_entry(
        &self,
        source: &SegmentSource<D>,
        target: Offset,
    ) -> Result<Option<OffsetEntry>, FetchError> {
        if target < source.base {
            return Ok(None);
        }
        let relative = u32::try_from(target.0 - source.base.0).unwrap_or(u32::MAX);
        let lookup = {
            let partition = self.hosted(source.key)?;
            (partition.segment.index.base() == source.base)
                .then(|| partition.segment.index.lookup_offset(target))
        };
        self.finish_lookup(source, SegmentFile::Index, lookup, relative).await
    }

    /// Returns the last time index entry below the timestamp `target`. All records up to its offset are older.
    pub(crate) async fn indexed_time(
        &self,
        source: &SegmentSource<D>,
        target: i64,
    ) -> Result<Option<TimeEntry>, FetchError> {
        let before = target.saturating_sub(1);
        let lookup = {
            let partition = self.hosted(source.key)?;
            (partition.segment.index.base() == source.base)
                .then(|| partition.segment.index.lookup_time(before))
        };
        self.finish_lookup(source, SegmentFile::TimeIndex, lookup, before).await
    }

    /// Completes an index lookup from memory (for the active segment) or from the index file. A missing or unreadable
    /// index is not an error: the caller then scans from the start of the segment.
    async fn finish_lookup<E: Entry>(
        &self,
        source: &SegmentSource<D>,
        kind: SegmentFile,
        lookup: Option<Lookup<E>>,
        target: E::Key,
    ) -> Result<Option<E>, FetchError> {
        let mut search = match lookup {
            Some(Lookup::Found(entry)) => return Ok(entry),
            Some(Lookup::OnDisk(search)) => Some(search),
            None => None,
        };
        let file = match self.handle(source.key, source.revision, source.base, kind).await {
            Ok(file) => file,
            Err(error) if error.fault == DiskFault::Timeout => return Err(error.into()),
            Err(_) => return Ok(None),
        };
        if search.is_none() {
            let bytes = self.inner.disk.len(&file).await?;
            search = Some(IndexSearch::new(target, bytes as usize / E::BYTES));
        }
        let mut search = search.expect("the search was initialized above");
        loop {
            match search.step() {
                SearchStep::Done(entry) => return Ok(entry),
                SearchStep::Read { at, len } => match self.inner.disk.read(&file, at, len).await {
                    Ok(chunk) => search.feed(&chunk),
                    Err(error) if error.fault == DiskFault::Timeout => return Err(error.into()),
                    Err(_) => return Ok(None),
                },
            }
        }
    }
}
