//! Accounting for the record bytes that Fetch responses hold until they are sent: pinned log memory and heap copies.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use base::Signal;

use crate::node::sync::queue::{QueuePosition, WaitQueue};

/// Counts the read-memory budgets of all cores that are nearly exhausted.
///
/// A stalled consumer pins memory on every core that lent buffers to its response, so all cores need to see the
/// pressure. The counter is written only when a budget crosses its threshold, not for each response.
#[derive(Clone, Debug, Default)]
pub struct ReadMemoryPressure(Arc<AtomicUsize>);

/// Limits the memory that one core's responses may hold until they are sent. Each core has two budgets:
///
/// | Budget | Covers | When it is exhausted |
/// |---|---|---|
/// | log | log buffers that are sent without copying or lent to other cores | records are copied |
/// | copies | heap copies of all other records in a response | fetches wait in FIFO order |
///
/// The limit is soft: a single batch that exceeds a fetch's allowance is still returned in full.
#[derive(Debug)]
pub struct LeaseBudget {
    limit: usize,
    held: Cell<usize>,
    freed: Signal,
    waiters: WaitQueue,
    pressure: ReadMemoryPressure,
}

/// The minimum allowance of log memory per response while any budget remains, in bytes.
const LOG_BYTES_MIN: usize = 32 * 1024;

/// One response may pin at most `1 / LOG_SHARE` of the remaining log budget.
const LOG_SHARE: usize = 4;

/// The most disk read buffer memory that one response may pin, in bytes. This fits 1 MiB of records plus the
/// unrelated data in their first and last pages.
const FROM_DISK_BYTES_MAX: usize = 1536 * 1024;

/// A response of up to this many bytes is admitted whenever it fits in the budget. A larger response gets at most
/// half of the free budget outside the [`SMALL_SHARE`] reserve, so stalled consumers leave memory for active ones.
const SMALL_BYTES: usize = 256 * 1024;

/// `1 / SMALL_SHARE` of the copy budget is reserved for small responses.
const SMALL_SHARE: usize = 8;

impl LeaseBudget {
    /// Creates a budget of `limit` bytes that reports to the broker-wide `pressure` counter.
    #[must_use]
    pub fn new(limit: usize, pressure: ReadMemoryPressure) -> Rc<LeaseBudget> {
        let (held, freed, waiters) = (Cell::new(0), Signal::new(), WaitQueue::default());
        Rc::new(LeaseBudget { limit, held, freed, waiters, pressure })
    }

    fn remaining(&self) -> usize {
        self.limit.saturating_sub(self.held.get())
    }

    /// Returns how many bytes of log memory one response may pin now, or 0 if the budget is exhausted.
    #[must_use]
    pub fn allowance(&self) -> usize {
        match self.remaining() {
            0 => 0,
            remaining => (remaining / LOG_SHARE).max(LOG_BYTES_MIN),
        }
    }

    /// Returns how many bytes of disk read buffers one response may pin now. Other disk reads use the same buffers,
    /// so some must stay free however many responses are unsent.
    #[must_use]
    pub fn allowance_from_disk(&self) -> usize {
        (self.limit / LOG_SHARE).saturating_sub(self.held.get()).min(FROM_DISK_BYTES_MAX)
    }

    /// Returns how many bytes of copied records one response may hold when the budget is otherwise unused.
    #[must_use]
    pub fn response_bytes_max(&self) -> usize {
        self.share_of(self.limit)
    }

    fn share_of(&self, remaining: usize) -> usize {
        (remaining.saturating_sub(self.limit / SMALL_SHARE) / 2).max(SMALL_BYTES)
    }

    /// Reserves up to `requested` bytes. Returns `None` if the budget is exhausted or other fetches are waiting.
    #[must_use]
    pub fn try_reserve(self: &Rc<Self>, requested: usize) -> Option<LeaseGuard> {
        if self.waiters.is_empty() { self.reserve_if_available(requested) } else { None }
    }

    fn reserve_if_available(self: &Rc<Self>, requested: usize) -> Option<LeaseGuard> {
        let remaining = self.remaining();
        let fits = self.held.get() == 0 || remaining >= requested.min(SMALL_BYTES);
        fits.then(|| self.charge(requested.min(self.share_of(remaining))))
    }

    /// Like [`LeaseBudget::try_reserve`], but waits for memory in FIFO order, so that consumers that fetch frequently
    /// cannot starve the others.
    pub async fn reserve(self: &Rc<Self>, requested: usize) -> LeaseGuard {
        let waiter = LeaseWaiter { budget: self, position: Some(self.waiters.join()) };
        loop {
            let freed = self.freed.wait();
            if self.waiters.is_next(waiter.position.as_ref())
                && let Some(lease) = self.reserve_if_available(requested)
            {
                return lease;
            }
            freed.await;
        }
    }

    /// Returns whether any core is so short of read memory that stalled consumers should be disconnected.
    #[must_use]
    pub fn is_under_pressure(&self) -> bool {
        self.pressure.0.load(Ordering::Relaxed) > 0
    }

    fn is_nearly_exhausted(&self) -> bool {
        self.held.get() > self.limit / 4 * 3
    }

    fn set_held(&self, bytes: usize) {
        let before = self.is_nearly_exhausted();
        self.held.set(bytes);
        match (before, self.is_nearly_exhausted()) {
            (false, true) => self.pressure.0.fetch_add(1, Ordering::Relaxed),
            (true, false) => self.pressure.0.fetch_sub(1, Ordering::Relaxed),
            _ => return,
        };
    }

