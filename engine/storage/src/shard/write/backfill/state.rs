//! The [`Backfiller`] type.

use std::cell::RefCell;
use std::rc::Rc;

use base::io::Disk;

use super::staging::Pass;
use crate::shard::context::clock::state::ShardClock;
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;
use crate::shard::context::table::state::PartitionTable;
use crate::shard::disk::files::state::SegmentFiles;
use crate::shard::disk::recycler::state::FileRecycler;
use crate::shard::disk::space::state::SpaceMonitor;
use crate::shard::read::segment_reader::state::SegmentReader;
use crate::shard::write::backlog::state::Backlog;
use crate::shard::write::buffer::state::WriteBuffer;
use crate::shard::write::checkpoint::state::Checkpointer;
use crate::shard::write::writer::state::SegmentWriter;

/// Copies the backlog from journal files to segments.
pub(crate) struct Backfiller<D: Disk> {
    /// The pass in progress. A task takes it out while it works on it, so a concurrent task starts another pass.
    pub(super) pass: RefCell<Pass>,
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) clock: Rc<ShardClock<D>>,
    pub(super) health: Rc<Health<D>>,
    pub(super) table: Rc<PartitionTable<D>>,
    pub(super) space: Rc<SpaceMonitor<D>>,
    pub(super) buffer: Rc<WriteBuffer<D>>,
    pub(super) backlog: Rc<Backlog<D>>,
    pub(super) recycler: Rc<FileRecycler<D>>,
    pub(super) files: Rc<SegmentFiles<D>>,
    pub(super) segment_reader: Rc<SegmentReader<D>>,
    pub(super) writer: Rc<SegmentWriter<D>>,
    pub(super) checkpointer: Rc<Checkpointer<D>>,
}

impl<D: Disk> Backfiller<D> {
    #[expect(clippy::too_many_arguments, reason = "each dependency is passed explicitly")]
    pub(in crate::shard) fn new(
        env: &Rc<ShardEnv<D>>,
        clock: &Rc<ShardClock<D>>,
        health: &Rc<Health<D>>,
        table: &Rc<PartitionTable<D>>,
        space: &Rc<SpaceMonitor<D>>,
        buffer: &Rc<WriteBuffer<D>>,
        backlog: &Rc<Backlog<D>>,
        recycler: &Rc<FileRecycler<D>>,
        files: &Rc<SegmentFiles<D>>,
        segment_reader: &Rc<SegmentReader<D>>,
        writer: &Rc<SegmentWriter<D>>,
        checkpointer: &Rc<Checkpointer<D>>,
    ) -> Rc<Self> {
        Rc::new(Backfiller {
            pass: RefCell::default(),
            env: Rc::clone(env),
            clock: Rc::clone(clock),
            health: Rc::clone(health),
            table: Rc::clone(table),
            space: Rc::clone(space),
            buffer: Rc::clone(buffer),
            backlog: Rc::clone(backlog),
            recycler: Rc::clone(recycler),
            files: Rc::clone(files),
            segment_reader: Rc::clone(segment_reader),
            writer: Rc::clone(writer),
            checkpointer: Rc::clone(checkpointer),
        })
    }
}
