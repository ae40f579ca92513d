//! A single-threaded wake-up: many tasks wait, one event wakes them all, who waits longest first. So where there is too
//! little for all of them, everybody's turn comes.
//!
//! It never allocates once its list of wakers has grown to the number of tasks that wait.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

/// An event counter that tasks of one core wait on. Waiters re-check their own condition: a wake
/// says that something changed, not what.
#[derive(Default, Debug)]
pub struct Signal {
    count: Cell<u64>,
    wakers: RefCell<VecDeque<Waker>>,
}

impl Signal {
    /// A signal nobody waits on.
    #[must_use]
    pub fn new() -> Signal {
        Signal::default()
    }

    /// Wakes every task that waits now.
    pub fn notify(&self) {
        self.count.set(self.count.get() + 1);
        let waiting = self.wakers.borrow().len();
        for _ in 0..waiting {
            // Wakers may run foreign code: hand them out without holding the borrow.
            let waker = self.wakers.borrow_mut().pop_front();
            if let Some(waker) = waker {
                waker.wake();
            }
        }
    }

    /// A future that ends at the first `notify` after this call (not after its first poll, so a
    /// condition checked between the two is never missed).
    #[must_use]
    pub fn wait(&self) -> Wait<'_> {
        Wait { signal: self, seen: self.count.get() }
    }
}

/// Ends at the next [`Signal::notify`].
#[derive(Debug)]
pub struct Wait<'a> {
    signal: &'a Signal,
    seen: u64,
}

impl Future for Wait<'_> {
    type Output = ();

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

    /// A task that notes its number when it is woken.
    struct Task(u32, Arc<Mutex<Vec<u32>>>);

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.1.lock().unwrap().push(self.0);
        }
    }

    #[test]
    fn who_waits_longest_is_woken_first() {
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
