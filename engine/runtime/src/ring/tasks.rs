//! A core's task queue, and wake-ups from other threads.

use std::cell::{Cell, RefCell};
use std::future::{Future, poll_fn};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use async_task::{Runnable, Task};
use base::io::{Priority, RunQueue};

use super::counters::IoCounter;
use super::glommio_bridge;

/// The queue of this core's tasks that other threads have woken.
///
/// A waker sets `has_tasks` and then reads `is_polling`. Before it sleeps, the core clears `is_polling` and then reads
/// `has_tasks`. These accesses are sequentially consistent, so the waker signals or the core sees the task.
struct Wakes {
    /// `None` once the core has shut down.
    tasks: Mutex<Option<Vec<(Priority, Runnable)>>>,
    /// Lets the core check `tasks` without the lock.
    has_tasks: AtomicBool,
    /// Set while the core checks `has_tasks` between time slices, and therefore needs no signal.
    is_polling: AtomicBool,
    /// Set while a wake-up signal is pending, so that further wakers need not signal the core again.
    told: AtomicBool,
    event: OwnedFd,
    /// Whether the tasks run inside glommio (the fallback scheduler). If so, glommio must be notified of every
    /// wake-up.
    is_borrowed: bool,
}

thread_local! {
    static WAKES: RefCell<Option<Arc<Wakes>>> = const { RefCell::new(None) };
    static READY: RefCell<RunQueue<Runnable>> = const { RefCell::new(RunQueue::new()) };
    /// Tasks that yielded until the next poll of the ring.
    static YIELDED: RefCell<Vec<Waker>> = const { RefCell::new(Vec::new()) };
    /// The start and end of the current time slice.
    static THIS_TURN: Cell<Option<(Instant, Instant)>> = const { Cell::new(None) };
    /// Whether a long-running job, such as a large read, has already run one of its steps in this time slice.
    static STEPPED: Cell<bool> = const { Cell::new(false) };
}

impl Wakes {
    fn lock(&self) -> MutexGuard<'_, Option<Vec<(Priority, Runnable)>>> {
        self.tasks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn schedule(self: &Arc<Self>, priority: Priority, task: Runnable) {
        let is_here =
            WAKES.try_with(|here| here.borrow().as_ref().is_some_and(|here| Arc::ptr_eq(here, self)));
        if is_here == Ok(true) {
            READY.with_borrow_mut(|ready| ready.push(priority, task));
            if self.is_borrowed && !glommio_bridge::is_called() {
                glommio_bridge::call();
            }
            return;
        }
        match &mut *self.lock() {
            Some(tasks) => tasks.push((priority, task)),
            // The task's thread has exited, and no other thread may drop its `!Send` state, so leak it.
            None => return std::mem::forget(task),
        }

        self.has_tasks.store(true, Ordering::SeqCst);
        if !self.is_polling.load(Ordering::SeqCst) && !self.told.swap(true, Ordering::SeqCst) {
            // The write cannot block, because there is at most one signal until the core has read it.
            let _ = rustix::io::write(&self.event, &1_u64.to_ne_bytes());
        }
    }

    /// Moves the woken tasks to the run queue. Only the core's own thread may call this.
    fn collect(&self) {
        if !self.has_tasks.load(Ordering::SeqCst) {
            return;
        }

        self.has_tasks.store(false, Ordering::SeqCst);
        if let Some(tasks) = &mut *self.lock() {
            READY.with_borrow_mut(|ready| {
                tasks.drain(..).for_each(|(priority, task)| ready.push(priority, task))
            });
        }
    }
}

/// Initializes task scheduling on this thread. Other threads write to `event` to end its sleep.
pub(super) fn begin(event: OwnedFd, is_borrowed: bool) {
    let wakes = Wakes {
        tasks: Mutex::new(Some(Vec::new())),
        has_tasks: AtomicBool::new(false),
        is_polling: AtomicBool::new(false),
        told: AtomicBool::new(false),
        event,
        is_borrowed,
    };
    WAKES.set(Some(Arc::new(wakes)));
}

/// Drops all runnable tasks of this thread. Waiting tasks are dropped together with their wakers.
pub(super) fn end() {
    let wakes = WAKES.take();
    let woken = wakes.and_then(|wakes| wakes.lock().take());
    let ready = READY.take();
    drop((woken, ready, YIELDED.take()));
}

/// Spawns a task on this core. Dropping the returned handle cancels the task, and `detach` lets it keep running.
///
/// # Panics
/// On a thread that [`crate::executor`] did not start.
pub fn spawn<T: 'static>(job: impl Future<Output = T> + 'static) -> Task<T> {
    spawn_with(Priority::Normal, job)
}

/// Like [`spawn`], with a priority.
///
/// # Panics
/// On a thread that [`crate::executor`] did not start.
pub fn spawn_with<T: 'static>(priority: Priority, job: impl Future<Output = T> + 'static) -> Task<T> {
    let wakes = WAKES.with_borrow(Clone::clone).expect("only an executor of crate::executor runs tasks");
    let (runnable, task) = async_task::spawn_local(job, move |task| wakes.schedule(priority, task));
    runnable.schedule();
    task
}

