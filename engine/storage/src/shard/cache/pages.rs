//! Loads each page once, however many readers need it.

use std::ops::Range;

use base::io::{Disk, DiskResult, IO_BYTES_MAX};
use base::{Offset, PartitionKey};

use super::entries::Queue;
use super::key::{CacheOwner, PageId};
use super::state::RecordCache;

/// The result of [`RecordCache::find_or_claim`].
pub(crate) enum PageLookup<'a, D: Disk> {
    Found(D::Chunk),
    /// The caller must read the page.
    Claimed(PageLoad<'a, D>),
}

/// The right to read a page. Dropping it wakes the waiters, whether the read succeeded, failed or was cancelled.
pub(crate) struct PageLoad<'a, D: Disk> {
    cache: &'a RecordCache<D>,
    id: PageId,
}

impl<D: Disk> RecordCache<D> {
    /// Returns the ID of a segment's first page. Call it before opening the file, while the partition is hosted.
    pub(in crate::shard) fn first_segment_page(&self, key: PartitionKey, base: Offset) -> PageId {
        let owner = CacheOwner::Partition(key);
        PageId { owner, version: self.state.borrow_mut().entries.version(owner), base, number: 0 }
    }

    /// Returns the ID of a page of a journal file. Call it before opening the file, while the file is retained.
    pub(in crate::shard) fn journal_page(&self, incarnation: u64, number: u64) -> PageId {
        let owner = CacheOwner::Journal(incarnation);
        PageId { owner, version: self.state.borrow_mut().entries.version(owner), base: Offset::ZERO, number }
    }

    /// Returns a cached page, which may be in the buffer pool.
    pub(in crate::shard) fn find_page(&self, id: PageId) -> Option<D::Chunk> {
        self.state.borrow().entries.containing(id.owner, id.key()).map(|(entry, _)| entry.chunk.clone())
    }

    /// Whether the page is cached or being read.
    pub(in crate::shard) fn has_page(&self, id: PageId) -> bool {
        let state = self.state.borrow();
        state.loading.contains(&id) || state.entries.containing(id.owner, id.key()).is_some()
    }

    /// Returns a page from the cache, from a read already in flight, or from `file`.
    pub(in crate::shard) async fn read_page(&self, id: PageId, file: &D::File) -> DiskResult<D::Chunk> {
        match self.find_or_claim(id).await {
            PageLookup::Found(chunk) => Ok(chunk),
            PageLookup::Claimed(load) => load.read(file).await,
        }
    }

    /// Returns a page from the cache or from a read already in flight, or else the right to read it.
    pub(in crate::shard) async fn find_or_claim(&self, id: PageId) -> PageLookup<'_, D> {
        loop {
            let wait = self.loaded.wait();
            if let Some(chunk) = self.find_page(id) {
                return PageLookup::Found(chunk);
            }
            if self.state.borrow_mut().loading.insert(id) {
                return PageLookup::Claimed(PageLoad { cache: self, id });
            }
            wait.await;
        }
    }

    /// Records that a sequential reader has passed these pages of `file`'s segment, so that they are evicted first.
    pub(in crate::shard) fn mark_consumed(&self, file: PageId, numbers: Range<u64>) {
        let mut state = self.state.borrow_mut();
        numbers.for_each(|number| state.entries.mark_consumed(file.owner, file.with_number(number).key()));
    }
}

impl<D: Disk> PageLoad<'_, D> {
    /// Reads the page from `file` into cache memory, or else into the buffer pool.
    pub(in crate::shard) async fn read(self, file: &D::File) -> DiskResult<D::Chunk> {
        let (disk, at) = (&self.cache.env.disk, self.id.position());
        let chunk = match self.cache.take_page_buffer() {
            Some(buffer) => disk.read_into(file, at, IO_BYTES_MAX, buffer).await?,
            None => disk.read(file, at, IO_BYTES_MAX).await?,
        };
        Ok(self.finish(chunk))
    }

    /// Caches the page, unless it is incomplete or its file was invalidated.
    pub(in crate::shard) fn finish(self, chunk: D::Chunk) -> D::Chunk {
        let (cache, id) = (self.cache, self.id);
        cache.env.stats().cache_bytes_missed += chunk.len() as u64;
        if chunk.len() < IO_BYTES_MAX || !cache.state.borrow().entries.is_current(id.owner, id.version) {
            return chunk;
        }

        let queue = if D::is_cache_memory(&chunk) { Queue::Pages } else { Queue::PoolPages };
        // A journal page serves many partitions, so no single reader passes it.
        let is_awaited = matches!(id.owner, CacheOwner::Partition(_));
        let mut state = cache.state.borrow_mut();
        state.entries.insert(id.owner, id.key(), chunk.clone(), queue, is_awaited);
        cache.shrink_pool_pages(&mut state);
        chunk
    }
}

impl<D: Disk> Drop for PageLoad<'_, D> {
    fn drop(&mut self) {
        let was_loading = self.cache.state.borrow_mut().loading.remove(&self.id);
        assert!(was_loading, "{:?} had two loads", self.id);
        self.cache.loaded.notify();
    }
}