    /// Returns the bytes currently charged.
    #[must_use]
    pub fn held(&self) -> usize {
        self.held.get()
    }

    /// Charges `bytes` to the budget until the returned guard is dropped.
    #[must_use]
    pub fn charge(self: &Rc<Self>, bytes: usize) -> LeaseGuard {
        self.set_held(self.held.get() + bytes);
        LeaseGuard { budget: self.clone(), bytes }
    }
}

/// A waiting fetch's queue position, released when its future completes or is dropped.
struct LeaseWaiter<'a> {
    budget: &'a LeaseBudget,
    position: Option<QueuePosition>,
}

impl Drop for LeaseWaiter<'_> {
    fn drop(&mut self) {
        if let Some(position) = self.position.take() {
            self.budget.waiters.leave(position);
            self.budget.freed.notify();
        }
    }
}

/// A charge on a [`LeaseBudget`], released on drop.
#[derive(Debug)]
pub struct LeaseGuard {
    budget: Rc<LeaseBudget>,
    bytes: usize,
}

impl LeaseGuard {
    /// Returns the bytes charged.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Increases the charge by `bytes`.
    pub fn grow(&mut self, bytes: usize) {
        self.resize(self.bytes + bytes);
    }

    /// Merges the charge of `other`, which must belong to the same budget, into this guard.
    pub fn merge(&mut self, mut other: LeaseGuard) {
        let bytes = std::mem::take(&mut other.bytes);
        self.bytes += bytes;
    }

    /// Changes the amount charged by this guard to `bytes`, and wakes the fetches that wait for the freed memory.
    #[must_use]
    pub fn settle(mut self, bytes: usize) -> LeaseGuard {
        self.resize(bytes);
        self.budget.freed.notify();
        self
    }

    /// Adjusts the charge to the bytes actually used.
    pub fn resize(&mut self, bytes: usize) {
        self.budget.set_held(self.budget.held.get() - self.bytes + bytes);
        self.bytes = bytes;
    }
}

impl Drop for LeaseGuard {
    fn drop(&mut self) {
        self.budget.set_held(self.budget.held.get() - self.bytes);
        self.budget.freed.notify();
    }
}

/// The budget charges that a response holds until it is sent.
#[derive(Debug)]
pub struct ResponseLeases {
    /// The charge for pinned log memory.
    pub log: LeaseGuard,
    /// The charge for heap copies, if any.
    pub copies: Option<LeaseGuard>,
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn waiting_fetches_get_memory_in_fifo_order() {
        let budget = LeaseBudget::new(1 << 20, ReadMemoryPressure::default());
        let held = budget.charge(1 << 20);
        let mut cx = Context::from_waker(Waker::noop());
        let mut first = Box::pin(budget.reserve(1 << 20));
        let mut second = Box::pin(budget.reserve(1000));
        assert!(first.as_mut().poll(&mut cx).is_pending() && second.as_mut().poll(&mut cx).is_pending());
        drop(held);
        assert!(budget.try_reserve(1000).is_none(), "two fetches are waiting");
        assert!(second.as_mut().poll(&mut cx).is_pending(), "fits, but is not first in the queue");
        assert!(first.as_mut().poll(&mut cx).is_ready());
        drop(first);
        assert!(second.as_mut().poll(&mut cx).is_ready());
        drop(second);
        assert!(budget.try_reserve(1000).is_some());
    }

    #[test]
    fn stalled_consumers_leave_memory_for_others() {
        let budget = LeaseBudget::new(128 << 20, ReadMemoryPressure::default());
        let all = budget.try_reserve(50 << 20).expect("the budget is unused");
        assert_eq!(all.bytes(), 50 << 20, "a single fetch gets the default fetch.max.bytes");
        drop(all);
        let stalled: Vec<LeaseGuard> =
            (0..50).map(|_| budget.try_reserve(50 << 20).expect("50 stalled fetches fit")).collect();
        assert!(budget.is_under_pressure());
        assert_eq!(budget.try_reserve(1000).map(|lease| lease.bytes()), Some(1000));
        drop(stalled);
        assert_eq!((budget.held(), budget.is_under_pressure()), (0, false));
        let log = LeaseBudget::new(32 << 20, ReadMemoryPressure::default());
        assert_eq!(log.allowance(), 8 << 20);
        let _all = log.charge(32 << 20);
        assert_eq!(log.allowance(), 0);
    }

    #[test]
    fn a_single_fetch_is_admitted_however_small_the_budget() {
        let budget = LeaseBudget::new(1000, ReadMemoryPressure::default());
        let lease = budget.try_reserve(1 << 20).expect("the budget is unused");
        assert_eq!((lease.bytes(), budget.response_bytes_max()), (SMALL_BYTES, SMALL_BYTES));
        assert!(budget.try_reserve(1).is_none());
    }

    #[test]
    fn memory_pressure_is_visible_on_all_cores() {
        let cores = ReadMemoryPressure::default();
        let [lender, borrower] = [1 << 20, 1 << 20].map(|limit| LeaseBudget::new(limit, cores.clone()));
        let mut lent = lender.charge(1 << 20);
        assert!(borrower.is_under_pressure());
        let own = borrower.charge(1 << 20);
        lent.resize(1000);
        assert!(lender.is_under_pressure(), "the borrower's budget is still exhausted");
        drop(own);
        assert!(!lender.is_under_pressure() && !borrower.is_under_pressure());
    }
}
