//! Opens segments, reads their pages through the shard's cache, reads ahead and searches indexes.

use std::ops::Range;
use std::rc::Rc;

use base::io::{BLOCK, Disk, DiskError, DiskFault, IO_BYTES_MAX, Open, WRITER_SHARE, join_all_boxed};
use base::{Offset, PartitionKey, Site, buggify};
use futures_util::FutureExt;

use super::page_reads::SegmentPage;
use super::range::PAGED_READ_BYTES_MIN;
use super::read_budget::READ_HEADROOM_SHARE;
use super::source::SegmentSource;
use super::state::SegmentReader;
use crate::log::index::{Entry, IndexSearch, Lookup, OffsetEntry, SearchStep, TimeEntry};
use crate::log::names::SegmentFile;
use crate::partition::segment_file::{FileKey, SegmentHandle};
use crate::shard::cache::key::PAGE_BYTES;
use crate::shard::cache::pages::PageLookup;
use crate::shard::read::fetched::FetchError;
use crate::shard::write::backlog::read::ReadPurpose;

/// The maximum number of pages queued for read-ahead.
const READ_AHEAD_PAGES_MAX: usize = 32;

/// The read-ahead queue may hold at most 1/N of the open file limit.
const READ_AHEAD_FILES_SHARE: usize = 8;

/// The number of concurrent read-ahead operations. Together with foreground reads this keeps the disk busy. More would
/// only delay journal writes.
const READ_AHEAD_WORKERS: usize = 8;

impl<D: Disk> SegmentReader<D> {
    /// Drops the partition's cached bytes and the cached handles of its flushed segment files.
    pub(in crate::shard) fn invalidate_read_caches(&self, key: PartitionKey) {
        self.cache.invalidate_partition(key);
        self.forget_files(key);
    }

    /// Like [`SegmentReader::invalidate_read_caches`], but drops only the bytes of the segments that begin in `bases`.
    pub(in crate::shard) fn invalidate_segments(&self, key: PartitionKey, bases: Range<Offset>) {
        self.cache.invalidate_segments(key, bases);
        self.forget_files(key);
    }

    fn forget_files(&self, key: PartitionKey) {
        self.state.borrow_mut().pages.cancel_read_ahead(key);
        self.files.forget_flushed(key);
    }

    /// Drops the cached bytes that a failed read of the partition may have used.
    pub(in crate::shard) fn invalidate_corrupt(&self, key: PartitionKey) {
        self.cache.invalidate_corrupt(key);
        self.state.borrow_mut().pages.cancel_read_ahead(key);
    }

    /// Frees pool memory for a read by evicting cached batches, then cached pages. Otherwise the read could wait for
    /// memory indefinitely, because a buffer that only a cache holds is freed only by eviction.
    pub(in crate::shard) fn free_memory_for_read(&self, disk: &D) {
        let mut table = self.table.borrow_mut();
        let goal = disk.pool_size() / READ_HEADROOM_SHARE + disk.pool_size() / WRITER_SHARE;
        if disk.pool_free() < goal {
            self.buffer.evict(&mut table, goal - disk.pool_free(), disk);
        }
        let all = buggify(Site::DropPages);
        while (all || disk.pool_free() < goal) && self.cache.evict_pool_page() {}
    }

    /// Opens the segment that contains `offset`.
    pub(in crate::shard) async fn open_source_containing(
        &self,
        key: PartitionKey,
        offset: Offset,
    ) -> Result<SegmentSource<D>, FetchError> {
        let base = {
            let partition = self.table.hosted(key)?;
            partition.written().find(offset).map(|s| s.base)
        };
        match base {
            Some(base) => self.open_source(key, base).await,
            None => Err(FetchError::OutOfRange(self.table.bounds(key)?)),
        }
    }

    /// Opens the segment with base offset `base` for reading.
    pub(in crate::shard) async fn open_source(
        &self,
        key: PartitionKey,
        base: Offset,
    ) -> Result<SegmentSource<D>, FetchError> {
        let (end, end_offset, open, revision) = {
            let partition = self.table.hosted(key)?;
            let segment = partition.written().find(base).filter(|s| s.base == base);
            let Some(segment) = segment else {
                return Err(FetchError::OutOfRange(self.table.bounds(key)?));
            };
            let active = partition.segment().index.base() == base;
            let open = if active { partition.segment().open.clone() } else { Vec::new() };
            (u64::from(segment.bytes), partition.written().end_of(base), open, partition.revision())
        };
        let first_page = self.cache.first_segment_page(key, base);
        let on_disk = end - open.len() as u64;
        let file = match on_disk {
            0 => None,
            _ => Some(self.read_handle(key, revision, base, SegmentFile::Log).await?),
        };
        let open = if open.is_empty() { None } else { Some(self.copy_open_block(&open).await) };
        Ok(SegmentSource {
            key,
            revision,
            base,
            end,
            end_offset,
            on_disk,
            open_block: open,
            file,
            first_page,
        })
    }

