//! Copies the batches that wait for a segment roll out of the buffer pool.
//!
//! Frames are evicted in order, so one such batch would pin all later frames, and every producer on the core would wait
//! for the roll's flush.

use std::collections::VecDeque;

use base::BudgetAccount;
use base::io::{Credits, Disk, IO_BYTES_MAX, Slice};
use rustc_hash::FxHashMap;

use crate::partition::hosted::Partition;

/// The copies of one shard.
pub(super) struct RollCopies {
    /// For each slot and each of its copies, the number of the last commit in it and its memory.
    by_slot: FxHashMap<u32, VecDeque<(u64, usize)>>,
    memory: BudgetAccount,
    bytes_max: usize,
}

impl RollCopies {
    pub(super) fn new(memory: BudgetAccount, bytes_max: usize) -> Self {
        RollCopies { by_slot: FxHashMap::default(), memory, bytes_max }
    }

    fn limit(&self) -> usize {
        self.memory.backpressure_limit().min(self.bytes_max)
    }

    /// Whether the copies have used half of their memory.
    #[inline]
    pub(super) fn is_filling_up(&self) -> bool {
        self.memory.used() > 0 && self.memory.used() >= self.limit() / 2
    }

    /// Whether the partition's unwritten batches up to commit `sequence` are outside the pool. Copies them if they wait
    /// for a roll and there is memory.
    pub(super) fn take_from_pool<D: Disk>(
        &mut self,
        (slot, partition): (u32, &mut Partition<D>),
        sequence: u64,
        disk: &D,
    ) -> bool {
        let copied_to = self.by_slot.get(&slot).and_then(VecDeque::back).map_or(0, |(last, _)| *last);
        if sequence <= copied_to {
            return true;
        }
        if partition.pending_rolls() == 0 || partition.health().is_offline() {
            return false;
        }

        let (last, bytes) = partition.tail().measure_copy(copied_to, sequence);
        let sizes = (0..bytes).step_by(IO_BYTES_MAX).map(|at| (bytes - at).min(IO_BYTES_MAX));
        let memory_bytes = sizes.clone().map(Credits::cost).sum();
        if self.memory.used() + memory_bytes > self.limit() || !self.memory.try_add(memory_bytes) {
            return false;
        }

        let mut source = partition.tail().copy_source(copied_to);
        let copy = |size: usize| {
            let mut buffer = disk.take_outside_pool(size);
            source(&mut buffer[..size]);
            Slice::new(disk.seal(buffer, size), 0, size)
        };
        let copies: Vec<_> = sizes.map(copy).collect();
        drop(source);

        partition.replace_unwritten(copied_to, last, &copies);
        self.by_slot.entry(slot).or_default().push_back((last, memory_bytes));
        true
    }

    /// Frees the partition's copies whose batches have all been written.
    #[inline]
    pub(super) fn release_written<D: Disk>(&mut self, slot: u32, partition: &mut Partition<D>) {
        let Some(copies) = self.by_slot.get_mut(&slot) else { return };
        while let Some((_, bytes)) = copies.pop_front_if(|(last, _)| partition.evict_tail(*last)) {
            self.memory.remove(bytes);
        }

        if copies.is_empty() {
            self.by_slot.remove(&slot);
        }
    }

    /// Forgets the copies of a removed partition.
    pub(super) fn discard(&mut self, slot: u32) {
        self.memory.remove(self.by_slot.remove(&slot).iter().flatten().map(|(_, bytes)| bytes).sum());
    }
}
