//! glommio: when it has its turn, and what it does for a core.
//!
//! It sleeps in one place: with nothing to do it waits for its main ring, by a call of its liburing that the linker puts ours in
//! place of (`--wrap`, `build.rs` of whoever starts executors). There the core runs, until that ring has something or somebody
//! calls for glommio. Its rings, timers and tasks are in its hands meanwhile: a task of the core uses none of them but by
//! [`unattended`]. A core without a ring of its own only keeps it from sleeping there (`borrowed`).
//!
//! | called by liburing | without `--wrap` | with it |
//! |---|---|---|
//! | `__sys_io_uring_enter2` | its own: nothing here ever runs, so no executor starts | [`__wrap___sys_io_uring_enter2`] |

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
    /// Wakes the one task that glommio has of ours.
    static WAKER: RefCell<Option<Waker>> = const { RefCell::new(None) };
    static JOBS: RefCell<Vec<Job>> = const { RefCell::new(Vec::new()) };
    static CALLED: Cell<bool> = const { Cell::new(false) };
    /// Jobs that glommio has and has not ended.
    static AT_WORK: Cell<usize> = const { Cell::new(0) };
    /// What ended the core before its time.
    static PANIC: Cell<Option<Box<dyn Any + Send>>> = const { Cell::new(None) };
}

/// glommio has its turn as soon as the tasks that run now are through, and until our task there has run: it can go to sleep
/// with tasks that could run.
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

/// Does what blocks in the kernel on a thread of glommio's.
pub(super) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    unattended(async move { glommio::executor().spawn_blocking(work).await }).await
}

/// Has glommio do something with files. Given up, it goes on to its end.
pub(crate) async fn unattended<T: 'static>(work: impl Future<Output = T> + 'static) -> T {
    let (tell, told) = oneshot::channel();
    let under_way = InFlightGuard::begin();
    let job = async move {
        let value = work.await;
        drop(under_way);
        AT_WORK.set(AT_WORK.get() - 1);
        // Whoever asked may have given up.
        let _ = tell.send(value);
    };
    AT_WORK.set(AT_WORK.get() + 1);
    if Ring::here().has_uring() {
        JOBS.with_borrow_mut(|jobs| jobs.push(Box::pin(job)));
        call();
    } else {
        spawn(job).detach();
    }
    match told.await {
        Ok(value) => value,
        // The executor is being torn down.
        Err(oneshot::Canceled) => pending().await,
    }
}

/// Runs `main` as a task of this thread's ring: what glommio's own main task does.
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
            // Who is woken meanwhile does not call: glommio would come again without a look at its rings.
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

/// Whether this program was linked so that a core can run.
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

/// The call, as liburing expects it: how many operations were taken, or -1 and `errno`. Where glommio would sleep, the core of
/// this thread runs.
///
/// # Safety
/// As of the system call.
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
        // Nothing unwinds through C.
        if let Err(panic) = catch_unwind(AssertUnwindSafe(serve)) {
            PANIC.set(Some(panic));
            call();
        }
        // It looks what there is, as after any signal.
        // SAFETY: the address is this thread's own.
        unsafe { *libc::__errno_location() = libc::EINTR };
        return -1;
    }
    // With something to submit it calls once more, and then the core runs.
    let wait_for = if core.is_some() { 0 } else { wait_for };
    // SAFETY: the caller's promise.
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

/// Only liburing calls it, which the compiler does not see.
#[used]
static CALLED_BY_LIBURING: unsafe extern "C" fn(c_int, c_uint, c_uint, c_uint, *mut c_void, c_int) -> c_int =
    __wrap___sys_io_uring_enter2;
