//! Tracks which partitions have changed, so that delayed produce and fetch requests can be completed.

use base::io::Disk;
use base::{Offset, PartitionKey};

use super::state::{PartitionTable, Partitions};

impl<D: Disk> PartitionTable<D> {
    /// Calls `report` for every partition that was appended to, or whose high watermark or log start offset advanced,
    /// since the last call. `report` receives the high watermark, or `None` if the partition was removed.
    /// `Journal::durable_signal` is notified when there may be changes.
    pub fn take_changes(&self, mut report: impl FnMut(PartitionKey, Option<Offset>)) {
        let mut table = self.borrow_mut();
        let mut slots = std::mem::take(&mut table.changes.slots);
        for slot in slots.drain(..) {
            // Observers do not see this flag, so they are not checked.
            if let Some(partition) = &mut table.partitions[slot as usize] {
                report(partition.key(), Some(partition.take_unreported()));
            }
        }
        table.changes.slots = slots;
        table.changes.removed.drain(..).for_each(|key| report(key, None));
    }
}

impl<D: Disk> Partitions<D> {
    /// Records that a partition's high watermark or log start offset may have advanced.
    pub(in crate::shard) fn note_change(&mut self, slot: u32) {
        let Some(partition) = self.partition(slot) else { return };
        // Release builds check before each segment write and checkpoint, where these fields are in the CPU cache.
        if cfg!(debug_assertions) {
            partition.check();
        }

        let needs_persisting = partition.mark_high_watermark_dirty();
        if partition.mark_unreported() {
            self.changes.slots.push(slot);
        }
        if needs_persisting {
            self.changes.high_watermarks.push(slot);
        }
    }

    pub(super) fn note_removed(&mut self, key: PartitionKey) {
        self.changes.removed.push(key);
    }

    /// Returns the queue of partitions, by slot, whose high watermark may need to be journaled.
    pub(in crate::shard) fn changed_high_watermarks(&mut self) -> &mut Vec<u32> {
        &mut self.changes.high_watermarks
    }
}
