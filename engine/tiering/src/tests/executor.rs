//! A single-threaded executor with virtual time.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use base::Instant;

use crate::LocalTask;

/// The number of the future that `block_on` runs.
const MAIN: u64 = 0;

struct TaskWaker {
    task: u64,
    ready: Arc<Mutex<VecDeque<u64>>>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.ready.lock().unwrap().push_back(self.task);
    }
}

#[derive(Default)]
pub(super) struct Executor {
    now: Cell<Instant>,
    sequence: Cell<u64>,
    tasks: RefCell<BTreeMap<u64, (LocalTask, Waker)>>,
    timers: RefCell<BTreeMap<(Instant, u64), Waker>>,
    ready: Arc<Mutex<VecDeque<u64>>>,
}

impl Executor {
    pub(super) fn now(&self) -> Instant {
        self.now.get()
    }

    pub(super) fn task_count(&self) -> usize {
        self.tasks.borrow().len()
    }

    pub(super) fn spawn(&self, task: LocalTask) {
        let number = self.next_number();
        self.tasks.borrow_mut().insert(number, (task, self.schedule(number)));
    }

    pub(super) fn sleep(self: &Rc<Self>, time: Duration) -> LocalTask {
        let (this, deadline, number) = (self.clone(), self.now().after(time), self.next_number());
        Box::pin(poll_fn(move |cx| {
            if this.now() >= deadline {
                return Poll::Ready(());
            }
            this.timers.borrow_mut().insert((deadline, number), cx.waker().clone());
            Poll::Pending
        }))
    }

    /// Runs all tasks until `main` completes. Panics on a deadlock, and on a livelock that lasts a virtual hour.
    pub(super) fn block_on<T>(&self, main: impl Future<Output = T>) -> T {
        let (mut main, main_waker) = (pin!(main), self.schedule(MAIN));
        let limit = self.now().after(Duration::from_secs(3600));
        loop {
            let next = self.ready.lock().unwrap().pop_front();
            match next {
                Some(MAIN) => {
                    if let Poll::Ready(value) = main.as_mut().poll(&mut Context::from_waker(&main_waker)) {
                        return value;
                    }
                }
                Some(number) => self.poll_task(number),
                None => {
                    let ((deadline, _), waker) = self.timers.borrow_mut().pop_first().expect("deadlock");
                    assert!(deadline < limit, "livelock");
                    self.now.set(deadline.max(self.now()));
                    waker.wake();
                }
            }
        }
    }

    fn poll_task(&self, number: u64) {
        let Some((mut task, waker)) = self.tasks.borrow_mut().remove(&number) else { return };
        if task.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
            self.tasks.borrow_mut().insert(number, (task, waker));
        }
    }

    fn schedule(&self, task: u64) -> Waker {
        let waker = Waker::from(Arc::new(TaskWaker { task, ready: self.ready.clone() }));
        waker.wake_by_ref();
        waker
    }

    fn next_number(&self) -> u64 {
        self.sequence.set(self.sequence.get() + 1);
        self.sequence.get()
    }
}
