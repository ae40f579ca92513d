//! The tasks of a machine and their wakers.

use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Poll, Wake, Waker};

use base::CoreId;
use base::io::Priority;

pub(crate) struct Task {
    pub(crate) future: Pin<Box<dyn Future<Output = ()>>>,
    pub(crate) waker: Waker,
    /// The core whose CPU time the task uses, and its priority there. Clients and simulated hardware have none.
    pub(crate) core: Option<(CoreId, Priority)>,
}

pub(crate) type Ready = Arc<ReadyTasks>;

/// The tasks that are ready to run. The simulation has only one thread, but this type must be `Sync` because wakers
/// use it.
#[derive(Default)]
pub(crate) struct ReadyTasks {
    tasks: Mutex<Vec<u64>>,
    /// Whether any task is ready. This flag is read for every machine at every simulation step, where taking the lock
    /// would be a large part of the step's cost.
    pub(crate) has_any: AtomicBool,
}

impl ReadyTasks {
    pub(crate) fn update<T>(&self, change: impl FnOnce(&mut Vec<u64>) -> T) -> T {
        let mut tasks = self.tasks.lock().expect("one thread cannot poison a lock");
        let result = change(&mut tasks);
        self.has_any.store(!tasks.is_empty(), Ordering::Relaxed);
        result
    }
}

pub(crate) struct TaskWaker {
    pub(crate) task: u64,
    pub(crate) ready: Ready,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.ready.update(|ready| {
            if !ready.contains(&self.task) {
                ready.push(self.task);
            }
        });
    }
}

/// Runs two futures concurrently in one task, and returns both results.
pub async fn both<A, B>(a: impl Future<Output = A>, b: impl Future<Output = B>) -> (A, B) {
    let (mut a, mut b) = (pin!(a), pin!(b));
    let (mut first, mut second) = (None, None);
    std::future::poll_fn(|cx| {
        if first.is_none()
            && let Poll::Ready(value) = a.as_mut().poll(cx)
        {
            first = Some(value);
        }
        if second.is_none()
            && let Poll::Ready(value) = b.as_mut().poll(cx)
        {
            second = Some(value);
        }
        if first.is_some() && second.is_some() { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    (first.expect("polled to its end"), second.expect("polled to its end"))
}
