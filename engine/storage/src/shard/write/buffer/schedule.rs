//! Chooses the partition that a segment worker writes next.
//!
//! *Forced* partitions, which a checkpoint is waiting for, come first. Next are *due* partitions, which have a full I/O
//! transfer to write or were scheduled explicitly. Other *dirty* partitions become due as their batches age; see
//! [`super::write_behind`].

use base::io::{Disk, IO_BYTES_MAX};
use base::{Site, buggify};

use super::state::{BufferState, WriteBuffer};
use super::write_guard::WriteGuard;
use crate::shard::context::table::state::Partitions;

/// A partition with this many unwritten bytes is written immediately, because this is already the maximum size of one
/// disk write.
const WRITE_DUE_BYTES: usize = IO_BYTES_MAX;

impl<D: Disk> WriteBuffer<D> {
    /// Schedules a partition's journaled batches to be written to segments, so that the next retention pass can
    /// delete them. Otherwise a partition with too little traffic to trigger a write would keep its records forever.
    pub(in crate::shard) fn schedule_segment_write(&self, table: &mut Partitions<D>, slot: u32) {
        if table.partition(slot).is_some_and(|p| p.tail().unwritten_bytes() > 0) {
            self.state.borrow_mut().mark_write_due(table, slot);
            self.env.signals.writer_wakeup.notify();
        }
    }

    /// Queues a partition that has a new durable batch for the segment writer.
    pub(in crate::shard) fn mark_dirty(&self, table: &mut Partitions<D>, slot: u32) {
        self.state.borrow_mut().mark_dirty(table, slot);
    }

    /// Schedules a partition to be written, however little unwritten data it has.
    pub(in crate::shard) fn mark_write_due(&self, table: &mut Partitions<D>, slot: u32) {
        self.state.borrow_mut().mark_write_due(table, slot);
    }

    /// Whether there is work for a segment worker.
    pub(in crate::shard) fn has_writes(&self) -> bool {
        self.state.borrow().has_writes()
    }

    /// Locks the partition that a worker should write next.
    pub(in crate::shard) fn next_write(&self, table: &mut Partitions<D>) -> Option<WriteGuard<'_, D>> {
        let mut state = self.state.borrow_mut();
        loop {
            let forced = state.forced.pop_front();
            let slot = forced.or_else(|| state.write_due.pop_front())?;
            if !state.has_writes() {
                state.progress.queued_since = None;
            }

            let Some(partition) = table.partition(slot) else { continue };
            if !partition.write_queues_mut().leave_due() && forced.is_none() {
                continue;
            }
            let has_work = partition.tail().unwritten_bytes() > 0 || partition.health().needs_rewrite();
            if has_work && let Some(guard) = self.try_lock_writes(table, slot) {
                return Some(guard);
            }
        }
    }

    /// Whether the worker that holds this partition should continue writing it.
    pub(in crate::shard) fn should_keep_writing(&self, table: &Partitions<D>, slot: u32) -> bool {
        let state = self.state.borrow();
        let Some(Some(partition)) = table.slots().get(slot as usize) else { return false };
        partition.tail().unwritten_bytes() >= WRITE_DUE_BYTES
            || partition.pending_rolls() > 0
            || partition.tail().oldest_unwritten().is_some_and(|oldest| oldest <= state.force_below)
    }

    /// Requeues a partition whose write lock was just released, if it has data to write or rewrite. While the
    /// partition was locked, the segment workers dropped its queue entries.
    pub(super) fn requeue_unlocked(&self, table: &mut Partitions<D>, slot: u32) {
        let mut state = self.state.borrow_mut();
        let force_below = state.force_below;
        let Some(partition) = table.partition(slot) else { return };
        if partition.health().is_offline() {
            // An offline partition is retried on the next tick instead.
            return;
        }
        // A flush may have failed meanwhile, and a checkpoint may be waiting for the rewrite.
        let needs_rewrite = partition.health().needs_rewrite();
        let has_pending_roll = partition.pending_rolls() > 0;
        let forced = partition.tail().oldest_unwritten().is_some_and(|oldest| oldest <= force_below);
        if forced {
            state.forced.push_back(slot);
        }
        if table.partition(slot).is_some_and(|p| p.tail().unwritten_bytes() > 0) {
            state.mark_dirty(table, slot);
        }
        if needs_rewrite || has_pending_roll {
            state.mark_write_due(table, slot);
        }
    }

    /// Schedules these partitions to be written first, at least up to journal frame `included`. The frame to reach is
    /// never lowered, because a task that is waiting for a later frame would then wait forever.
    pub(in crate::shard) fn force(&self, included: u64, slots: impl IntoIterator<Item = u32>) {
        let mut state = self.state.borrow_mut();
        state.force_below = state.force_below.max(included);
        state.forced.extend(slots);
    }

    /// Makes workers keep writing a partition up to and including frame `sequence`.
    pub(in crate::shard) fn set_force_limit(&self, sequence: u64) {
        self.state.borrow_mut().force_below = sequence;
    }
}

impl BufferState {
    pub(super) fn has_writes(&self) -> bool {
        !self.forced.is_empty() || !self.write_due.is_empty()
    }

    fn mark_dirty<D: Disk>(&mut self, table: &mut Partitions<D>, slot: u32) {
        let Some(partition) = table.partition(slot) else { return };
        let enough = partition.tail().unwritten_bytes() >= WRITE_DUE_BYTES || buggify(Site::WriteAtOnce);
        let queues = partition.write_queues_mut();
        let becomes_due = enough && queues.join_due();
        if queues.join_dirty() {
            let oldest = partition.tail().oldest_unwritten().expect("a dirty partition has a batch");
            self.dirty.push(self.tails.position(oldest), slot);
            assert!(self.dirty.count() <= table.slots().len(), "duplicate entry in the dirty queue");
        }
        if becomes_due {
            self.write_due.push_back(slot);
        }
    }

    pub(super) fn mark_write_due<D: Disk>(&mut self, table: &mut Partitions<D>, slot: u32) {
        let Some(partition) = table.partition(slot) else { return };
        if partition.write_queues_mut().join_due() {
            self.write_due.push_back(slot);
        }
    }
}
