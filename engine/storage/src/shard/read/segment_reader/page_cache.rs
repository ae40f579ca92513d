//! The shard's cache of segment pages, which also tracks pages that are being read or queued for read-ahead.

use std::collections::VecDeque;

use base::io::{Disk, IO_BYTES_MAX};
use base::{Instant, Offset, PartitionKey};

use super::read_budget::{CACHE_SHARE, ReadMemoryBudget};
use crate::partition::probes::PROBE_WINDOW;
use crate::partition::segment_file::SegmentHandle;

/// The maximum number of unreadable pages that are tracked.
const FAILED_MAX: usize = 64;

/// Identifies a page, which is an aligned 256 KiB range of a segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct PageId {
    pub(super) key: PartitionKey,
    /// The revision of the partition's files. It is part of the key because compaction can replace a file under the
    /// same name.
    pub(super) revision: u64,
    pub(super) base: Offset,
    pub(super) number: u64,
}

/// A page in memory.
struct Page<C> {
    id: PageId,
    chunk: C,
    /// Whether a sequential reader has moved past this page. Such pages are evicted first.
    consumed: bool,
}

/// The page cache shared by a shard's readers.
pub(crate) struct PageCache<D: Disk> {
    cache: VecDeque<Page<D::Chunk>>,
    /// Pages with a read in flight. Other readers wait for that read instead of issuing their own.
    pub(super) loading: Vec<PageId>,
    /// The read-ahead queue. The flag selects reading through the OS page cache.
    pub(super) read_ahead: VecDeque<(PageId, SegmentHandle<D>, bool)>,
    /// Pages that failed to read as a whole, with the time of the failure, oldest first.
    failed: VecDeque<(PageId, Instant)>,
    /// The memory reserved by reads in flight.
    pub(super) budget: ReadMemoryBudget,
}

impl<D: Disk> Default for PageCache<D> {
    fn default() -> Self {
        PageCache {
            cache: VecDeque::new(),
            loading: Vec::new(),
            read_ahead: VecDeque::new(),
            failed: VecDeque::new(),
            budget: ReadMemoryBudget::default(),
        }
    }
}

impl<D: Disk> PageCache<D> {
    pub(super) fn find(&self, id: PageId) -> Option<D::Chunk> {
        self.cache.iter().rev().find(|page| page.id == id).map(|page| page.chunk.clone())
    }

    /// Whether the page is cached, being read or queued for read-ahead.
    pub(super) fn is_cached_or_pending(&self, id: PageId) -> bool {
        self.cache.iter().rev().any(|page| page.id == id)
            || self.loading.contains(&id)
            || self.read_ahead.iter().any(|(page, ..)| *page == id)
    }

    pub(super) fn insert(&mut self, id: PageId, chunk: D::Chunk, pool_bytes: usize) {
        if self.find(id).is_some() {
            return;
        }
        self.cache.push_back(Page { id, chunk, consumed: false });
        self.shrink(pool_bytes);
    }

    /// Evicts pages until the cache is within its current limit. Reads wait for the same pool memory, and a buffer
    /// that only the cache holds is freed only by eviction.
    pub(crate) fn shrink(&mut self, pool_bytes: usize) {
        let left = self.budget.available(pool_bytes) / IO_BYTES_MAX;
        while self.cache.len() > pages_max(pool_bytes).min(left) {
            self.evict_one();
        }
    }

    /// Evicts one page, preferring consumed pages. Returns false if the cache is empty.
    pub(super) fn evict_one(&mut self) -> bool {
        let victim = self.cache.iter().position(|page| page.consumed).unwrap_or(0);
        self.cache.remove(victim).is_some()
    }

    /// Counts the pages that readers are still expected to use, whether cached, being read or queued.
    pub(super) fn unconsumed_pages(&self) -> usize {
        self.cache.iter().filter(|page| !page.consumed).count() + self.loading.len() + self.read_ahead.len()
    }

    /// Marks the segment's pages before `position` as consumed by a sequential reader.
    pub(super) fn mark_consumed(&mut self, key: PartitionKey, base: Offset, position: u64) {
        for page in &mut self.cache {
            let before = (page.id.number + 1) * IO_BYTES_MAX as u64 <= position;
            page.consumed |= before && page.id.key == key && page.id.base == base;
        }
    }

    /// Records that a single read of the whole page failed. For the last page of a file, that read covers only the
    /// bytes that exist.
    pub(crate) fn record_failure(&mut self, id: PageId, now: Instant) {
        self.failed.retain(|(page, _)| *page != id);
        if self.failed.len() == FAILED_MAX {
            self.failed.pop_front();
        }
        self.failed.push_back((id, now));
    }

    /// Whether a read of the page failed within the last [`PROBE_WINDOW`].
    pub(crate) fn failed_recently(&self, id: PageId, now: Instant) -> bool {
        self.failed.iter().any(|(page, at)| *page == id && now.since(*at) < PROBE_WINDOW)
    }

    pub(super) fn invalidate(&mut self, key: PartitionKey) {
        self.cache.retain(|page| page.id.key != key);
        self.read_ahead.retain(|(page, ..)| page.key != key);
    }
}

/// The capacity of the cache in pages.
pub(super) fn pages_max(pool_bytes: usize) -> usize {
    (pool_bytes / CACHE_SHARE / IO_BYTES_MAX).max(1)
}
