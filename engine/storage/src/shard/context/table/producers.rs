//! Bounds the memory used for producer state.
//!
//! A producer's state normally expires after `producer.id.expiration.ms` of inactivity, but a client that uses a new
//! producer ID for each batch would exhaust memory long before that. A partition therefore tracks at most
//! [`PRODUCERS_MAX`](crate::log::producers::PRODUCERS_MAX) producers, and a core at most [`PRODUCERS_PER_CORE_MAX`].
//! Above the limit, the partition with the most producers evicts the producers that have been idle longest.
//!
//! Producers with open transactions are never evicted. The number of open transactions is limited to half the
//! producer limit, and a batch that would open another is rejected.

use base::io::Disk;
use base::record::BatchHeader;

use super::state::Partitions;
use crate::log::producers::OPEN_MAX;

/// The maximum number of producers tracked across a core's partitions. At about 300 bytes each, they use 80 MB.
pub const PRODUCERS_PER_CORE_MAX: usize = 256 * 1024;

/// The maximum number of open transactions across a core's partitions.
const OPEN_PER_CORE_MAX: usize = PRODUCERS_PER_CORE_MAX / 2;

impl<D: Disk> Partitions<D> {
    /// Counts `added` new producers and `opened` new transactions, and evicts idle producers if over the limit.
    pub(in crate::shard) fn track_new_producers(&mut self, added: usize, opened: usize) {
        self.producer_counts.producers += added;
        self.producer_counts.open_transactions += opened;
        while self.producer_counts.producers > PRODUCERS_PER_CORE_MAX {
            let all = self.partitions.iter().flatten();
            self.producer_counts.producers = all.map(|p| p.producers().len()).sum();
            if self.producer_counts.producers <= PRODUCERS_PER_CORE_MAX {
                return;
            }
            let idle = self.partitions.iter_mut().flatten();
            let largest = idle.max_by_key(|p| p.producers().len().saturating_sub(p.producers().open_len()));
            let evicted = largest.map_or(0, |partition| partition.evict_idle_producers());
            // Stop, because all remaining producers have open transactions and cannot be evicted.
            if evicted == 0 {
                return;
            }
        }
    }

    /// Whether a batch would open a transaction beyond the partition's or the core's limit.
    pub(in crate::shard) fn exceeds_open_transaction_limit(
        &mut self,
        slot: u32,
        header: &BatchHeader,
    ) -> bool {
        let partition = self.partitions[slot as usize].as_deref();
        let Some(producers) = partition.map(|p| p.producers()).filter(|p| p.begins(header)) else {
            return false;
        };
        if producers.open_len() >= OPEN_MAX {
            return true;
        }
        if self.producer_counts.open_transactions >= OPEN_PER_CORE_MAX {
            self.producer_counts.open_transactions =
                self.partitions.iter().flatten().map(|p| p.producers().open_len()).sum();
        }
        self.producer_counts.open_transactions >= OPEN_PER_CORE_MAX
    }
}
