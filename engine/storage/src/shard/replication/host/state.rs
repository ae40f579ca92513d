//! The [`PartitionHost`] type and its dependencies.

use std::rc::Rc;

use base::io::Disk;

use crate::shard::context::clock::state::ShardClock;
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;
use crate::shard::context::table::state::PartitionTable;
use crate::shard::disk::files::state::SegmentFiles;
use crate::shard::disk::recycler::state::FileRecycler;
use crate::shard::disk::space::state::SpaceMonitor;
use crate::shard::read::segment_reader::state::SegmentReader;
use crate::shard::replication::copier::state::SegmentCopier;
use crate::shard::replication::quiesce::state::Quiescer;
use crate::shard::write::backfill::state::Backfiller;
use crate::shard::write::buffer::state::WriteBuffer;
use crate::shard::write::checkpoint::state::Checkpointer;
use crate::shard::write::journal::state::Journal;

/// Adds partitions to the shard, removes them, and moves them between cores.
pub struct PartitionHost<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) clock: Rc<ShardClock<D>>,
    pub(super) health: Rc<Health<D>>,
    pub(super) space: Rc<SpaceMonitor<D>>,
    pub(super) table: Rc<PartitionTable<D>>,
    pub(super) buffer: Rc<WriteBuffer<D>>,
    pub(super) journal: Rc<Journal<D>>,
    pub(super) recycler: Rc<FileRecycler<D>>,
    pub(super) files: Rc<SegmentFiles<D>>,
    pub(super) segment_reader: Rc<SegmentReader<D>>,
    pub(super) checkpointer: Rc<Checkpointer<D>>,
    pub(super) quiescer: Rc<Quiescer<D>>,
    pub(super) copier: Rc<SegmentCopier<D>>,
    pub(super) backfiller: Rc<Backfiller<D>>,
}

impl<D: Disk> PartitionHost<D> {
    #[expect(clippy::too_many_arguments, reason = "each dependency is passed explicitly")]
    pub(in crate::shard) fn new(
        env: &Rc<ShardEnv<D>>,
        clock: &Rc<ShardClock<D>>,
        health: &Rc<Health<D>>,
        space: &Rc<SpaceMonitor<D>>,
        table: &Rc<PartitionTable<D>>,
        buffer: &Rc<WriteBuffer<D>>,
        journal: &Rc<Journal<D>>,
        recycler: &Rc<FileRecycler<D>>,
        files: &Rc<SegmentFiles<D>>,
        segment_reader: &Rc<SegmentReader<D>>,
        checkpointer: &Rc<Checkpointer<D>>,
        quiescer: &Rc<Quiescer<D>>,
        copier: &Rc<SegmentCopier<D>>,
        backfiller: &Rc<Backfiller<D>>,
    ) -> Rc<Self> {
        Rc::new(PartitionHost {
            env: Rc::clone(env),
            clock: Rc::clone(clock),
            health: Rc::clone(health),
            space: Rc::clone(space),
            table: Rc::clone(table),
            buffer: Rc::clone(buffer),
            journal: Rc::clone(journal),
            recycler: Rc::clone(recycler),
            files: Rc::clone(files),
            segment_reader: Rc::clone(segment_reader),
            checkpointer: Rc::clone(checkpointer),
            quiescer: Rc::clone(quiescer),
            copier: Rc::clone(copier),
            backfiller: Rc::clone(backfiller),
        })
    }
}
