//! A single-threaded notification that wakes all waiting tasks in FIFO order, so that no task starves when they
//! compete for a scarce resource.
//!
//! It does not allocate once its waker list has grown to the number of waiting tasks.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

/// An event counter that the tasks of one core can wait on. A wake-up only means that something changed, so each
/// waiter must check its own condition again.
#[derive(Default, Debug)]
pub struct Signal {
    count: Cell<u64>,
    wakers: RefCell<VecDeque<Waker>>,
}

impl Signal {
    /// Creates a signal without waiters.
    #[must_use]
    pub fn new() -> Signal {
        Signal::default()
    }

    /// Wakes all tasks that are currently waiting.
    #[inline]
    pub fn notify(&self) {
        self.count.set(self.count.get() + 1);
        let waiting = self.wakers.borrow().len();
        for _ in 0..waiting {
            // Wakers can run arbitrary code, so release the borrow before calling them.
            let waker = self.wakers.borrow_mut().pop_front();
            if let Some(waker) = waker {
                waker.wake();
            }
        }
    }

    /// Returns a future that completes at the first `notify` after this call. A notification between this call and
    /// the first poll is not missed.
    #[must_use]
    pub fn wait(&self) -> Wait<'_> {
        Wait { signal: self, seen: self.count.get() }
    }
}

/// A future that completes at the next [`Signal::notify`].
#[derive(Debug)]
pub struct Wait<'a> {
    signal: &'a Signal,
    seen: u64,
}

impl Future for Wait<'_> {
    type Output = ();

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if self.signal.count.get() != self.seen {
            return Poll::Ready(());
        }
        let mut wakers = self.signal.wakers.borrow_mut();
        if !wakers.iter().any(|w| w.will_wake(cx.waker())) {
            wakers.push_back(cx.waker().clone());
        }
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::{Arc, Mutex};
    use std::task::Wake;

    use super::*;

    /// A waker that records its number when it is woken.
    struct Task(u32, Arc<Mutex<Vec<u32>>>);

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.1.lock().unwrap().push(self.0);
        }
    }

    #[test]
    fn waiters_are_woken_in_fifo_order() {
        let (signal, woken) = (Signal::new(), Arc::new(Mutex::new(Vec::new())));
        for number in 0..3 {
            let waker = Waker::from(Arc::new(Task(number, woken.clone())));
            assert!(pin!(signal.wait()).poll(&mut Context::from_waker(&waker)).is_pending());
        }
        signal.notify();
        signal.notify();
        assert_eq!(*woken.lock().unwrap(), [0, 1, 2]);
    }
}
