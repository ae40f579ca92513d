//! Collects the counters and gauges of all components.

use base::io::Disk;

use super::components::Shard;
use super::context::counters::ShardStats;
use super::scheduler::budget::IoClass;

impl<D: Disk> Shard<D> {
    /// Returns the current values of the shard's counters and gauges.
    #[must_use]
    pub fn stats(&self) -> ShardStats {
        let table = self.inner.table.borrow();
        let mut stats = self.inner.env.stats().clone();
        self.inner.files.fill_stats(&mut stats);
        self.inner.backlog.fill_stats(&mut stats);
        table.fill_producer_stats(&mut stats);
        stats.partitions = table.count() as u64;
        stats.journal_bytes_used = self.inner.journal.files.bytes_used();
        stats.journal_unfilled_bytes = self.inner.journal.capacity.unfilled_bytes();
        stats.pool_bytes = self.inner.env.disk.pool_size() as u64;
        stats.pool_bytes_free = self.inner.env.disk.pool_free() as u64;
        stats.unwritten_bytes = self.inner.buffer.unwritten_bytes() as u64;
        let paced_ms = |class| self.inner.env.disk.waited(class).as_millis() as u64;
        stats.paced_commit_ms = paced_ms(IoClass::Commit);
        stats.paced_write_ms = paced_ms(IoClass::SegmentWrite);
        stats.paced_read_ms = paced_ms(IoClass::Read);
        stats.paced_background_ms =
            paced_ms(IoClass::Compaction) + paced_ms(IoClass::Backfill) + paced_ms(IoClass::Scrub);
        stats.offline = u64::from(self.inner.health.is_offline());
        for partition in table.unhealthy_partitions() {
            stats.corrupt_ranges += partition.corrupt_ranges().as_slice().len() as u64;
            stats.corrupt_bytes += partition.corrupt_ranges().bytes();
            stats.partitions_quarantined += u64::from(partition.lacks_records());
            stats.partitions_offline += u64::from(partition.health().is_offline());
        }
        self.inner.space.fill_space_stats(&mut stats);
        stats.deleted_bytes = self.inner.remover.queued_bytes();
        self.inner.recycler.fill_recycler_stats(&mut stats);
        stats
    }

    /// The size of this core's buffer pool in bytes.
    #[must_use]
    pub fn pool_size(&self) -> usize {
        self.inner.env.disk.pool_size()
    }
}
