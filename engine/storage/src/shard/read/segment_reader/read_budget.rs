//! The memory budget for multi-page reads. Each read reserves all its memory at once, in FIFO order.
//!
//! A read that holds some pages while waiting for others could deadlock, so the readers' share of the buffer pool is
//! divided in advance:
//!
//! | Part | Used by |
//! |---|---|
//! | [`RESPONSE_SHARE`] | responses that are sent directly from read buffers |
//! | one page | small block reads and read-ahead, which hold nothing while they wait |
//! | [`POOL_PAGES_SHARE`] | cached pages that have no cache memory; a single read larger than the remainder may borrow from it |
//! | the remainder | page reads, oldest first |
//!
//! A reservation includes the cached pages that the read uses, because the read keeps them in memory even if the cache
//! evicts them.

use std::collections::VecDeque;

use base::io::{IO_BYTES_MAX, READERS_SHARE};

use crate::shard::cache::state::POOL_PAGES_SHARE;

/// Appends leave 1/N of the buffer pool free for reads, in addition to the segment writer's share. Caches do the same
/// where possible. The segment writer depends on this reserve too, because it reads a segment back after a failed
/// flush.
pub(crate) const READ_HEADROOM_SHARE: usize = 8;

/// Fetch responses may hold 1/N of the buffer pool in buffers that were read from disk.
const RESPONSE_SHARE: usize = 8;

/// The memory reserved by page reads, and the queue of reads waiting for memory.
#[derive(Debug, Default)]
pub(crate) struct ReadMemoryBudget {
    pub(super) reserved: usize,
    pub(super) waiting: VecDeque<u64>,
    last_waiter: u64,
}

impl ReadMemoryBudget {
    /// The unreserved bytes, which cached pages may use.
    pub(crate) fn available(&self, pool_bytes: usize) -> usize {
        (pool_bytes / READERS_SHARE)
            .saturating_sub(pool_bytes / RESPONSE_SHARE + IO_BYTES_MAX + self.reserved)
    }

    pub(super) fn enqueue(&mut self) -> u64 {
        self.last_waiter += 1;
        self.waiting.push_back(self.last_waiter);
        self.last_waiter
    }

    /// Reserves `bytes` if `waiter` is first in the queue, and either the bytes fit the budget or no other read holds a
    /// reservation.
    pub(super) fn try_reserve(&mut self, waiter: u64, bytes: usize, pool_bytes: usize) -> bool {
        let fits = self.reserved == 0 || bytes + pool_bytes / POOL_PAGES_SHARE <= self.available(pool_bytes);
        let granted = fits && self.waiting.front() == Some(&waiter);
        if granted {
            self.waiting.pop_front();
            self.reserved += bytes;
        }
        granted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn reads_reserve_all_their_memory_in_fifo_order() {
        let mut budget = ReadMemoryBudget::default();
        let waiters = [budget.enqueue(), budget.enqueue(), budget.enqueue()];
        assert!(!budget.try_reserve(waiters[1], MIB, 32 * MIB), "an earlier read is still waiting");
        assert!(budget.try_reserve(waiters[0], 3 * MIB, 32 * MIB));
        assert!(!budget.try_reserve(waiters[1], MIB, 32 * MIB), "the cache has a quarter of the pool");
        budget.reserved = 0;
        assert!(budget.try_reserve(waiters[1], 12 * MIB, 32 * MIB), "a sole read borrows from the cache");
        assert_eq!(budget.available(32 * MIB), 0);
        assert!(!budget.try_reserve(waiters[2], 1, 32 * MIB));
    }
}
