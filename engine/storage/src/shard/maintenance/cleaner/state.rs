//! The [`Cleaner`] type, its state and its invariants.

use std::cell::Cell;
use std::rc::Rc;

use base::io::Disk;
use metadata::config::CleanerSettings;

use crate::shard::context::clock::state::ShardClock;
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;
use crate::shard::context::table::state::PartitionTable;
use crate::shard::disk::files::state::SegmentFiles;
use crate::shard::disk::recycler::state::FileRecycler;
use crate::shard::disk::space::state::SpaceMonitor;
use crate::shard::read::reader::state::LogReader;
use crate::shard::read::segment_reader::state::SegmentReader;
use crate::shard::read::verifier::state::SegmentVerifier;
use crate::shard::write::backfill::state::Backfiller;
use crate::shard::write::buffer::state::WriteBuffer;
use crate::shard::write::checkpoint::state::Checkpointer;

/// Compacts the closed segments of topics with `cleanup.policy=compact`.
pub struct Cleaner<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) clock: Rc<ShardClock<D>>,
    pub(super) health: Rc<Health<D>>,
    pub(super) table: Rc<PartitionTable<D>>,
    pub(super) space: Rc<SpaceMonitor<D>>,
    pub(super) buffer: Rc<WriteBuffer<D>>,
    pub(super) recycler: Rc<FileRecycler<D>>,
    pub(super) files: Rc<SegmentFiles<D>>,
    pub(super) segment_reader: Rc<SegmentReader<D>>,
    pub(super) verifier: Rc<SegmentVerifier<D>>,
    pub(super) reader: Rc<LogReader<D>>,
    pub(super) checkpointer: Rc<Checkpointer<D>>,
    pub(super) backfiller: Rc<Backfiller<D>>,
    pub(super) settings: Cell<CleanerSettings>,
    /// A partition is being compacted.
    pub(super) cleaning: Cell<bool>,
    /// The `swap` file may hold a committed swap.
    pub(super) has_committed_swap: Cell<bool>,
}

impl<D: Disk> Cleaner<D> {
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
        segment_reader: &Rc<SegmentReader<D>>,
        verifier: &Rc<SegmentVerifier<D>>,
        reader: &Rc<LogReader<D>>,
        checkpointer: &Rc<Checkpointer<D>>,
        backfiller: &Rc<Backfiller<D>>,
    ) -> Rc<Self> {
        Rc::new(Cleaner {
            env: Rc::clone(env),
            clock: Rc::clone(clock),
            health: Rc::clone(health),
            table: Rc::clone(table),
            space: Rc::clone(space),
            buffer: Rc::clone(buffer),
            recycler: Rc::clone(recycler),
            files: Rc::clone(files),
            segment_reader: Rc::clone(segment_reader),
            verifier: Rc::clone(verifier),
            reader: Rc::clone(reader),
            checkpointer: Rc::clone(checkpointer),
            backfiller: Rc::clone(backfiller),
            settings: Cell::default(),
            cleaning: Cell::new(false),
            has_committed_swap: Cell::new(false),
        })
    }

    /// Asserts the invariants that hold at every await point.
    pub(in crate::shard) fn check(&self) {
        assert!(!self.cleaning.get() || !self.env.settings().read_only, "a read-only shard must not compact");
    }
}
