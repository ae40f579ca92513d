//! A fair limit on concurrent work. It wakes only the next waiter, because thousands of tasks may be waiting.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use base::Signal;

/// A number of units, such as bytes, that tasks acquire in arrival order.
#[derive(Debug)]
pub(in crate::node) struct Permits {
    limit: usize,
    used: Cell<usize>,
    waiters: RefCell<VecDeque<Rc<Signal>>>,
}

/// Holds units of [`Permits`] until it is dropped.
#[must_use]
pub(in crate::node) struct Permit {
    permits: Rc<Permits>,
    units: usize,
}

/// Leaves the queue when its task gets a permit or is cancelled.
struct QueuedTask<'a>(&'a Permits, Rc<Signal>);

impl Permits {
    pub(in crate::node) fn new(limit: usize) -> Rc<Permits> {
        Rc::new(Permits { limit, used: Cell::new(0), waiters: RefCell::default() })
    }

    /// Waits for `units`. A request for more than the limit is granted when no other permit is held.
    pub(in crate::node) async fn acquire(self: &Rc<Self>, units: usize) -> Permit {
        let task = QueuedTask(self, Rc::default());
        self.waiters.borrow_mut().push_back(task.1.clone());
        loop {
            let (woken, used) = (task.1.wait(), self.used.get());
            let is_next = self.waiters.borrow().front().is_some_and(|next| Rc::ptr_eq(next, &task.1));
            if is_next && (used == 0 || used + units <= self.limit) {
                self.used.set(used + units);
                return Permit { permits: self.clone(), units };
            }
            woken.await;
        }
    }

    pub(in crate::node) fn used(&self) -> usize {
        self.used.get()
    }

    fn wake_next(&self) {
        let next = self.waiters.borrow().front().cloned();
        if let Some(next) = next {
            next.notify();
        }
    }
}

impl Permit {
    /// Raises the permit to `units` without waiting, to account for memory that is already in use.
    pub(in crate::node) fn grow_to(&mut self, units: usize) {
        let added = units.saturating_sub(self.units);
        self.permits.used.set(self.permits.used.get() + added);
        self.units += added;
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.permits.used.set(self.permits.used.get() - self.units);
        self.permits.wake_next();
    }
}

impl Drop for QueuedTask<'_> {
    fn drop(&mut self) {
        let position = self.0.waiters.borrow().iter().position(|waiter| Rc::ptr_eq(waiter, &self.1));
        if let Some(position) = position {
            self.0.waiters.borrow_mut().remove(position);
        }
        self.0.wake_next();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_small_request_does_not_overtake_a_large_one() {
        let permits = Permits::new(10);
        let mut held = permits.acquire(6).now_or_never().expect("all units are free");
        let (mut large, mut small) = (Box::pin(permits.acquire(20)), Box::pin(permits.acquire(1)));
        assert!(large.as_mut().now_or_never().is_none() && small.as_mut().now_or_never().is_none());
        held.grow_to(8);
        assert_eq!(permits.used(), 8);
        drop(held);
        let large = large.now_or_never().expect("an oversized request is granted alone");
        assert!(small.as_mut().now_or_never().is_none());
        drop(large);
        assert!(small.now_or_never().is_some());
        assert_eq!(permits.used(), 0);
    }

    #[test]
    fn a_cancelled_waiter_does_not_block_the_queue() {
        let permits = Permits::new(2);
        let _held = permits.acquire(1).now_or_never();
        let (mut first, mut second) = (Box::pin(permits.acquire(2)), Box::pin(permits.acquire(1)));
        assert!(first.as_mut().now_or_never().is_none() && second.as_mut().now_or_never().is_none());
        drop(first);
        assert!(second.now_or_never().is_some());
    }
}