    async fn copy_open_block(&self, bytes: &[u8]) -> D::Chunk {
        let mut buffer = self.buffer.acquire_io_buffer(BLOCK).await;
        buffer[..bytes.len()].copy_from_slice(bytes);
        self.env.disk.seal(buffer, bytes.len())
    }

    pub(in crate::shard) async fn read_handle(
        &self,
        key: PartitionKey,
        revision: u64,
        base: Offset,
        file: SegmentFile,
    ) -> Result<SegmentHandle<D>, DiskError> {
        let file = FileKey { partition: key, base, kind: file };
        let cached = self.files.file(file);
        if let Some(cached) = cached {
            return Ok(cached);
        }
        let opened = self.files.open_file(file, Open::Existing).boxed_local().await?;
        let table = self.table.borrow();
        // Cache the handle only if the revision is unchanged, because compaction may have replaced the file while it
        // was being opened.
        let same = table.by_key(key).is_some_and(|p| p.revision() == revision);
        Ok(if same { self.files.cache_file(file, opened) } else { Rc::new(opened) })
    }

    /// Returns a page from the cache, from a read already in flight, or from disk.
    pub(super) async fn load_page(&self, page: SegmentPage, file: &D::File) -> Result<D::Chunk, DiskError> {
        let load = match self.cache.find_or_claim(page.id).await {
            PageLookup::Found(chunk) => return Ok(chunk),
            PageLookup::Claimed(load) => load,
        };
        self.free_memory_for_read(&self.env.disk);
        let at = page.id.position();
        if !self.backlog.overlaps(page.key, page.base, at, IO_BYTES_MAX) {
            return load.read(file).await;
        }

        let segment = (page.key, page.base);
        let Some(mut buffer) = self.cache.take_page_buffer() else {
            return Ok(
                load.finish(self.backlog.read(segment, file, at, IO_BYTES_MAX, ReadPurpose::Fetch).await?)
            );
        };
        Box::pin(self.backlog.assemble(segment, file, at, &mut buffer, ReadPurpose::Fetch)).await?;
        Ok(load.finish(self.env.disk.seal(buffer, IO_BYTES_MAX)))
    }

    /// Whether the page is cached, being read or queued for read-ahead.
    pub(super) fn is_cached_or_pending(&self, page: SegmentPage) -> bool {
        self.cache.has_page(page.id) || self.state.borrow().pages.is_queued(page)
    }

    /// Queues read-ahead for a sequential reader that has just read `bytes` up to `position`. The read-ahead covers
    /// `responses` more fetch responses of that size, but does not displace pages that other readers still need.
    pub(in crate::shard) fn read_ahead(
        &self,
        source: &SegmentSource<D>,
        position: u64,
        bytes: usize,
        responses: u64,
    ) {
        let first = position / PAGE_BYTES;
        self.cache.mark_consumed(source.first_page, (position - bytes as u64) / PAGE_BYTES..first);
        let Some(file) = source.file.as_ref().filter(|_| bytes >= PAGED_READ_BYTES_MIN) else { return };
        let until = if responses == 0 { 0 } else { position + bytes as u64 * responses };
        let end = until.div_ceil(PAGE_BYTES).min(source.on_disk / PAGE_BYTES);
        let capacity = self.cache.read_ahead_capacity();
        let queued_max =
            READ_AHEAD_PAGES_MAX.min(self.env.disk.files_max() / READ_AHEAD_FILES_SHARE).min(capacity);
        let now = self.clock.now().mono;
        for page in (first..end).map(|number| source.page(number)) {
            let unread = page.id.position().max(position)..page.id.position() + PAGE_BYTES;
            if self.is_cached_or_pending(page)
                || self.cache.segment_bytes(page.key, page.base, unread).is_some()
            {
                continue;
            }
            let pages = &mut self.state.borrow_mut().pages;
            if pages.read_ahead.len() < queued_max && !pages.failed_recently(page, now) {
                pages.read_ahead.push_back((page, Rc::clone(file)));
                self.env.signals.read_ahead_wakeup.notify();
            }
        }
    }

