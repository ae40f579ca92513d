//! The [`SegmentReader`] type and its state.

use std::cell::RefCell;
use std::rc::Rc;

use base::Signal;
use base::io::Disk;

use super::page_reads::PageReads;
use crate::partition::probes::ProbeBudget;
use crate::shard::cache::state::RecordCache;
use crate::shard::context::clock::state::ShardClock;
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;
use crate::shard::context::table::state::PartitionTable;
use crate::shard::disk::files::state::SegmentFiles;
use crate::shard::write::backlog::state::Backlog;
use crate::shard::write::buffer::state::WriteBuffer;

/// Reads bytes and index entries from segment files, through the record cache and with read-ahead.
pub(crate) struct SegmentReader<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) cache: Rc<RecordCache<D>>,
    pub(super) clock: Rc<ShardClock<D>>,
    pub(super) health: Rc<Health<D>>,
    pub(super) table: Rc<PartitionTable<D>>,
    pub(super) buffer: Rc<WriteBuffer<D>>,
    pub(super) backlog: Rc<Backlog<D>>,
    pub(super) files: Rc<SegmentFiles<D>>,
    /// Notified when a reservation of read memory is granted or released.
    pub(super) loaded: Signal,
    pub(super) state: RefCell<SegmentReaderState<D>>,
}

/// The mutable state of the [`SegmentReader`].
pub(super) struct SegmentReaderState<D: Disk> {
    pub(super) pages: PageReads<D>,
    /// The core's count of extra reads issued after read errors.
    pub(super) probes: ProbeBudget,
}

impl<D: Disk> SegmentReader<D> {
    #[expect(clippy::too_many_arguments, reason = "each dependency is passed explicitly")]
    pub(in crate::shard) fn new(
        env: &Rc<ShardEnv<D>>,
        cache: &Rc<RecordCache<D>>,
        clock: &Rc<ShardClock<D>>,
        health: &Rc<Health<D>>,
        table: &Rc<PartitionTable<D>>,
        buffer: &Rc<WriteBuffer<D>>,
        backlog: &Rc<Backlog<D>>,
        files: &Rc<SegmentFiles<D>>,
    ) -> Rc<Self> {
        let state = SegmentReaderState::new();
        cache.limit_pool_pages(state.pages.budget.available(env.disk.pool_size()));
        Rc::new(SegmentReader {
            env: Rc::clone(env),
            cache: Rc::clone(cache),
            clock: Rc::clone(clock),
            health: Rc::clone(health),
            table: Rc::clone(table),
            buffer: Rc::clone(buffer),
            backlog: Rc::clone(backlog),
            files: Rc::clone(files),
            loaded: Signal::new(),
            state: RefCell::new(state),
        })
    }
}

impl<D: Disk> SegmentReaderState<D> {
    fn new() -> Self {
        SegmentReaderState { pages: PageReads::default(), probes: ProbeBudget::default() }
    }
}
