//! The [`SegmentWriter`] type, its state and its invariants.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use base::io::{Disk, DiskError};

use crate::partition::hosted::Partition;
use crate::partition::locks::WriteLock;
use crate::shard::cache::state::RecordCache;
use crate::shard::context::clock::state::ShardClock;
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;
use crate::shard::context::table::state::PartitionTable;
use crate::shard::disk::files::state::SegmentFiles;
use crate::shard::disk::recycler::state::FileRecycler;
use crate::shard::disk::space::state::SpaceMonitor;
use crate::shard::read::segment_reader::state::SegmentReader;
use crate::shard::read::verifier::state::SegmentVerifier;
use crate::shard::write::backlog::state::Backlog;
use crate::shard::write::buffer::state::WriteBuffer;

/// Copies acknowledged batches to their segments, rolls segments and handles their I/O errors.
pub(crate) struct SegmentWriter<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) cache: Rc<RecordCache<D>>,
    pub(super) clock: Rc<ShardClock<D>>,
    pub(super) health: Rc<Health<D>>,
    pub(super) table: Rc<PartitionTable<D>>,
    pub(super) space: Rc<SpaceMonitor<D>>,
    pub(super) buffer: Rc<WriteBuffer<D>>,
    pub(super) recycler: Rc<FileRecycler<D>>,
    pub(super) backlog: Rc<Backlog<D>>,
    pub(super) files: Rc<SegmentFiles<D>>,
    pub(super) segment_reader: Rc<SegmentReader<D>>,
    pub(super) verifier: Rc<SegmentVerifier<D>>,
    pub(super) state: RefCell<WriterState>,
}

/// The mutable state of the [`SegmentWriter`].
pub(super) struct WriterState {
    /// The most recent segment I/O error.
    pub(super) error: Option<DiskError>,
    /// Some partition may be offline after a file error. While false, the scan for such partitions is skipped.
    pub(super) any_offline: bool,
    /// Whether a failed flush has lost segment data of any partition. While this is false, a waiting checkpoint skips
    /// the scan for such partitions, which it would otherwise repeat after every write.
    pub(super) any_dropped: bool,
    /// The partitions that wait for the roller, by slot.
    pub(super) rolls: VecDeque<(u32, WriteLock)>,
}

impl<D: Disk> SegmentWriter<D> {
    #[expect(clippy::too_many_arguments, reason = "each dependency is passed explicitly")]
    pub(in crate::shard) fn new(
        env: &Rc<ShardEnv<D>>,
        cache: &Rc<RecordCache<D>>,
        clock: &Rc<ShardClock<D>>,
        health: &Rc<Health<D>>,
        table: &Rc<PartitionTable<D>>,
        space: &Rc<SpaceMonitor<D>>,
        buffer: &Rc<WriteBuffer<D>>,
        recycler: &Rc<FileRecycler<D>>,
        backlog: &Rc<Backlog<D>>,
        files: &Rc<SegmentFiles<D>>,
        segment_reader: &Rc<SegmentReader<D>>,
        verifier: &Rc<SegmentVerifier<D>>,
    ) -> Rc<Self> {
        Rc::new(SegmentWriter {
            env: Rc::clone(env),
            cache: Rc::clone(cache),
            clock: Rc::clone(clock),
            health: Rc::clone(health),
            table: Rc::clone(table),
            space: Rc::clone(space),
            buffer: Rc::clone(buffer),
            recycler: Rc::clone(recycler),
            backlog: Rc::clone(backlog),
            files: Rc::clone(files),
            segment_reader: Rc::clone(segment_reader),
            verifier: Rc::clone(verifier),
            state: RefCell::new(WriterState::new()),
        })
    }

    /// Schedules a retry for partitions whose segment writes failed. A partition with nothing left to write, for
    /// example after a failed index write, goes back online and retries with its next append.
    pub(in crate::shard) fn retry_offline(&self) {
        let mut state = self.state.borrow_mut();
        let mut table = self.table.borrow_mut();
        if !std::mem::take(&mut state.any_offline) {
            return;
        }
        for slot in 0..table.slots().len() as u32 {
            let Some(partition) = table.partition(slot).filter(|p| p.health().is_offline()) else { continue };
            if partition.tail().unwritten_bytes() > 0 || partition.health().needs_rewrite() {
                state.any_offline = true;
                self.buffer.mark_write_due(&mut table, slot);
            } else {
                partition.health_mut().go_online();
            }
        }
    }

    /// The most recent segment I/O error.
    pub(in crate::shard) fn error(&self) -> Option<DiskError> {
        self.state.borrow().error.clone()
    }

    /// Whether a failed flush has lost segment data of any partition.
    pub(in crate::shard) fn has_lost_writes(&self) -> bool {
        self.state.borrow().any_dropped
    }

    /// Asserts the invariants that this component maintains for a partition.
    pub(in crate::shard) fn check_partition(&self, partition: &Partition<D>) {
        assert!(
            self.state.borrow().any_dropped || !partition.health().has_lost_writes(),
            "{} lost data in a failed flush, but the shard-wide flag is not set",
            partition.key()
        );
    }
}

impl WriterState {
    fn new() -> Self {
        WriterState { error: None, any_offline: false, any_dropped: false, rolls: VecDeque::new() }
    }
}