    /// Serves the read-ahead queue until the shard closes.
    pub(in crate::shard) async fn run_read_ahead(&self) {
        join_all_boxed((0..READ_AHEAD_WORKERS).map(|_| self.run_read_ahead_worker())).await;
    }

    async fn run_read_ahead_worker(&self) {
        loop {
            let wait = self.env.signals.read_ahead_wakeup.wait();
            if self.health.is_closing() {
                return;
            }
            let next = self.state.borrow_mut().pages.read_ahead.pop_front();
            let Some((page, file)) = next else {
                wait.await;
                continue;
            };
            // The error is reported later, when a fetch needs these bytes.
            if let Err(error) = self.load_page(page, &file).await
                && self.record_read_error(&error)
            {
                self.state.borrow_mut().pages.record_failure(page, self.clock.now().mono);
            }
        }
    }

    /// Returns the offset index entry of the last indexed batch that ends at or before `target`, without verifying
    /// the entry. A scan for `target` can start at that batch, because no earlier batch contains `target`.
    pub(in crate::shard) async fn search_offset_index(
        &self,
        source: &SegmentSource<D>,
        target: Offset,
    ) -> Result<Option<OffsetEntry>, FetchError> {
        self.find_offset_entry(source, target, false).await
    }

    /// Like [`SegmentReader::search_offset_index`], but avoids disk reads where it can.
    pub(in crate::shard) async fn search_cached_offset_index(
        &self,
        source: &SegmentSource<D>,
        target: Offset,
    ) -> Result<Option<OffsetEntry>, FetchError> {
        // A sequential reader enters each segment at its start, which needs no index.
        if target == source.base { Ok(None) } else { self.find_offset_entry(source, target, true).await }
    }

    async fn find_offset_entry(
        &self,
        source: &SegmentSource<D>,
        target: Offset,
        uses_cache: bool,
    ) -> Result<Option<OffsetEntry>, FetchError> {
        if target < source.base {
            return Ok(None);
        }
        let relative = u32::try_from(target.0 - source.base.0).unwrap_or(u32::MAX);
        let lookup = {
            let partition = self.table.hosted(source.key)?;
            (partition.segment().index.base() == source.base)
                .then(|| partition.segment().index.lookup_offset(target))
        };
        self.finish_index_lookup(source, (SegmentFile::Index, uses_cache), lookup, relative).await
    }

    /// Returns the last time index entry below the timestamp `target`. All records up to the entry's offset are older
    /// than `target`.
    pub(in crate::shard) async fn search_time_index(
        &self,
        source: &SegmentSource<D>,
        target: i64,
    ) -> Result<Option<TimeEntry>, FetchError> {
        let before = target.saturating_sub(1);
        let lookup = {
            let partition = self.table.hosted(source.key)?;
            (partition.segment().index.base() == source.base)
                .then(|| partition.segment().index.lookup_time(before))
        };
        self.finish_index_lookup(source, (SegmentFile::TimeIndex, false), lookup, before).await
    }

    /// Completes an index lookup from memory (for the active segment) or from the index file. A missing or unreadable
    /// index is not an error: the caller then scans from the start of the segment.
    async fn finish_index_lookup<E: Entry>(
        &self,
        source: &SegmentSource<D>,
        (kind, uses_cache): (SegmentFile, bool),
        lookup: Option<Lookup<E>>,
        target: E::Key,
    ) -> Result<Option<E>, FetchError> {
        let mut search = match lookup {
            Some(Lookup::Found(entry)) => return Ok(entry),
            Some(Lookup::OnDisk(search)) => Some(search),
            None => None,
        };
        let file = match self.read_handle(source.key, source.revision, source.base, kind).await {
            Ok(file) => file,
            Err(error) if error.fault == DiskFault::Timeout => return Err(error.into()),
            Err(_) => return Ok(None),
        };
        if search.is_none() {
            let bytes = self.env.disk.len(&file).await?;
            search = Some(IndexSearch::new(target, bytes as usize / E::BYTES));
        }
        let mut search = search.expect("the search was initialized above");
        loop {
            let (at, len) = match search.step() {
                SearchStep::Done(entry) => return Ok(entry),
                SearchStep::Read { at, len } => (at, len),
            };
            if uses_cache
                && let Some(bytes) = self.cache.offset_index_bytes(source.key, source.base, (at, len))
            {
                search.feed(&bytes);
                continue;
            }
            match self.env.disk.read(&file, at, len).await {
                Ok(chunk) => search.feed(&chunk),
                Err(error) if error.fault == DiskFault::Timeout => return Err(error.into()),
                Err(_) => return Ok(None),
            }
        }
    }
}
