//! Reading segments: aligned pages, a small cache of them, and read-ahead.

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

/// Pages that wait to be read ahead, at most …
const AHEAD_MAX: usize = 32;

/// … and their files at most one of this many that may be open.
const AHEAD_FILES_SHARE: usize = 8;

/// Pages read ahead at the same time. Together with the pages that readers wait for this keeps the disk
/// busy; more would only stand before the journal's writes.
const AHEAD_LANES: usize = 8;

impl<D: Disk> State<D> {
    /// Forgets what readers hold of segments of this partition.
    pub(crate) fn forget_read(&mut self, key: PartitionKey) {
        self.reading.pages.forget(key);
        self.segments.forget_flushed(key);
    }

    /// Keeps memory free for a read: cached batches go first, then cached pages. A read waits for
    /// memory, and what only a cache holds would never come back by itself.
    pub(crate) fn make_read_room(&mut self, disk: &D) {
        let goal = disk.pool_size() / READ_ROOM_SHARE + disk.pool_size() / WRITER_SHARE;
        if disk.pool_free() < goal {
            self.evict(goal - disk.pool_free(), disk);
        }
        let all = buggify(Site::DropPages);
        while (all || disk.pool_free() < goal) && self.reading.pages.drop_one() {}
    }
}

/// A page on its way; whoever waits for it is told when it came, failed or was given up.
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
    /// The segment that holds `offset`.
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

    /// The segment that begins at `base`, opened for reading.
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
        let held = self.inner.state.borrow_mut().segments.file(file);
        if let Some(held) = held {
            return Ok(held);
        }
        let opened = self.open_file(file, Open::Existing).await?;
        let mut state = self.inner.state.borrow_mut();
        // Compaction may have put another file under the name.
        let same = state.by_key(key).is_some_and(|p| p.revision == revision);
        Ok(if same { state.segments.opened(file, opened) } else { Rc::new(opened) })
    }

    /// A page from the cache, or from whoever reads it already, or from the disk: by way of the system's memory if `is_cached`.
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

    /// A reader in sequence took `bytes` up to `position`: so many `answers` like that are read meanwhile, as
    /// long as no page has to go for it that another reader still expects.
    pub(crate) fn read_ahead(&self, source: &SegmentSource<D>, position: u64, bytes: usize, answers: u64) {
        let Some(file) = source.file.as_ref().filter(|_| bytes >= PAGED_FROM) else { return };
        let unit = IO_BYTES_MAX as u64;
        let first = position / unit;
        let until = if answers == 0 { 0 } else { position + bytes as u64 * answers };
        let end = until.div_ceil(unit).min(source.on_disk / unit);
        let ahead_max = AHEAD_MAX.min(self.inner.disk.files_max() / AHEAD_FILES_SHARE);
        let now = self.inner.now.get().mono;
        let mut state = self.inner.state.borrow_mut();
        state.reading.pages.pass(source.key, source.base, position);
        let cached_max = pages_max(self.inner.disk.pool_size());
        let mut room = cached_max.saturating_sub(state.reading.pages.expected());
        for number in first..end {
            let id = source.page(number);
            let known = state.reading.pages.knows(id) || state.reading.pages.has_failed(id, now);
            if !known && room > 0 && state.reading.pages.ahead.len() < ahead_max {
                state.reading.pages.ahead.push_back((id, Rc::clone(file), source.is_cached));
                room -= 1;
            }
        }
        drop(state);
        self.inner.ahead.notify();
    }

    /// Reads pages ahead of readers in sequence until the shard closes.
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
            // What it is shows itself to the reader who asks for these bytes.
            if let Err(error) = self.load_page(id, &file, is_cached).await
                && self.note_unreadable(&error)
            {
                self.inner.state.borrow_mut().reading.pages.note_failed(id, self.inner.now.get().mono);
            }
        }
    }

    /// The offset index's entry for the last batch that ends at or before `target`, as the index has it. That batch
    /// may hold the target as its last offset; the one before it never does.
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

    /// The time index's last entry below `target` ms: everything up to its offset is older.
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

    /// Answers a lookup from memory (the active segment) or by reading the index file. An index
    /// that is missing or cannot be read is no error: the scan then begins at the segment's start.
    async fn finish_lookup<E: Entry>(
        &self,
        source: &SegmentSource<D>,
        which: SegmentFile,
        lookup: Option<Lookup<E>>,
        target: E::Key,
    ) -> Result<Option<E>, FetchError> {
        let mut search = match lookup {
            Some(Lookup::Found(entry)) => return Ok(entry),
            Some(Lookup::OnDisk(search)) => Some(search),
            None => None,
        };
        let file = match self.handle(source.key, source.revision, source.base, which).await {
            Ok(file) => file,
            Err(error) if error.fault == DiskFault::Timeout => return Err(error.into()),
            Err(_) => return Ok(None),
        };
        if search.is_none() {
            let bytes = self.inner.disk.len(&file).await?;
            search = Some(IndexSearch::new(target, bytes as usize / E::BYTES));
        }
        let mut search = search.expect("set above");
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
