//! Tasks of one core, and wakes from other threads.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use async_task::{Runnable, Task};

use super::counters::IoCounter;
use super::glommio_bridge;

/// Where other threads leave the tasks of a core that they have woken.
struct Wakes {
    /// `None` once the core has ended.
    tasks: Mutex<Option<Vec<Runnable>>>,
    /// The core will look: who wakes next need not tell it.
    told: AtomicBool,
    event: OwnedFd,
    /// glommio runs the tasks, and must hear of each wake.
    is_borrowed: bool,
}

thread_local! {
    static WAKES: RefCell<Option<Arc<Wakes>>> = const { RefCell::new(None) };
    static READY: RefCell<VecDeque<Runnable>> = const { RefCell::new(VecDeque::new()) };
    /// Who goes on when the ring was looked at.
    static YIELDED: RefCell<Vec<Waker>> = const { RefCell::new(Vec::new()) };
    /// When this turn of the tasks began, and when it ends.
    static THIS_TURN: Cell<Option<(Instant, Instant)>> = const { Cell::new(None) };
    /// Whether somebody has taken a step of long work in it.
    static STEPPED: Cell<bool> = const { Cell::new(false) };
}

impl Wakes {
    fn lock(&self) -> MutexGuard<'_, Option<Vec<Runnable>>> {
        self.tasks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn schedule(self: &Arc<Self>, task: Runnable) {
        let is_here =
            WAKES.try_with(|here| here.borrow().as_ref().is_some_and(|here| Arc::ptr_eq(here, self)));
        if is_here == Ok(true) {
            READY.with_borrow_mut(|ready| ready.push_back(task));
            if self.is_borrowed && !glommio_bridge::is_called() {
                glommio_bridge::call();
            }
            return;
        }
        match &mut *self.lock() {
            Some(tasks) => tasks.push(task),
            // Its thread has ended, and no other may drop what it holds.
            None => return std::mem::forget(task),
        }
        if !self.told.swap(true, Ordering::AcqRel) {
            // It cannot be full: who has told once tells no more before it was read.
            let _ = rustix::io::write(&self.event, &1_u64.to_ne_bytes());
        }
    }
}

/// Begins to take tasks on this thread. Others write to `event` when they have woken one.
pub(super) fn begin(event: OwnedFd, is_borrowed: bool) {
    let wakes =
        Wakes { tasks: Mutex::new(Some(Vec::new())), told: AtomicBool::new(false), event, is_borrowed };
    WAKES.set(Some(Arc::new(wakes)));
}

/// Ends all tasks of this thread that could run; the others go with who would wake them.
pub(super) fn end() {
    let wakes = WAKES.take();
    let woken = wakes.and_then(|wakes| wakes.lock().take());
    let ready = READY.take();
    drop((woken, ready, YIELDED.take()));
}

/// Runs a job beside who calls. Dropping what this gives ends the job; `detach` lets it go on.
///
/// # Panics
/// On a thread that [`crate::runtime`] did not start.
pub fn spawn<T: 'static>(job: impl Future<Output = T> + 'static) -> Task<T> {
    let wakes = WAKES.with_borrow(Clone::clone).expect("only an executor of crate::executor runs tasks");
    let (runnable, task) = async_task::spawn_local(job, move |task| wakes.schedule(task));
    runnable.schedule();
    task
}

/// Runs tasks until none is ready, or the turn is over. Takes and returns the current time to save clock reads.
pub(super) fn run(mut now: Instant, turn: Duration) -> Instant {
    THIS_TURN.set(Some((now, now + turn)));
    STEPPED.set(false);
    while let Some(task) = READY.with_borrow_mut(VecDeque::pop_front) {
        task.run();
        now = Instant::now();
        if turn_is_over(now) {
            break;
        }
    }
    now
}

/// This turn lasts no longer than that.
pub(super) fn cut_turn(turn: Duration) {
    THIS_TURN.set(THIS_TURN.get().map(|(began, ends)| (began, ends.min(began + turn))));
}

/// Whether somebody could go on at once, or as soon as the ring was looked at.
pub(super) fn are_ready() -> bool {
    READY.with_borrow(|ready| !ready.is_empty()) || YIELDED.with_borrow(|yielded| !yielded.is_empty())
}

/// Whether the ring should have its turn.
pub(crate) fn turn_is_over(now: Instant) -> bool {
    THIS_TURN.get().is_none_or(|(_, ends)| now >= ends)
}

/// Whether a step of long work may begin. The first of a turn always may: on a slow machine the turn is over before anybody asks.
pub(crate) fn take_step(now: Instant) -> bool {
    !STEPPED.replace(true) || !turn_is_over(now)
}

/// Waits until the ring was looked at.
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

/// The ring was looked at.
pub(super) fn go_on() {
    let mut yielded = YIELDED.take();
    yielded.drain(..).for_each(Waker::wake);
    // Its memory serves the next.
    YIELDED.set(yielded);
}

/// Where other threads tell this one that they have woken somebody.
pub(super) fn with_wakes<T>(job: impl FnOnce(BorrowedFd<'_>) -> T) -> Option<T> {
    WAKES.with_borrow(|wakes| wakes.as_ref().map(|wakes| job(wakes.event.as_fd())))
}

/// Takes over what other threads have woken.
pub(super) fn take_woken() {
    IoCounter::RemoteWakeups.add(1);
    let woken = WAKES.with_borrow(|wakes| {
        let wakes = wakes.as_ref()?;
        // Who comes later than this tells again.
        wakes.told.store(false, Ordering::Release);
        wakes.lock().as_mut().map(std::mem::take)
    });
    READY.with_borrow_mut(|ready| ready.extend(woken.unwrap_or_default()));
}
