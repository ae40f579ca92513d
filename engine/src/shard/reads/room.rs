//! The memory budget for multi-page reads. Each read reserves all its memory at once, in FIFO order.
//!
//! A read that holds some pages while waiting for others could deadlock, so the readers' share of the buffer pool is
//! divided in advance:
//!
//! | Part | Used by |
//! |---|---|
//! | [`RESPONSE_SHARE`] | responses that are sent directly from read buffers |
//! | one page | small block reads and read-ahead, which hold nothing while they wait |
//! | [`CACHE_SHARE`] | the page cache; a single read larger than the remainder may borrow from it |
//! | the remainder | page reads, oldest first |
//!
//! A reservation includes the cached pages that the read uses, because the read keeps them in memory even if the cache
//! evicts them.

use std::collections::VecDeque;

use crate::io::{IO_BYTES_MAX, READERS_SHARE};

/// The page cache may hold 1/N of the pool.
pub(crate) const CACHE_SHARE: usize = 4;

/// Appends, and caches where possible, leave 1/N of the pool free for reads, in addition to the segment writer's share.
/// The writer itself needs to read a segment back after a failed flush.
pub(crate) const READ_ROOM_SHARE: usize = 8;

/// Responses may hold 1/N of the pool in buffers read from disk.
const KEPT_SHARE: usize = 8;

/// The memory reserved by page reads, and the queue of reads waiting for memory.
#[derive(Debug, Default)]
pub(crate) struct ReadRoom {
    pub(super) taken: usize,
    pub(super) waiting: VecDeque<u64>,
    last: u64,
}

impl ReadRoom {
    /// The unreserved bytes, which the page cache may use.
    pub(crate) fn left(&self, pool_bytes: usize) -> usize {
        (pool_bytes / READERS_SHARE).saturating_sub(pool_bytes / KEPT_SHARE + IO_BYTES_MAX + self.taken)
    }

    pub(super) fn join(&mut self) -> u64 {
        self.last += 1;
        self.waiting.push_back(self.last);
        self.last
    }

    /// Reserves `bytes` if `waiter` is first in the queue, and either they fit or no other read holds a reservation.
    pub(super) fn take(&mut self, waiter: u64, bytes: usize, pool_bytes: usize) -> bool {
        let fits = self.taken == 0 || bytes + pool_bytes / CACHE_SHARE <= self.left(pool_bytes);
        let granted = fits && self.waiting.front() == Some(&waiter);
        if granted {
            self.waiting.pop_front();
            self.taken += bytes;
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
        let mut budget = ReadRoom::default();
        let waiters = [budget.join(), budget.join(), budget.join()];
        assert!(!budget.take(waiters[1], MIB, 32 * MIB), "an earlier read is still waiting");
        assert!(budget.take(waiters[0], 3 * MIB, 32 * MIB));
        assert!(!budget.take(waiters[1], MIB, 32 * MIB), "the cache has a quarter of the pool");
        budget.taken = 0;
        assert!(budget.take(waiters[1], 12 * MIB, 32 * MIB), "a sole read borrows from the cache");
        assert_eq!(budget.left(32 * MIB), 0);
        assert!(!budget.take(waiters[2], 1, 32 * MIB));
    }
}
