//! Reserves memory from the readers' share of the buffer pool.

use base::io::Disk;

use super::state::SegmentReader;

/// A read's position in the wait queue and, once granted, its memory. Both are released on drop.
pub(crate) struct ReadReservation<'a, D: Disk> {
    reader: &'a SegmentReader<D>,
    waiter: u64,
    bytes: usize,
}

impl<D: Disk> Drop for ReadReservation<'_, D> {
    fn drop(&mut self) {
        let budget = &mut self.reader.state.borrow_mut().pages.budget;
        budget.reserved -= self.bytes;
        budget.waiting.retain(|waiter| *waiter != self.waiter);
        self.reader.cache.limit_pool_pages(budget.available(self.reader.env.disk.pool_size()));
        self.reader.loaded.notify();
    }
}

impl<D: Disk> SegmentReader<D> {
    /// Waits in FIFO order for `bytes` of read memory. To avoid deadlock, the caller must not already hold any.
    pub(super) async fn reserve_read_memory(&self, bytes: usize) -> ReadReservation<'_, D> {
        let pool = self.env.disk.pool_size();
        let waiter = self.state.borrow_mut().pages.budget.enqueue();
        let mut reserved = ReadReservation { reader: self, waiter, bytes: 0 };
        loop {
            let wait = self.loaded.wait();
            if self.state.borrow_mut().pages.budget.try_reserve(waiter, bytes, pool) {
                reserved.bytes = bytes;
                self.cache.limit_pool_pages(self.state.borrow().pages.budget.available(pool));
                // Wake the next waiting read, because there may be enough memory for it too.
                self.loaded.notify();
                return reserved;
            }
            wait.await;
        }
    }
}
