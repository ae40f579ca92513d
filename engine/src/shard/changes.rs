//! Tracks which partitions have changed, so that delayed produce and fetch requests can be completed.

use super::state::{Shard, State};
use crate::base::{Offset, PartitionKey};
use crate::io::Disk;
use crate::partition::Role;

impl<D: Disk> Shard<D> {
    /// Calls `report` for every partition that was appended to, or whose high watermark or log start offset advanced,
    /// since the last call. It receives the high watermark, or `None` if the partition was removed.
    /// [`Shard::durable_signal`] is notified when there may be changes.
    pub fn take_changes(&self, mut report: impl FnMut(PartitionKey, Option<Offset>)) {
        let mut state = self.inner.state.borrow_mut();
        let mut slots = std::mem::take(&mut state.changes.slots);
        for slot in slots.drain(..) {
            if let Some(partition) = state.partition(slot) {
                partition.has_unreported_change = false;
                report(partition.key, Some(partition.offsets.high_watermark()));
            }
        }
        state.changes.slots = slots;
        state.changes.removed.drain(..).for_each(|key| report(key, None));
    }
}

impl<D: Disk> State<D> {
    /// Records that a partition's high watermark or log start offset may have advanced.
    pub(super) fn note_change(&mut self, slot: u32) {
        let Some(partition) = self.partition(slot) else { return };
        partition.check();
        let needs_persisting =
            partition.role != Role::SoleReplica && !std::mem::replace(&mut partition.hw_dirty, true);
        if !std::mem::replace(&mut partition.has_unreported_change, true) {
            self.changes.slots.push(slot);
        }
        if needs_persisting {
            self.journal.high_watermarks.slots.push(slot);
        }
    }

    pub(super) fn note_removed(&mut self, key: PartitionKey) {
        self.changes.removed.push(key);
    }
}
