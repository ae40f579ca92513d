//! The [`SegmentCopier`] type, its state and its invariants.

use std::cell::RefCell;
use std::rc::Rc;

use base::PartitionKey;
use base::io::Disk;
use rustc_hash::FxHashMap;

use crate::partition::incoming_segment::IncomingSegment;
use crate::shard::context::clock::state::ShardClock;
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;
use crate::shard::context::table::state::PartitionTable;
use crate::shard::disk::files::state::SegmentFiles;
use crate::shard::disk::recycler::state::FileRecycler;
use crate::shard::disk::space::state::SpaceMonitor;
use crate::shard::replication::quiesce::state::Quiescer;
use crate::shard::replication::truncation::state::Truncator;
use crate::shard::write::buffer::state::WriteBuffer;
use crate::shard::write::writer::state::SegmentWriter;

/// Writes a leader's closed segments directly to a lagging follower's files.
pub struct SegmentCopier<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) clock: Rc<ShardClock<D>>,
    pub(super) health: Rc<Health<D>>,
    pub(super) table: Rc<PartitionTable<D>>,
    pub(super) space: Rc<SpaceMonitor<D>>,
    pub(super) buffer: Rc<WriteBuffer<D>>,
    pub(super) recycler: Rc<FileRecycler<D>>,
    pub(super) files: Rc<SegmentFiles<D>>,
    pub(super) writer: Rc<SegmentWriter<D>>,
    pub(super) quiescer: Rc<Quiescer<D>>,
    pub(super) truncator: Rc<Truncator<D>>,
    pub(super) state: RefCell<CopierState<D>>,
}

/// The mutable state of the [`SegmentCopier`].
pub(super) struct CopierState<D: Disk> {
    /// Closed segments being copied from leaders. The value is `None` while a task has taken the copy out to work on
    /// it.
    pub(super) segment_copies: FxHashMap<PartitionKey, Option<Box<IncomingSegment<D>>>>,
    pub(super) segment_copy_counter: u64,
}

impl<D: Disk> SegmentCopier<D> {
    #[expect(clippy::too_many_arguments, reason = "each dependency is passed explicitly")]
    pub(in crate::shard) fn new(
        env: &Rc<ShardEnv<D>>,
        clock: &Rc<ShardClock<D>>,
        health: &Rc<Health<D>>,
        table: &Rc<PartitionTable<D>>,
        space: &Rc<SpaceMonitor<D>>,
        buffer: &Rc<WriteBuffer<D>>,
        recycler: &Rc<FileRecycler<D>>,
        files: &Rc<SegmentFiles<D>>,
        writer: &Rc<SegmentWriter<D>>,
        quiescer: &Rc<Quiescer<D>>,
        truncator: &Rc<Truncator<D>>,
    ) -> Rc<Self> {
        Rc::new(SegmentCopier {
            env: Rc::clone(env),
            clock: Rc::clone(clock),
            health: Rc::clone(health),
            table: Rc::clone(table),
            space: Rc::clone(space),
            buffer: Rc::clone(buffer),
            recycler: Rc::clone(recycler),
            files: Rc::clone(files),
            writer: Rc::clone(writer),
            quiescer: Rc::clone(quiescer),
            truncator: Rc::clone(truncator),
            state: RefCell::new(CopierState::new()),
        })
    }

    /// Asserts the invariants that hold at every await point.
    pub(in crate::shard) fn check(&self) {
        let state = self.state.borrow();
        for (key, copy) in &state.segment_copies {
            assert!(
                copy.as_ref().is_none_or(|copy| copy.key == *key),
                "{key} holds another partition's segment"
            );
        }
    }
}

impl<D: Disk> CopierState<D> {
    fn new() -> Self {
        CopierState { segment_copies: FxHashMap::default(), segment_copy_counter: 0 }
    }
}
