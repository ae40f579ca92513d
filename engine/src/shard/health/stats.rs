//! Counters of one shard, and of each of its logs.

use super::counters::{LogStats, ShardStats};
use crate::base::PartitionKey;
use crate::io::Disk;
use crate::shard::state::Shard;

impl<D: Disk> Shard<D> {
    /// Returns a partition's log statistics, or `None` if the shard does not host it.
    #[must_use]
    pub fn log_stats(&self, key: PartitionKey) -> Option<LogStats> {
        let state = self.inner.state.borrow();
        let partition = state.by_key(key)?;
        let (bytes_in, records_in) = partition.appended_totals;
        Some(LogStats {
            start: partition.offsets.log_start(),
            end: partition.offsets.high_watermark(),
            bytes: partition.head.bytes(),
            bytes_in,
            records_in,
        })
    }

    /// Returns the current values of the shard's counters and gauges.
    #[must_use]
    pub fn stats(&self) -> ShardStats {
        let state = self.inner.state.borrow();
        let mut stats = state.stats.clone();
        state.segments.fill_stats(&mut stats);
        stats.partitions = state.by_key.len() as u64;
        stats.journal_bytes_used = state.journal.bytes_used();
        stats.pool_bytes = self.inner.disk.pool_size() as u64;
        stats.pool_bytes_free = self.inner.disk.pool_free() as u64;
        stats.unwritten_bytes = state.tails.unwritten() as u64;
        stats.offline = u64::from(self.inner.is_offline());
        for partition in state.unhealthy_partitions() {
            stats.corrupt_ranges += partition.corrupt_ranges.as_slice().len() as u64;
            stats.corrupt_bytes += partition.corrupt_ranges.bytes();
            stats.partitions_quarantined += u64::from(partition.quarantined);
            stats.partitions_offline += u64::from(partition.offline);
        }
        stats.disk_bytes_free = state.health.space.free();
        stats.disk_bytes_floor = state.health.space.floor();
        stats.disk_level = state.health.space.reported_level() as u64;
        stats.ballast_bytes = state.health.ballast.unwrap_or(0);
        stats
    }
}
