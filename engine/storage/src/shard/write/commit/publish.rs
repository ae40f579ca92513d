//! Makes batches available to followers while their journal write is in flight.

use base::io::Disk;
use base::{PartitionKey, Signal};
use smallvec::SmallVec;

use super::state::Committer;
use crate::journal::FrameEntry;
use crate::partition::assignment::Role;
use crate::partition::in_flight::InFlightBatch;
use crate::shard::write::journal::flight::{InFlightFrame, batch_slices};

impl<D: Disk> Committer<D> {
    /// Makes the batches of a sealed frame available to followers while the frame is being written.
    pub(super) fn publish_to_followers(&self, flight: &InFlightFrame<D>) {
        if !self.has_replicas.get() {
            return;
        }
        let mut state = self.state.borrow_mut();
        let mut table = self.table.borrow_mut();
        for entry in flight.entries.iter().filter(|entry| entry.bytes > 0) {
            let Some(partition) = table.partition(entry.slot).filter(|p| p.role() != Role::SoleReplica)
            else {
                continue;
            };
            let slices = batch_slices(entry, &flight.chunks, &flight.extents);
            let FrameEntry { base_offset, last_offset, bytes, .. } = *entry;
            partition.on_in_flight(InFlightBatch { base_offset, last_offset, bytes, slices });
            if partition.role() == Role::Leader && state.replicable.last() != Some(&entry.slot) {
                state.replicable.push(entry.slot);
            }
        }
        if !state.replicable.is_empty() {
            self.replication_wakeup.notify();
        }
    }

    /// Notified when new batches can be sent to followers, before they are durable locally.
    #[must_use]
    pub fn replicable_signal(&self) -> &Signal {
        &self.replication_wakeup
    }

    /// Returns the partitions that have had new batches for followers since the last call, possibly with duplicates.
    #[must_use]
    pub fn take_replicable(&self) -> SmallVec<[PartitionKey; 4]> {
        let mut state = self.state.borrow_mut();
        let mut table = self.table.borrow_mut();
        let mut slots = std::mem::take(&mut state.replicable);
        let keys = slots.drain(..).filter_map(|slot| Some(table.partition(slot)?.key())).collect();
        state.replicable = slots;
        keys
    }

    /// Records a partition's role. Once any partition is replicated, batches are made available to followers while
    /// their journal write is in flight.
    pub(in crate::shard) fn note_role(&self, role: Role) {
        self.has_replicas.set(self.has_replicas.get() || role != Role::SoleReplica);
    }
}
