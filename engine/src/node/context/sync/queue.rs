//! Orders waiting tasks by arrival. A signal wakes all waiters at once, so it cannot provide fairness alone.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

/// A first-in, first-out queue of waiting tasks.
#[derive(Debug, Default)]
pub(crate) struct WaitQueue {
    queue: RefCell<VecDeque<u64>>,
    last: Cell<u64>,
}

/// A position in a [`WaitQueue`]. Dropping it does not free the position; call [`WaitQueue::leave`].
#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub(crate) struct QueuePosition(u64);

impl WaitQueue {
    /// Joins the back of the queue.
    pub(crate) fn join(&self) -> QueuePosition {
        let number = self.last.get() + 1;
        self.last.set(number);
        self.queue.borrow_mut().push_back(number);
        QueuePosition(number)
    }

    /// Whether `turn` is at the front. With `None`, whether the queue is empty, so that a new task need not wait.
    pub(crate) fn is_next(&self, turn: Option<&QueuePosition>) -> bool {
        self.queue.borrow().front().copied() == turn.map(|turn| turn.0)
    }

    pub(crate) fn leave(&self, turn: QueuePosition) {
        let mut queue = self.queue.borrow_mut();
        let at = queue.binary_search(&turn.0).expect("a waiter leaves the queue only once");
        queue.remove(at);
    }
}