/// Runs tasks until none is ready or the time slice `turn` is over. Takes and returns the current time to save clock
/// reads.
pub(super) fn run(mut now: Instant, turn: Duration) -> Instant {
    THIS_TURN.set(Some((now, now + turn)));
    STEPPED.set(false);

    while let Some((priority, task)) = READY.with_borrow_mut(RunQueue::pop) {
        task.run();
        let began = std::mem::replace(&mut now, Instant::now());
        READY.with_borrow_mut(|ready| ready.charge(priority, now - began));

        // Every slice runs at least one other task, so that a long control job does not stop the core.
        if turn_is_over(now) && priority != Priority::Control {
            break;
        }
    }
    now
}

/// Shortens the current time slice to at most `turn`.
pub(super) fn cut_turn(turn: Duration) {
    THIS_TURN.set(THIS_TURN.get().map(|(began, ends)| (began, ends.min(began + turn))));
}

/// Returns whether a task is runnable now, or will be after the next poll of the ring.
#[inline]
pub(super) fn are_ready() -> bool {
    READY.with_borrow(|ready| !ready.is_empty()) || YIELDED.with_borrow(|yielded| !yielded.is_empty())
}

/// Returns whether the time slice is over, so that the ring should be polled.
pub(crate) fn turn_is_over(now: Instant) -> bool {
    THIS_TURN.get().is_none_or(|(_, ends)| now >= ends)
}

/// Returns whether a long job may run a step now. The first step in a time slice is always allowed, because on a slow
/// machine the slice may be over before any job gets here.
pub(crate) fn take_step(now: Instant) -> bool {
    !STEPPED.replace(true) || !turn_is_over(now)
}

/// Yields until the ring has been polled.
pub(crate) async fn visit() {
    let mut waited = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut waited, true) {
            return Poll::Ready(());
        }
        YIELDED.with_borrow_mut(|yielded| yielded.push(cx.waker().clone()));
        Poll::Pending
    })
    .await;
}

/// Wakes the tasks that yielded. Call this after polling the ring.
pub(super) fn go_on() {
    let mut yielded = YIELDED.take();
    yielded.drain(..).for_each(Waker::wake);
    // Keep the allocation for reuse.
    YIELDED.set(yielded);
}

/// Calls `job` with the descriptor that other threads use to wake this core.
pub(super) fn with_wakes<T>(job: impl FnOnce(BorrowedFd<'_>) -> T) -> Option<T> {
    WAKES.with_borrow(|wakes| wakes.as_ref().map(|wakes| job(wakes.event.as_fd())))
}

/// Moves the tasks woken by other threads to the run queue. Those threads send no signal from now on, so the core must
/// call [`prepare_to_sleep`] before it sleeps.
pub(super) fn poll_woken() {
    WAKES.with_borrow(|wakes| {
        let Some(wakes) = wakes else { return };
        if !wakes.is_polling.load(Ordering::Relaxed) {
            wakes.is_polling.store(true, Ordering::SeqCst);
        }
        wakes.collect();
    });
}

/// Makes other threads signal their wake-ups again. Returns false if a task is ready, so that the core must not sleep.
pub(super) fn prepare_to_sleep() -> bool {
    WAKES.with_borrow(|wakes| {
        let Some(wakes) = wakes else { return true };
        wakes.is_polling.store(false, Ordering::SeqCst);
        wakes.collect();
        !are_ready()
    })
}

/// Handles a wake-up signal by moving the woken tasks to the run queue.
pub(super) fn take_woken() {
    IoCounter::RemoteWakeups.add(1);
    WAKES.with_borrow(|wakes| {
        let Some(wakes) = wakes else { return };
        // Clear the flag first, so that a later waker can signal the core again.
        wakes.told.store(false, Ordering::SeqCst);
        wakes.collect();
    });
}

#[cfg(test)]
mod tests {
    use futures_channel::oneshot;
    use rustix::event::{EventfdFlags, eventfd};

    use super::*;

    /// Wakes a new task from another thread, and returns whether that thread signalled the core.
    fn wake_remotely() -> bool {
        let (sender, receiver) = oneshot::channel::<()>();
        spawn(receiver).detach();
        run_all();

        std::thread::spawn(move || drop(sender)).join().unwrap();
        with_wakes(|event| rustix::io::read(event, &mut [0_u8; 8][..]).is_ok()).unwrap()
    }

    fn run_all() {
        run(Instant::now(), Duration::from_secs(1_000));
    }

    #[test]
    fn only_a_sleeping_core_is_signalled_and_no_wakeup_is_lost() {
        begin(eventfd(0, EventfdFlags::NONBLOCK).unwrap(), false);

        poll_woken();
        assert!(!wake_remotely());
        poll_woken();
        assert!(are_ready());

        assert!(!wake_remotely());
        assert!(!prepare_to_sleep(), "a task was woken without a signal");

        for _ in 0..2 {
            run_all();
            assert!(prepare_to_sleep());
            assert!(wake_remotely());
            take_woken();
            assert!(are_ready());
        }
        end();
    }
}
