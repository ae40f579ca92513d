//! The [`Checkpointer`] type, its state and its invariants.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use base::io::Disk;

use crate::journal::HighWatermarkEntry;
use crate::shard::context::clock::state::ShardClock;
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;
use crate::shard::context::table::state::PartitionTable;
use crate::shard::disk::files::state::SegmentFiles;
use crate::shard::disk::space::state::SpaceMonitor;
use crate::shard::write::backlog::state::Backlog;
use crate::shard::write::buffer::state::WriteBuffer;
use crate::shard::write::journal::state::Journal;
use crate::shard::write::writer::state::SegmentWriter;

/// The state of one of a core's two checkpoint files.
#[derive(Clone, Copy, Default)]
pub(crate) struct CheckpointSlot {
    /// The file's directory entry is durable.
    pub(super) dir_synced: bool,
    /// A write to the file timed out and may still complete.
    pub(super) write_timed_out: bool,
    /// The position from which the file holds only zeros, if it is known.
    pub(super) zeros_from: Option<u64>,
}

/// Records the state of all partitions in checkpoints, so that older journal files can be reused.
pub struct Checkpointer<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) clock: Rc<ShardClock<D>>,
    pub(super) health: Rc<Health<D>>,
    pub(super) table: Rc<PartitionTable<D>>,
    pub(super) space: Rc<SpaceMonitor<D>>,
    pub(super) buffer: Rc<WriteBuffer<D>>,
    pub(super) journal: Rc<Journal<D>>,
    pub(super) backlog: Rc<Backlog<D>>,
    pub(super) files: Rc<SegmentFiles<D>>,
    pub(super) writer: Rc<SegmentWriter<D>>,
    /// Whether a checkpoint is in progress.
    pub(super) checkpointing: Cell<bool>,
    /// The number of checkpoints that have begun, and the number of the last one that succeeded.
    pub(super) begun: Cell<u64>,
    pub(super) succeeded: Cell<u64>,
    pub(super) state: RefCell<CheckpointState>,
}

/// The mutable state of the [`Checkpointer`].
pub(super) struct CheckpointState {
    /// The generation of the latest durable checkpoint.
    pub(super) generation: u64,
    pub(super) buffer: Vec<u8>,
    /// The high watermarks captured for the checkpoint being built.
    pub(super) captured_watermarks: Vec<HighWatermarkEntry>,
    /// The two checkpoint files, which are written alternately.
    pub(super) slots: [CheckpointSlot; 2],
}

impl<D: Disk> Checkpointer<D> {
    #[expect(clippy::too_many_arguments, reason = "each dependency is passed explicitly")]
    pub(in crate::shard) fn new(
        env: &Rc<ShardEnv<D>>,
        clock: &Rc<ShardClock<D>>,
        health: &Rc<Health<D>>,
        table: &Rc<PartitionTable<D>>,
        space: &Rc<SpaceMonitor<D>>,
        buffer: &Rc<WriteBuffer<D>>,
        journal: &Rc<Journal<D>>,
        backlog: &Rc<Backlog<D>>,
        files: &Rc<SegmentFiles<D>>,
        writer: &Rc<SegmentWriter<D>>,
        generation: u64,
    ) -> Rc<Self> {
        Rc::new(Checkpointer {
            env: Rc::clone(env),
            clock: Rc::clone(clock),
            health: Rc::clone(health),
            table: Rc::clone(table),
            space: Rc::clone(space),
            buffer: Rc::clone(buffer),
            journal: Rc::clone(journal),
            backlog: Rc::clone(backlog),
            files: Rc::clone(files),
            writer: Rc::clone(writer),
            checkpointing: Cell::new(false),
            begun: Cell::new(0),
            succeeded: Cell::new(0),
            state: RefCell::new(CheckpointState::new(generation)),
        })
    }

    /// The generation of the latest durable checkpoint, or 0 if there is none.
    pub(in crate::shard) fn generation(&self) -> u64 {
        self.state.borrow().generation
    }

    /// Asserts the invariants that hold at every await point.
    pub(in crate::shard) fn check(&self) {
        let state = self.state.borrow();
        assert!(
            state.captured_watermarks.len() <= self.table.borrow().slots().len(),
            "a high watermark was captured twice"
        );
    }
}

impl CheckpointState {
    fn new(generation: u64) -> Self {
        CheckpointState {
            generation,
            buffer: Vec::new(),
            captured_watermarks: Vec::new(),
            slots: [CheckpointSlot::default(); 2],
        }
    }
}
