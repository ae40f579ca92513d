//! Limits the work that one core offloads to worker threads with [`base::io::Runtime::run_offloaded`].
//!
//! | input size | concurrent tasks per core |
//! |---|---|
//! | up to [`LARGE_BYTES`] | [`SMALL_PERMITS`] |
//! | larger | one, in a separate queue, so that large tasks delay only each other |
//!
//! A task copies its input only after it has a permit, so the permits also bound memory.

use std::cell::Cell;

use base::Signal;

use super::queue::{QueuePosition, WaitQueue};

/// The most small tasks that one core offloads at a time.
const SMALL_PERMITS: usize = 4;

/// A task with more input than this uses the queue for large tasks.
const LARGE_BYTES: usize = 1024 * 1024;

/// One core's permits for offloading work to worker threads.
#[derive(Debug)]
pub struct OffloadLimiter {
    small: PermitPool,
    large: PermitPool,
}

#[derive(Debug)]
struct PermitPool {
    free: Cell<usize>,
    waiters: WaitQueue,
    changed: Signal,
}

/// Permission to run one offloaded task. Dropping it releases the permit.
#[derive(Debug)]
#[must_use]
pub struct OffloadPermit<'a>(&'a PermitPool);

/// Removes a waiter from the queue when it gets a permit or is cancelled.
struct QueuedWaiter<'a> {
    pool: &'a PermitPool,
    turn: Option<QueuePosition>,
}

impl Default for OffloadLimiter {
    fn default() -> OffloadLimiter {
        let pool = |permits| PermitPool {
            free: Cell::new(permits),
            waiters: WaitQueue::default(),
            changed: Signal::new(),
        };
        OffloadLimiter { small: pool(SMALL_PERMITS), large: pool(1) }
    }
}

impl OffloadLimiter {
    /// Acquires a permit for a task with `bytes` of input. Each size class is served in arrival order.
    pub async fn acquire(&self, bytes: usize) -> OffloadPermit<'_> {
        let pool = if bytes > LARGE_BYTES { &self.large } else { &self.small };
        let waiting = QueuedWaiter { pool, turn: Some(pool.waiters.join()) };
        loop {
            let changed = pool.changed.wait();
            if pool.free.get() > 0 && pool.waiters.is_next(waiting.turn.as_ref()) {
                pool.free.set(pool.free.get() - 1);
                return OffloadPermit(pool);
            }
            changed.await;
        }
    }
}

impl Drop for OffloadPermit<'_> {
    fn drop(&mut self) {
        self.0.free.set(self.0.free.get() + 1);
        self.0.changed.notify();
    }
}

impl Drop for QueuedWaiter<'_> {
    fn drop(&mut self) {
        if let Some(turn) = self.turn.take() {
            self.pool.waiters.leave(turn);
            self.pool.changed.notify();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::pin::{Pin, pin};
    use std::task::{Context, Poll, Waker};

    use super::*;

    fn poll<T>(future: Pin<&mut impl Future<Output = T>>) -> Option<T> {
        match future.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(value) => Some(value),
            Poll::Pending => None,
        }
    }

    #[test]
    fn permits_are_fifo_and_large_tasks_do_not_block_small_ones() {
        let limiter = OffloadLimiter::default();
        let large = poll(pin!(limiter.acquire(LARGE_BYTES + 1))).expect("the permit is free");
        let (mut second, mut third) =
            (Box::pin(limiter.acquire(usize::MAX)), Box::pin(limiter.acquire(usize::MAX)));
        assert!(poll(second.as_mut()).is_none() && poll(third.as_mut()).is_none());
        let small: Vec<_> =
            (0..SMALL_PERMITS).map(|_| poll(pin!(limiter.acquire(1))).expect("a permit is free")).collect();
        assert!(poll(pin!(limiter.acquire(1))).is_none(), "all small permits are held");
        drop(small);
        assert!(poll(pin!(limiter.acquire(1))).is_some());
        drop(large);
        assert!(poll(third.as_mut()).is_none(), "the second is next");
        drop(second);
        assert!(poll(third.as_mut()).is_some(), "a cancelled waiter must not block the queue");
    }
}
