//! Loads the partitions of a request into the CPU cache before its batches are appended.

use base::PartitionKey;
use base::io::Disk;
use base::record::BatchHeader;
use smallvec::SmallVec;

use super::state::PartitionTable;
use crate::partition::hosted::Partition;
use crate::partition::prefetch::PREFETCH_PARTITIONS;

impl<D: Disk> PartitionTable<D> {
    /// Loads the offsets of a partition, and what a change of its high watermark uses.
    #[inline]
    pub fn prefetch_offsets(&self, key: PartitionKey) {
        self.borrow().by_key(key).inspect(|partition| partition.prefetch_offsets());
    }

    /// Loads what the appends of the first [`PREFETCH_PARTITIONS`] batches read. The batches need not be valid, and
    /// their partitions need not be hosted.
    ///
    /// One append follows a chain of pointers and misses the cache at each. Following the chains of several appends
    /// step by step lets those misses overlap.
    pub fn prefetch_appends<'a>(&self, batches: impl Iterator<Item = (PartitionKey, &'a [u8])>) {
        let table = self.borrow();
        let mut appends: SmallVec<[(&Partition<D>, i64); PREFETCH_PARTITIONS]> = SmallVec::new();
        for (key, batch) in batches.take(PREFETCH_PARTITIONS) {
            if let (Some(partition), Some(header)) = (table.by_key(key), BatchHeader::peek(batch)) {
                appends.push((partition, header.producer_id()));
            }
        }

        for &(partition, _) in &appends {
            partition.prefetch_for_append();
        }
        for &(partition, producer) in &appends {
            partition.producers().prefetch(producer);
        }
    }
}
