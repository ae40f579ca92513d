//! The [`Committer`] type, its state and its invariants.

use std::cell::RefCell;
use std::rc::Rc;

use base::io::Disk;

use crate::journal::PerLane;
use crate::shard::context::clock::state::ShardClock;
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;
use crate::shard::context::table::state::PartitionTable;
use crate::shard::write::buffer::state::WriteBuffer;
use crate::shard::write::journal::flight::InFlightFrame;
use crate::shard::write::journal::state::Journal;
use crate::shard::write::writer::state::SegmentWriter;

/// Runs the group commit, which writes and flushes sealed frames and their extents.
pub struct Committer<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) clock: Rc<ShardClock<D>>,
    pub(super) health: Rc<Health<D>>,
    pub(super) table: Rc<PartitionTable<D>>,
    pub(super) buffer: Rc<WriteBuffer<D>>,
    pub(super) journal: Rc<Journal<D>>,
    pub(super) writer: Rc<SegmentWriter<D>>,
    pub(super) state: RefCell<CommitState<D>>,
}

/// The mutable state of the [`Committer`].
pub(super) struct CommitState<D: Disk> {
    /// Frames that were in flight when the journal file failed, and that wait to be rewritten to another file.
    pub(super) parked: PerLane<Vec<InFlightFrame<D>>>,
}

impl<D: Disk> Committer<D> {
    pub(in crate::shard) fn new(
        env: &Rc<ShardEnv<D>>,
        clock: &Rc<ShardClock<D>>,
        health: &Rc<Health<D>>,
        table: &Rc<PartitionTable<D>>,
        buffer: &Rc<WriteBuffer<D>>,
        journal: &Rc<Journal<D>>,
        writer: &Rc<SegmentWriter<D>>,
    ) -> Rc<Self> {
        Rc::new(Committer {
            env: Rc::clone(env),
            clock: Rc::clone(clock),
            health: Rc::clone(health),
            table: Rc::clone(table),
            buffer: Rc::clone(buffer),
            journal: Rc::clone(journal),
            writer: Rc::clone(writer),
            state: RefCell::new(CommitState::new()),
        })
    }

    /// Asserts the invariants that hold at every await point.
    pub(in crate::shard) fn check(&self) {
        let state = self.state.borrow();
        assert!(
            state
                .parked
                .0
                .iter()
                .flatten()
                .all(|frame| frame.sequence < self.journal.progress[frame.lane].sequence()),
            "a parked frame must be sealed"
        );
    }
}

impl<D: Disk> CommitState<D> {
    fn new() -> Self {
        CommitState { parked: PerLane::default() }
    }
}
