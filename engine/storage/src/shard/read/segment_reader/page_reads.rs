//! Tracks the pages that are queued for read-ahead or failed to read, and the memory of page reads.

use std::collections::VecDeque;

use base::io::Disk;
use base::{Instant, Offset, PartitionKey};

use super::read_budget::ReadMemoryBudget;
use crate::partition::probes::PROBE_WINDOW;
use crate::partition::segment_file::SegmentHandle;
use crate::shard::cache::key::PageId;

/// The maximum number of unreadable pages that are tracked.
const FAILED_MAX: usize = 64;

/// A page of a segment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentPage {
    pub(super) key: PartitionKey,
    /// The revision of the partition's files, because compaction can replace a file under the same name.
    pub(super) revision: u64,
    pub(super) base: Offset,
    pub(super) id: PageId,
}

impl PartialEq for SegmentPage {
    /// Ignores the cache's version, which also changes while the file stays the same.
    fn eq(&self, other: &SegmentPage) -> bool {
        let place = |page: &SegmentPage| (page.key, page.revision, page.base, page.id.position());
        place(self) == place(other)
    }
}

/// The page reads of a shard's readers.
pub(crate) struct PageReads<D: Disk> {
    /// The read-ahead queue.
    pub(super) read_ahead: VecDeque<(SegmentPage, SegmentHandle<D>)>,
    /// Pages that failed to read as a whole, with the time of the failure, oldest first.
    failed: VecDeque<(SegmentPage, Instant)>,
    /// The memory reserved by reads in flight.
    pub(super) budget: ReadMemoryBudget,
}

impl<D: Disk> Default for PageReads<D> {
    fn default() -> Self {
        PageReads {
            read_ahead: VecDeque::new(),
            failed: VecDeque::new(),
            budget: ReadMemoryBudget::default(),
        }
    }
}

impl<D: Disk> PageReads<D> {
    /// Whether the page is queued for read-ahead.
    pub(super) fn is_queued(&self, page: SegmentPage) -> bool {
        self.read_ahead.iter().any(|(queued, _)| *queued == page)
    }

    /// Records that a single read of the whole page failed. For the last page of a file, that read covers only the
    /// bytes that exist.
    pub(crate) fn record_failure(&mut self, page: SegmentPage, now: Instant) {
        self.failed.retain(|(failed, _)| *failed != page);
        if self.failed.len() == FAILED_MAX {
            self.failed.pop_front();
        }
        self.failed.push_back((page, now));
    }

    /// Whether a read of the page failed within the last [`PROBE_WINDOW`].
    pub(crate) fn failed_recently(&self, page: SegmentPage, now: Instant) -> bool {
        self.failed.iter().any(|(failed, at)| *failed == page && now.since(*at) < PROBE_WINDOW)
    }

    pub(super) fn cancel_read_ahead(&mut self, key: PartitionKey) {
        self.read_ahead.retain(|(page, _)| page.key != key);
    }
}
