//! One part of a memory budget, with its own queue of waiting connections.
//!
//! A connection may wait in several shares at once, and takes its memory from the first that has some. Only the head
//! of a queue is woken, so the cost of a release does not grow with the number of waiting connections.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use base::BudgetAccount;

/// A limit on the bytes that connections hold together. A single connection may exceed it while no other holds any.
#[derive(Debug)]
pub(crate) struct MemoryShare {
    account: BudgetAccount,
    /// The number of grants that have been released.
    releases: Cell<u64>,
    waiters: RefCell<BTreeMap<QueueRank, Option<Waker>>>,
}

/// A position in the queue of a [`MemoryShare`]. Lower ranks are served first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct QueueRank {
    pub(crate) priority: u64,
    /// Orders the waiters of equal priority. No two waiters in a queue may have the same value.
    pub(crate) order: u64,
}

impl QueueRank {
    /// Serves waiters in the order of their tickets.
    pub(crate) fn oldest_first(priority: u64, ticket: u64) -> QueueRank {
        QueueRank { priority, order: ticket }
    }

    /// Serves the latest ticket first, so that a new client does not wait behind a crowd that is already there.
    pub(crate) fn newest_first(priority: u64, ticket: u64) -> QueueRank {
        QueueRank { priority, order: u64::MAX - ticket }
    }
}

/// Identifies a period in which connections wait for a share and none of its memory is released. The value changes
/// with every release.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Contention(pub(super) u64);

/// Observes the share from which a grant was taken.
#[derive(Debug)]
pub struct ContentionProbe(Rc<MemoryShare>);

impl ContentionProbe {
    /// Returns `None` unless connections are waiting for the share.
    #[must_use]
    pub fn contention(&self) -> Option<Contention> {
        self.0.contention()
    }
}

impl MemoryShare {
    pub(crate) fn new(limit: usize) -> Rc<MemoryShare> {
        MemoryShare::borrowing(BudgetAccount::fixed(limit))
    }

    /// Creates a share whose limit varies. Its owner must call [`MemoryShare::wake_first`] regularly.
    pub(crate) fn borrowing(account: BudgetAccount) -> Rc<MemoryShare> {
        let (releases, waiters) = Default::default();
        Rc::new(MemoryShare { account, releases, waiters })
    }

    pub(crate) fn limit(&self) -> usize {
        self.account.backpressure_limit()
    }

    pub(crate) fn minimum(&self) -> usize {
        self.account.minimum()
    }

    pub(crate) fn held(&self) -> usize {
        self.account.used()
    }

    fn contention(&self) -> Option<Contention> {
        self.has_waiters().then(|| Contention(self.releases.get()))
    }

    fn has_waiters(&self) -> bool {
        !self.waiters.borrow().is_empty()
    }

    /// Returns whether more than three quarters of the share are in use, or connections are waiting for it.
    pub(crate) fn is_short(&self) -> bool {
        self.held() > self.limit() / 4 * 3 || self.has_waiters()
    }

    /// Returns the most that one grant takes of `free` bytes, unless it needs more. The rest is left for other
    /// connections.
    pub(crate) fn portion_of(free: usize) -> usize {
        free / 3 * 2
    }

    /// Grants an amount within `bytes`, unless the memory is in use or a waiter ranks before `rank`.
    pub(crate) fn try_grant(
        self: &Rc<Self>,
        rank: QueueRank,
        bytes: RangeInclusive<usize>,
    ) -> Option<MemoryGrant> {
        let is_next = self.waiters.borrow().first_key_value().is_none_or(|(first, _)| rank <= *first);
        let free = self.limit().saturating_sub(self.held());
        (is_next && (*bytes.start() <= free || self.held() == 0))
            .then(|| self.charge(Self::portion_of(free).min(*bytes.end()).max(*bytes.start())))
    }

    /// Grants `bytes` regardless of the limit.
    pub(crate) fn charge(self: &Rc<Self>, bytes: usize) -> MemoryGrant {
        self.account.add(bytes);
        MemoryGrant { share: self.clone(), bytes }
    }

    /// Joins the queue for an amount within `bytes`.
    pub(crate) fn enqueue(self: &Rc<Self>, rank: QueueRank, bytes: RangeInclusive<usize>) -> MemoryWaiter {
        let before = self.waiters.borrow_mut().insert(rank, None);
        assert!(before.is_none(), "two waiters have the rank {rank:?}");
        MemoryWaiter { share: self.clone(), rank, bytes }
    }

