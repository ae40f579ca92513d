//! Limits probes, which are the extra reads issued after a read error.
//!
//! Probes narrow a failed read down to the bad blocks and find the end of a corrupt range. They add load to a disk that
//! is already failing, and each can take seconds.

use base::io::{Disk, DiskError, DiskFault};
use base::{Instant, PartitionKey};

use super::state::{SegmentReader, SegmentReaderState};
use crate::shard::context::table::state::Partitions;

/// The maximum number of probes (extra reads after a read error) per partition and rate-limit window. Isolating one
/// bad block takes about 30 probes.
const PROBES_PER_PARTITION_MAX: u32 = 512;

/// The maximum number of probes (extra reads after a read error) per core and rate-limit window.
const PROBES_PER_CORE_MAX: u32 = 2048;

impl<D: Disk> SegmentReader<D> {
    /// Whether the limits allow another probe read of this partition.
    pub(in crate::shard) fn has_probes(&self, key: PartitionKey) -> bool {
        self.state.borrow_mut().probes_left(&mut self.table.borrow_mut(), key, self.clock.now().mono) > 0
    }

    /// Counts one probe read against the limits. Returns false if they are exhausted.
    pub(super) fn take_probe(&self, key: PartitionKey) -> bool {
        let mut state = self.state.borrow_mut();
        let mut table = self.table.borrow_mut();
        if state.probes_left(&mut table, key, self.clock.now().mono) == 0 {
            return false;
        }
        state.probes.used += 1;
        if let Some(slot) = table.slot(key)
            && let Some(partition) = table.partition(slot)
        {
            partition.probes_mut().used += 1;
        }
        self.env.stats().read_probes += 1;
        true
    }

    /// Counts a failed segment read and returns true if it was an I/O error, as opposed to a timeout or another fault.
    pub(super) fn record_read_error(&self, error: &DiskError) -> bool {
        let io = error.fault == DiskFault::Io;
        self.env.stats().read_errors += u64::from(io);
        io
    }
}

impl<D: Disk> SegmentReaderState<D> {
    fn probes_left(&mut self, table: &mut Partitions<D>, key: PartitionKey, now: Instant) -> u32 {
        let core_budget = self.probes.remaining(now, PROBES_PER_CORE_MAX);
        let slot = table.slot(key);
        let partition_budget = slot.and_then(|slot| {
            Some(table.partition(slot)?.probes_mut().remaining(now, PROBES_PER_PARTITION_MAX))
        });
        core_budget.min(partition_budget.unwrap_or(0))
    }
}
