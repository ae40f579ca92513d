//! The [`SegmentReader`] type, its state and its invariants.

use std::cell::RefCell;
use std::rc::Rc;

use base::io::Disk;
use base::{Instant, PartitionKey, Signal};

use super::page_cache::PageCache;
use super::read_latency::ReadLatencyTracker;
use crate::partition::probes::ProbeBudget;
use crate::shard::context::clock::state::ShardClock;
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;
use crate::shard::context::table::state::PartitionTable;
use crate::shard::disk::files::state::SegmentFiles;
use crate::shard::write::backlog::state::Backlog;
use crate::shard::write::buffer::state::WriteBuffer;

/// Reads bytes and index entries from segment files, with a page cache and read-ahead.
pub(crate) struct SegmentReader<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) clock: Rc<ShardClock<D>>,
    pub(super) health: Rc<Health<D>>,
    pub(super) table: Rc<PartitionTable<D>>,
    pub(super) buffer: Rc<WriteBuffer<D>>,
    pub(super) backlog: Rc<Backlog<D>>,
    pub(super) files: Rc<SegmentFiles<D>>,
    /// Notified when a page has been read from disk.
    pub(super) loaded: Signal,
    pub(super) state: RefCell<SegmentReaderState<D>>,
}

/// The mutable state of the [`SegmentReader`].
pub(super) struct SegmentReaderState<D: Disk> {
    pub(super) pages: PageCache<D>,
    pub(super) latency: ReadLatencyTracker,
    /// The core's count of extra reads issued after read errors.
    pub(super) probes: ProbeBudget,
}

impl<D: Disk> SegmentReader<D> {
    pub(in crate::shard) fn new(
        env: &Rc<ShardEnv<D>>,
        clock: &Rc<ShardClock<D>>,
        health: &Rc<Health<D>>,
        table: &Rc<PartitionTable<D>>,
        buffer: &Rc<WriteBuffer<D>>,
        backlog: &Rc<Backlog<D>>,
        files: &Rc<SegmentFiles<D>>,
    ) -> Rc<Self> {
        Rc::new(SegmentReader {
            env: Rc::clone(env),
            clock: Rc::clone(clock),
            health: Rc::clone(health),
            table: Rc::clone(table),
            buffer: Rc::clone(buffer),
            backlog: Rc::clone(backlog),
            files: Rc::clone(files),
            loaded: Signal::new(),
            state: RefCell::new(SegmentReaderState::new()),
        })
    }

    /// Drops the cached pages of a partition.
    pub(in crate::shard) fn invalidate_pages(&self, key: PartitionKey) {
        self.state.borrow_mut().pages.invalidate(key);
    }

    /// Whether recent read times favour the OS page cache over direct I/O.
    pub(in crate::shard) fn favours_os_cache(&self, now: Instant) -> bool {
        self.state.borrow().latency.favours_cache(now)
    }

    /// Asserts the invariants that hold at every await point.
    pub(in crate::shard) fn check(&self) {
        let state = self.state.borrow();
        if let Some((newest, others)) = state.pages.loading.split_last() {
            assert!(!others.contains(newest), "a page is being loaded twice");
        }
    }
}

impl<D: Disk> SegmentReaderState<D> {
    fn new() -> Self {
        SegmentReaderState {
            pages: PageCache::default(),
            latency: ReadLatencyTracker::default(),
            probes: ProbeBudget::default(),
        }
    }
}
