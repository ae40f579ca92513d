//! Registers and wakes the observers of a partition.

use base::PartitionKey;
use base::io::Disk;

use super::observers::{LogObserver, LogSummary};
use super::state::{PartitionTable, Partitions};
use crate::partition::hosted::Partition;

impl<D: Disk> Partitions<D> {
    /// Asserts that the observers of a partition know its current summary.
    pub(super) fn check_observed(&self, partition: &Partition<D>) {
        let key = partition.key();
        if let Some(reported) = self.slot(key).and_then(|slot| self.observed.last_reported(slot)) {
            assert_eq!(reported, LogSummary::of(partition), "{key} changed without notifying observers");
        }
    }
}

impl<D: Disk> PartitionTable<D> {
    /// Reports a partition's later changes to `observer`. Returns the current summary, or `None` if the shard does not
    /// host the partition.
    pub fn observe(&self, key: PartitionKey, observer: Box<dyn LogObserver>) -> Option<LogSummary> {
        let mut table = self.borrow_mut();
        let (slot, reported) = (table.slot(key)? as usize, LogSummary::of(table.by_key(key)?));
        table.observed.add(slot, reported, observer);
        Some(reported)
    }

    /// Reports a partition's summary again, because records have become readable outside the local log.
    pub fn wake_observers(&self, key: PartitionKey) {
        let mut table = self.borrow_mut();
        let Some(slot) = table.slot(key) else { return };
        table.observed.report_again(slot);
    }

    /// Counts `bytes` that a fetch has read from a copy of committed batches.
    pub fn count_read_of_copy(&self, bytes: usize) {
        self.env.stats().bytes_out += bytes as u64;
    }
}