    pub(crate) fn wake_first(&self) {
        let waker = self.waiters.borrow_mut().values_mut().next().and_then(Option::take);
        waker.into_iter().for_each(Waker::wake);
    }
}

/// A place in the queue of a [`MemoryShare`], given up on drop.
#[derive(Debug)]
pub(crate) struct MemoryWaiter {
    share: Rc<MemoryShare>,
    rank: QueueRank,
    bytes: RangeInclusive<usize>,
}

impl MemoryWaiter {
    /// Takes memory from the first share that can serve its waiter. The caller must then drop all of `waiters`.
    pub(crate) fn poll_any<'a>(
        waiters: impl IntoIterator<Item = &'a MemoryWaiter>,
        cx: &Context<'_>,
    ) -> Poll<MemoryGrant> {
        for MemoryWaiter { share, rank, bytes } in waiters {
            if let Some(grant) = share.try_grant(*rank, bytes.clone()) {
                return Poll::Ready(grant);
            }
            share.waiters.borrow_mut().insert(*rank, Some(cx.waker().clone()));
        }
        Poll::Pending
    }
}

impl Drop for MemoryWaiter {
    fn drop(&mut self) {
        self.share.waiters.borrow_mut().remove(&self.rank);
        self.share.wake_first();
    }
}

/// Memory that a connection holds, released on drop.
#[derive(Debug)]
pub(crate) struct MemoryGrant {
    share: Rc<MemoryShare>,
    bytes: usize,
}

impl MemoryGrant {
    /// Returns the bytes granted.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adjusts the grant to the bytes actually used.
    pub(crate) fn resize(&mut self, bytes: usize) {
        self.share.account.set(self.share.held() - self.bytes + bytes);
        self.bytes = bytes;
        self.share.wake_first();
    }

    pub(crate) fn is_from(&self, share: &Rc<MemoryShare>) -> bool {
        Rc::ptr_eq(&self.share, share)
    }

    /// Returns `None` unless other connections are waiting for this memory.
    pub(crate) fn contention(&self) -> Option<Contention> {
        self.share.contention().filter(|_| self.bytes > 0)
    }

    pub(super) fn probe(&self) -> ContentionProbe {
        ContentionProbe(self.share.clone())
    }
}

impl Drop for MemoryGrant {
    fn drop(&mut self) {
        self.share.releases.update(|count| count + 1);
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use super::*;

    #[derive(Default)]
    struct WakeCount(AtomicUsize);

    impl Wake for WakeCount {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn waiters_are_served_by_rank_and_only_the_first_is_woken() {
        let (share, wakes) = (MemoryShare::new(100), Arc::new(WakeCount::default()));
        let waker = Waker::from(wakes.clone());
        let poll = |waiter: &MemoryWaiter| MemoryWaiter::poll_any([waiter], &Context::from_waker(&waker));
        let held = share.charge(60);
        assert_eq!(held.contention(), None);
        let large = share.enqueue(QueueRank::oldest_first(1, 1), 50..=50);
        let small = share.enqueue(QueueRank::oldest_first(1, 2), 1..=1);
        assert!(
            poll(&large).is_pending() && poll(&small).is_pending(),
            "the small waiter fits, but is second"
        );
        let before = held.contention();
        assert!(before.is_some());
        assert!(share.try_grant(QueueRank::oldest_first(0, 3), 1..=1).is_some(), "it ranks before both");
        assert_ne!(held.contention(), before, "memory was released");
        drop(held);
        assert_eq!(wakes.0.load(Ordering::Relaxed), 1);
        assert!(poll(&large).is_ready());
        drop(large);
        assert_eq!(wakes.0.load(Ordering::Relaxed), 2);
        assert!(poll(&small).is_ready());
    }

    #[test]
    fn a_grant_leaves_memory_for_others_and_exceeds_the_limit_only_alone() {
        let (share, rank) = (MemoryShare::new(90), QueueRank::oldest_first(0, 0));
        let first = share.try_grant(rank, 10..=1000).expect("the share is unused");
        assert_eq!(first.bytes(), 60);
        assert!(share.try_grant(rank, 31..=31).is_none());
        drop(first);
        let alone = share.try_grant(rank, 200..=200).expect("the share is unused");
        assert!(alone.bytes() == 200 && share.try_grant(rank, 1..=1).is_none());
    }
}
