//! Loads a partition's state into the CPU cache before it is used.
//!
//! With many partitions, that state leaves the cache between two batches. The code that uses it would wait for one
//! cache line after another, while loads that are issued together overlap. These are ordinary loads, because safe Rust
//! has no prefetch instruction. `black_box` keeps the compiler from removing them.

use std::hint::black_box;
use std::mem::offset_of;

use base::io::Disk;

use super::hosted::Partition;

const CACHE_LINE_BYTES: usize = 64;

/// The number of partitions that a loop prefetches at once. Their cache lines must fit into the first-level cache.
pub const PREFETCH_PARTITIONS: usize = 16;

impl<D: Disk> Partition<D> {
    /// Loads the fields that an append uses.
    #[inline]
    pub(crate) fn prefetch_for_append(&self) {
        const {
            assert!(
                offset_of!(Self, producers) <= 9 * CACHE_LINE_BYTES,
                "every batch would touch another cache line"
            )
        };

        black_box((self.log_end(), self.key, self.journal.lane(), self.health.is_offline()));
        black_box((self.epochs.latest(), self.appends.last_batch_bytes, self.segment_to_close));
        black_box((self.head.end(), self.head.active().bytes, self.head.active_first_timestamp()));
        black_box((self.producers.len(), self.producers.has_transactions()));
    }

    /// Loads the fields that are used when the high watermark advances.
    #[inline]
    pub(crate) fn prefetch_offsets(&self) {
        black_box((self.log_end(), self.tail.unwritten_bytes(), self.key, self.producers.has_transactions()));
    }

    /// Loads the fields that are used when a batch becomes durable.
    #[inline]
    pub(crate) fn prefetch_for_commit(&self) {
        self.prefetch_offsets();
        self.tail.prefetch_newest();
    }

    /// Loads the batch that is evicted next.
    #[inline]
    pub(crate) fn prefetch_for_eviction(&self) {
        self.tail.prefetch_oldest();
    }
}
