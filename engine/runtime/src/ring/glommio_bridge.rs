//! Passes control and work between the core's scheduler and glommio.
//!
//! An idle glommio executor sleeps in one place: liburing's `__sys_io_uring_enter2`, waiting on its main ring. The
//! linker's `--wrap` option, set in the `build.rs` of every crate that starts executors, redirects that call to
//! [`__wrap___sys_io_uring_enter2`]. The wrapper runs the core's event loop until glommio's ring has an event or a
//! task needs glommio. Without `--wrap`, the wrapper would never run, so executors refuse to start.
//!
//! While the event loop runs, glommio is suspended in the middle of a call, so the core's tasks may use glommio's
//! rings, timers and tasks only through [`run_on_glommio`]. On a core without its own ring (`fallback`), the wrapper
//! only keeps glommio from sleeping.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::ffi::{c_int, c_uint, c_void};
use std::future::{Future, pending, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Poll, Waker};

use futures_channel::oneshot;

use super::fallback::{self, FallbackScheduler};
use super::ops::InFlightGuard;
use super::{Ring, spawn};

type Job = Pin<Box<dyn Future<Output = ()>>>;

thread_local! {
    /// The waker of glommio's main task, `host`, which spawns this core's tasks.
    static WAKER: RefCell<Option<Waker>> = const { RefCell::new(None) };
    static JOBS: RefCell<Vec<Job>> = const { RefCell::new(Vec::new()) };
    static CALLED: Cell<bool> = const { Cell::new(false) };
    /// The number of unfinished jobs handed to glommio.
    static AT_WORK: Cell<usize> = const { Cell::new(0) };
    /// A panic caught in the event loop, to be resumed in glommio's task.
    static PANIC: Cell<Option<Box<dyn Any + Send>>> = const { Cell::new(None) };
}

/// Requests that glommio gets control after the current time slice. The request stays set until glommio has run its
/// main task (`host`), because glommio can go to sleep while tasks are runnable.
pub(super) fn call() {
    CALLED.set(true);
    WAKER.with_borrow(|waker| waker.as_ref().map(Waker::wake_by_ref));
}

pub(super) fn is_called() -> bool {
    CALLED.get()
}

pub(super) fn is_at_work() -> bool {
    AT_WORK.get() > 0
}

/// Runs a file operation as a glommio task. The operation runs to completion even if the returned future is dropped.
pub(crate) async fn run_on_glommio<T: 'static>(work: impl Future<Output = T> + 'static) -> T {
    let (tell, told) = oneshot::channel();
    let under_way = InFlightGuard::begin();
    start_job(Box::pin(async move {
        let value = work.await;
        drop(under_way);
        AT_WORK.set(AT_WORK.get() - 1);
        // The caller may have dropped its future.
        let _ = tell.send(value);
    }));

    match told.await {
        Ok(value) => value,
        // The executor is being torn down.
        Err(oneshot::Canceled) => pending().await,
    }
}

fn start_job(job: Pin<Box<dyn Future<Output = ()>>>) {
    AT_WORK.set(AT_WORK.get() + 1);
    if Ring::here().has_uring() {
        JOBS.with_borrow_mut(|jobs| jobs.push(job));
        call();
    } else {
        spawn(job).detach();
    }
}

/// The body of glommio's main task. Spawns `main` on this core's scheduler, and returns its result.
pub(crate) async fn host<T: 'static>(main: impl Future<Output = T> + 'static) -> T {
    let value = Rc::new(Cell::new(None));
    let ended = value.clone();
    spawn(async move {
        ended.set(Some(main.await));
        call();
    })
    .detach();
    let ring = Ring::here();
    let mut turns = ring.wakes.take().map(FallbackScheduler::new);
    poll_fn(|cx| {
        WAKER.set(Some(cx.waker().clone()));
        if let Some(turns) = &mut turns {
            // Suppress wake-ups of this glommio task during the time slice. Otherwise glommio would poll the task
            // again without first polling glommio's own rings.
            CALLED.set(true);
            turns.take(&ring, cx);
        }
        CALLED.set(false);
        if let Some(panic) = PANIC.take() {
            resume_unwind(panic);
        }
        for job in JOBS.take() {
            glommio::spawn_local(job).detach();
        }
        value.take().map_or(Poll::Pending, Poll::Ready)
    })
    .await
}

/// Returns whether the binary was linked with the `--wrap` option that the event loop needs.
pub(crate) fn is_linked() -> bool {
    unsafe extern "C" {
        fn __sys_io_uring_enter2(
            ring: c_int,
            submit: c_uint,
            wait_for: c_uint,
            flags: c_uint,
            argument: *mut c_void,
            bytes: c_int,
        ) -> c_int;
    }
    __sys_io_uring_enter2 as *const () == __wrap___sys_io_uring_enter2 as *const ()
}

/// Wraps the `io_uring_enter` system call, and runs this thread's event loop where glommio would sleep. As liburing
/// expects, returns the number of submitted operations, or -1 with `errno` set.
///
/// # Safety
/// The arguments must be valid for the system call.
#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap___sys_io_uring_enter2(
    ring: c_int,
    submit: c_uint,
    wait_for: c_uint,
    flags: c_uint,
    argument: *mut c_void,
    bytes: c_int,
) -> c_int {
    let stays_awake = |core: &Rc<Ring>| core.has_uring() || is_called() || fallback::has_work(core);
    let core = if wait_for > 0 { Ring::find().filter(stays_awake) } else { None };
    if let (Some(core), 0) = (&core, submit) {
        let serve = || if core.has_uring() { core.serve(ring) } else { call() };
        // A panic must not unwind through C code.
        if let Err(panic) = catch_unwind(AssertUnwindSafe(serve)) {
            PANIC.set(Some(panic));
            call();
        }
        // On `EINTR`, glommio checks for work as it would after a signal.
        // SAFETY: `__errno_location` returns a valid pointer to this thread's `errno`.
        unsafe { *libc::__errno_location() = libc::EINTR };
        return -1;
    }
    // Submit without waiting. glommio then calls again with nothing to submit, and that call runs the event loop.
    let wait_for = if core.is_some() { 0 } else { wait_for };
    // SAFETY: the caller guarantees that the arguments are valid for this system call.
    let result = unsafe {
        libc::syscall(
            libc::SYS_io_uring_enter,
            ring,
            submit,
            wait_for,
            flags,
            argument,
            bytes as libc::size_t,
        )
    };
    c_int::try_from(result).unwrap_or(-1)
}

/// Keeps the wrapper in the binary, because the compiler cannot see that liburing calls it.
#[used]
static CALLED_BY_LIBURING: unsafe extern "C" fn(c_int, c_uint, c_uint, c_uint, *mut c_void, c_int) -> c_int =
    __wrap___sys_io_uring_enter2;
