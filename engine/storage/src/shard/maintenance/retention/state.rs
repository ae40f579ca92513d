//! The [`Retention`] type and its settings.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use base::io::Disk;
use base::{Offset, PartitionKey};

use super::deletion_log::DeletionLogLimiter;
use crate::shard::context::clock::state::ShardClock;
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;
use crate::shard::context::table::state::PartitionTable;
use crate::shard::disk::recycler::state::FileRecycler;
use crate::shard::disk::space::state::SpaceMonitor;
use crate::shard::read::segment_reader::state::SegmentReader;
use crate::shard::replication::copier::state::SegmentCopier;
use crate::shard::write::buffer::state::WriteBuffer;
use crate::shard::write::journal::state::Journal;
use crate::shard::write::writer::state::SegmentWriter;

/// Advances log start offsets and deletes old segments, by time, by size or on request.
pub struct Retention<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) clock: Rc<ShardClock<D>>,
    pub(super) health: Rc<Health<D>>,
    pub(super) table: Rc<PartitionTable<D>>,
    pub(super) space: Rc<SpaceMonitor<D>>,
    pub(super) buffer: Rc<WriteBuffer<D>>,
    pub(super) journal: Rc<Journal<D>>,
    pub(super) recycler: Rc<FileRecycler<D>>,
    pub(super) segment_reader: Rc<SegmentReader<D>>,
    pub(super) writer: Rc<SegmentWriter<D>>,
    pub(super) copier: Rc<SegmentCopier<D>>,
    pub(super) producer_expiration_ms: Cell<u64>,
    pub(super) retention_check_interval_ms: Cell<u64>,
    pub(super) full_follower_ends: RefCell<BTreeMap<PartitionKey, Offset>>,
    pub(super) deletion_log: RefCell<DeletionLogLimiter>,
}

impl<D: Disk> Retention<D> {
    #[expect(clippy::too_many_arguments, reason = "each dependency is passed explicitly")]
    pub(in crate::shard) fn new(
        env: &Rc<ShardEnv<D>>,
        clock: &Rc<ShardClock<D>>,
        health: &Rc<Health<D>>,
        table: &Rc<PartitionTable<D>>,
        space: &Rc<SpaceMonitor<D>>,
        buffer: &Rc<WriteBuffer<D>>,
        journal: &Rc<Journal<D>>,
        recycler: &Rc<FileRecycler<D>>,
        segment_reader: &Rc<SegmentReader<D>>,
        writer: &Rc<SegmentWriter<D>>,
        copier: &Rc<SegmentCopier<D>>,
    ) -> Rc<Self> {
        Rc::new(Retention {
            env: Rc::clone(env),
            clock: Rc::clone(clock),
            health: Rc::clone(health),
            table: Rc::clone(table),
            space: Rc::clone(space),
            buffer: Rc::clone(buffer),
            journal: Rc::clone(journal),
            recycler: Rc::clone(recycler),
            segment_reader: Rc::clone(segment_reader),
            writer: Rc::clone(writer),
            copier: Rc::clone(copier),
            producer_expiration_ms: Cell::new(env.settings().producer_expiration_ms),
            retention_check_interval_ms: Cell::new(env.settings().retention_check_interval_ms),
            full_follower_ends: RefCell::default(),
            deletion_log: RefCell::default(),
        })
    }

    /// Sets the highest log end offset among the followers with full disks, for each led partition that has any.
    pub fn set_full_follower_ends(&self, ends: BTreeMap<PartitionKey, Offset>) {
        self.full_follower_ends.replace(ends);
    }

    /// Updates `producer.id.expiration.ms`.
    pub fn set_producer_expiration(&self, ms: u64) {
        self.producer_expiration_ms.set(ms);
    }

    /// Updates `log.retention.check.interval.ms`.
    pub fn set_retention_check_interval(&self, ms: u64) {
        self.retention_check_interval_ms.set(ms);
    }

    pub(in crate::shard) fn retention_check_interval_ms(&self) -> u64 {
        self.retention_check_interval_ms.get()
    }
}
