//! The [`Truncator`] type and its dependencies.

use std::rc::Rc;

use base::io::Disk;

use crate::shard::context::clock::state::ShardClock;
use crate::shard::context::env::ShardEnv;
use crate::shard::context::table::state::PartitionTable;
use crate::shard::disk::files::state::SegmentFiles;
use crate::shard::disk::recycler::state::FileRecycler;
use crate::shard::read::reader::state::LogReader;
use crate::shard::read::segment_reader::state::SegmentReader;
use crate::shard::read::verifier::state::SegmentVerifier;
use crate::shard::replication::quiesce::state::Quiescer;
use crate::shard::write::checkpoint::state::Checkpointer;
use crate::shard::write::journal::state::Journal;

/// Truncates or discards a partition's log, and journals the resulting state.
pub struct Truncator<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) clock: Rc<ShardClock<D>>,
    pub(super) table: Rc<PartitionTable<D>>,
    pub(super) journal: Rc<Journal<D>>,
    pub(super) recycler: Rc<FileRecycler<D>>,
    pub(super) files: Rc<SegmentFiles<D>>,
    pub(super) segment_reader: Rc<SegmentReader<D>>,
    pub(super) verifier: Rc<SegmentVerifier<D>>,
    pub(super) reader: Rc<LogReader<D>>,
    pub(super) checkpointer: Rc<Checkpointer<D>>,
    pub(super) quiescer: Rc<Quiescer<D>>,
}

impl<D: Disk> Truncator<D> {
    #[expect(clippy::too_many_arguments, reason = "each dependency is passed explicitly")]
    pub(in crate::shard) fn new(
        env: &Rc<ShardEnv<D>>,
        clock: &Rc<ShardClock<D>>,
        table: &Rc<PartitionTable<D>>,
        journal: &Rc<Journal<D>>,
        recycler: &Rc<FileRecycler<D>>,
        files: &Rc<SegmentFiles<D>>,
        segment_reader: &Rc<SegmentReader<D>>,
        verifier: &Rc<SegmentVerifier<D>>,
        reader: &Rc<LogReader<D>>,
        checkpointer: &Rc<Checkpointer<D>>,
        quiescer: &Rc<Quiescer<D>>,
    ) -> Rc<Self> {
        Rc::new(Truncator {
            env: Rc::clone(env),
            clock: Rc::clone(clock),
            table: Rc::clone(table),
            journal: Rc::clone(journal),
            recycler: Rc::clone(recycler),
            files: Rc::clone(files),
            segment_reader: Rc::clone(segment_reader),
            verifier: Rc::clone(verifier),
            reader: Rc::clone(reader),
            checkpointer: Rc::clone(checkpointer),
            quiescer: Rc::clone(quiescer),
        })
    }
}
