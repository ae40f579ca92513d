//! The [`Quiescer`] type and its dependencies.

use std::cell::RefCell;
use std::rc::Rc;

use base::io::Disk;
use rustc_hash::FxHashMap;

use crate::partition::hosted::Partition;
use crate::partition::quiescence::QuiesceLocks;
use crate::shard::context::clock::state::ShardClock;
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;
use crate::shard::context::table::state::PartitionTable;
use crate::shard::disk::files::state::SegmentFiles;
use crate::shard::maintenance::cleaner::state::Cleaner;
use crate::shard::write::buffer::state::WriteBuffer;
use crate::shard::write::journal::state::Journal;

/// Pauses a partition and flushes its records, before a truncation, a segment copy or a move.
pub(crate) struct Quiescer<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) clock: Rc<ShardClock<D>>,
    pub(super) health: Rc<Health<D>>,
    pub(super) table: Rc<PartitionTable<D>>,
    pub(super) buffer: Rc<WriteBuffer<D>>,
    pub(super) journal: Rc<Journal<D>>,
    pub(super) files: Rc<SegmentFiles<D>>,
    pub(super) cleaner: Rc<Cleaner<D>>,
    /// The locks of the partitions that are quiesced for a move, by slot.
    pub(super) parked: RefCell<FxHashMap<u32, QuiesceLocks>>,
}

impl<D: Disk> Quiescer<D> {
    #[expect(clippy::too_many_arguments, reason = "each dependency is passed explicitly")]
    pub(in crate::shard) fn new(
        env: &Rc<ShardEnv<D>>,
        clock: &Rc<ShardClock<D>>,
        health: &Rc<Health<D>>,
        table: &Rc<PartitionTable<D>>,
        buffer: &Rc<WriteBuffer<D>>,
        journal: &Rc<Journal<D>>,
        files: &Rc<SegmentFiles<D>>,
        cleaner: &Rc<Cleaner<D>>,
    ) -> Rc<Self> {
        Rc::new(Quiescer {
            env: Rc::clone(env),
            clock: Rc::clone(clock),
            health: Rc::clone(health),
            table: Rc::clone(table),
            buffer: Rc::clone(buffer),
            journal: Rc::clone(journal),
            files: Rc::clone(files),
            cleaner: Rc::clone(cleaner),
            parked: RefCell::default(),
        })
    }

    /// Asserts the invariants that this component maintains for a partition.
    pub(in crate::shard) fn check_partition(&self, partition: &Partition<D>) {
        assert!(
            !partition.is_quiesced() || partition.locks().is_maintenance_locked(),
            "{} is quiesced without the maintenance lock",
            partition.key()
        );
    }
}
