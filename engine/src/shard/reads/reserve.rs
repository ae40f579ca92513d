//! Reserves memory from the readers' share of the buffer pool.

use crate::io::Disk;
use crate::shard::state::Shard;

/// A read's position in the wait queue and, once granted, its memory. Both are released on drop.
pub(crate) struct ReadReservation<'a, D: Disk> {
    shard: &'a Shard<D>,
    waiter: u64,
    bytes: usize,
}

impl<D: Disk> Drop for ReadReservation<'_, D> {
    fn drop(&mut self) {
        let budget = &mut self.shard.inner.state.borrow_mut().reading.pages.budget;
        budget.reserved -= self.bytes;
        budget.waiting.retain(|waiter| *waiter != self.waiter);
        self.shard.inner.loaded.notify();
    }
}

impl<D: Disk> Shard<D> {
    /// Waits in FIFO order for `bytes` of read memory. To avoid deadlock, the caller must not already hold any.
    pub(crate) async fn reserve_read_memory(&self, bytes: usize) -> ReadReservation<'_, D> {
        let pool = self.inner.disk.pool_size();
        let waiter = self.inner.state.borrow_mut().reading.pages.budget.enqueue();
        let mut reserved = ReadReservation { shard: self, waiter, bytes: 0 };
        loop {
            let wait = self.inner.loaded.wait();
            if self.inner.state.borrow_mut().reading.pages.budget.try_reserve(waiter, bytes, pool) {
                reserved.bytes = bytes;
                self.inner.state.borrow_mut().reading.pages.shrink(pool);
                // The next waiter may fit too.
                self.inner.loaded.notify();
                return reserved;
            }
            wait.await;
        }
    }
}
