//! The [`WriteBuffer`] type, its state and its invariants.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::rc::Rc;

use base::io::Disk;
use base::{BudgetAccount, PartitionKey, SharedBudget};
use rustc_hash::FxHashSet;

use super::copies::RollCopies;
use super::spread::AppendProgress;
use crate::partition::hosted::Partition;
use crate::partition::tail::TailFrames;
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;
use crate::shard::context::table::state::PartitionTable;

/// The batches that wait for rolls may always use as much memory as 1/N of the pool.
const COPIES_SHARE: usize = 8;

/// The partitions with unwritten batches, oldest first.
#[derive(Default)]
pub(super) struct DirtyQueue {
    /// Each slot, after the position of its oldest unwritten frame. A write does not update the position, which is
    /// corrected when it reaches the top.
    pub(super) heap: BinaryHeap<Reverse<(u64, u32)>>,
    /// Grows by each frame's memory for every queued partition. A write costs one deadline.
    pub(super) credit: u64,
}

impl DirtyQueue {
    pub(super) fn push(&mut self, position: u64, slot: u32) {
        self.heap.push(Reverse((position, slot)));
    }

    pub(super) fn count(&self) -> usize {
        self.heap.len()
    }
}

/// Manages the acknowledged batches that are still in memory.
pub struct WriteBuffer<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) health: Rc<Health<D>>,
    pub(super) table: Rc<PartitionTable<D>>,
    pub(super) state: RefCell<BufferState>,
}

/// The mutable state of the [`WriteBuffer`].
pub(super) struct BufferState {
    pub(super) tails: TailFrames,
    pub(super) dirty: DirtyQueue,
    pub(super) write_due: VecDeque<u32>,
    /// Partitions that a checkpoint is waiting for. They must be written up to and including frame `force_below`.
    pub(super) forced: VecDeque<u32>,
    pub(super) force_below: u64,
    pub(super) progress: AppendProgress,
    pub(super) copies: RollCopies,
    /// The partitions that had too many pending rolls when they were last checked.
    pub(super) held_for_rolls: FxHashSet<PartitionKey>,
}

impl<D: Disk> WriteBuffer<D> {
    pub(in crate::shard) fn new(
        env: &Rc<ShardEnv<D>>,
        health: &Rc<Health<D>>,
        table: &Rc<PartitionTable<D>>,
    ) -> Rc<Self> {
        Rc::new(WriteBuffer {
            env: Rc::clone(env),
            health: Rc::clone(health),
            table: Rc::clone(table),
            state: RefCell::new(BufferState::new()),
        })
    }

    /// Lets the batches that wait for rolls borrow from `memory`, up to the size of the pool.
    pub(in crate::shard) fn borrow_memory_from(&self, memory: &SharedBudget) {
        let pool_bytes = self.env.disk.pool_size();
        self.state.borrow_mut().copies =
            RollCopies::new(memory.account(pool_bytes / COPIES_SHARE), pool_bytes);
    }

    /// The acknowledged bytes that are not in segments yet.
    pub(in crate::shard) fn unwritten_bytes(&self) -> usize {
        self.state.borrow().tails.unwritten()
    }

    /// Returns an empty list for `add_frame`, reusing an allocation if possible.
    pub(in crate::shard) fn spare_slots(&self) -> Vec<u32> {
        self.state.borrow_mut().tails.spare()
    }

    /// Records an acknowledged frame with `bytes` of batches for the partitions in `slots`, in buffers of
    /// `memory_bytes`.
    pub(in crate::shard) fn add_frame(
        &self,
        sequence: u64,
        slots: Vec<u32>,
        bytes: usize,
        memory_bytes: usize,
    ) {
        let mut state = self.state.borrow_mut();
        state.tails.push(sequence, slots, bytes, memory_bytes);
        if bytes > 0 {
            let has_writes = state.has_writes();
            state.progress.record_frame(self.env.disk.now(), memory_bytes, has_writes);
        }
    }

    /// Records that `bytes` of the partition's batches have reached their segment.
    pub(in crate::shard) fn mark_written(&self, slot: u32, partition: &mut Partition<D>, bytes: usize) {
        let mut state = self.state.borrow_mut();
        state.tails.mark_written(bytes);
        state.copies.release_written(slot, partition);
    }

    /// Forgets the unwritten batches of a removed partition. The queues drop its slot when they reach it.
    pub(in crate::shard) fn discard_partition(&self, slot: u32, partition: &Partition<D>) {
        let mut state = self.state.borrow_mut();
        state.tails.discard_unwritten(partition.tail().unwritten_bytes());
        state.copies.discard(slot);
        state.held_for_rolls.remove(&partition.key());
    }

    /// Records a write of `bytes` to a segment.
    pub(in crate::shard) fn record_copy(&self, bytes: u64) {
        self.env.stats().segment_bytes += bytes;
    }

    /// Whether writing all new records a second time would slow the journal down.
    pub(in crate::shard) fn is_disk_saturated(&self) -> bool {
        self.env.disk.is_saturated()
    }

    /// Asserts the invariants that hold at every await point.
    pub(in crate::shard) fn check(&self) {
        let state = self.state.borrow();
        assert!(
            state.dirty.count() <= self.table.borrow().slots().len(),
            "duplicate entry in the dirty queue"
        );
    }
}

impl BufferState {
    fn new() -> Self {
        BufferState {
            tails: TailFrames::default(),
            dirty: DirtyQueue::default(),
            write_due: VecDeque::new(),
            forced: VecDeque::new(),
            force_below: 0,
            progress: AppendProgress::default(),
            copies: RollCopies::new(BudgetAccount::fixed(0), 0),
            held_for_rolls: FxHashSet::default(),
        }
    }
}
