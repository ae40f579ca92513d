//! One io_uring instance and task scheduler per core, for disk I/O, flushes, sockets and timers.
//!
//! glommio starts and pins the threads. However, waiting on its rings costs many system
//! calls, mostly for going to sleep. The broker's tasks therefore use this scheduler, which runs at the point
//! where glommio would sleep. See `docs/internals/architecture.md`.
//!
//! Without io_uring, the same scheduler runs directly on its thread, with epoll and I/O threads and without glommio.
//!
//! | Module | Purpose |
//! |---|---|
//! | `uring` | submissions and completions |
//! | `worker_cpus` | keeps the kernel's workers on the core's CPUs |
//! | `epoll`, `io_threads` | the same completions without io_uring |
//! | `blocking` | blocking calls on helper threads |
//! | `thread_pool` | the job queue of helper threads |
//! | `file_op` | file operations for both backends |
//! | `ops` | in-flight operations and their buffers |
//! | `readiness` | waits until a socket can be read or written |
//! | `zero_copy` | zero-copy socket sends and their pinned buffers |
//! | `counters` | wake-up and send counters |
//! | `tasks` | tasks and cross-thread wakeups |
//! | `timers` | the timer queue |
//! | `glommio_bridge` | passes control and work between this scheduler and glommio |
//! | `kind` | probes the kernel and selects the backend |
//! | `fallback` | schedules tasks on a core that uses glommio's rings |
//!
//! Invariants:
//! - Only a core's own thread accesses its ring.
//! - An operation's resources live until the kernel completes it, even if the caller has dropped its future.
//! - When a time slice ends, the ring is polled before any more tasks run.

mod blocking;
mod counters;
mod epoll;
mod fallback;
mod file_op;
mod glommio_bridge;
mod io_threads;
mod kind;
mod ops;
mod readiness;
mod tasks;
mod thread_pool;
mod timers;
mod uring;
mod worker_cpus;
mod zero_copy;

use std::cell::{Cell, RefCell, RefMut};
use std::os::fd::{AsFd, OwnedFd, RawFd};
use std::rc::Rc;
use std::time::{Duration, Instant};

pub(crate) use blocking::BlockingCall;
use blocking::BlockingThreads;
pub use counters::IoCounter;
use epoll::Epoll;
pub(crate) use file_op::FileOp;
pub(crate) use glommio_bridge::{host, is_linked, run_on_glommio};
pub use kind::{IoUringUnavailable, RingKind, probe_io_uring};
use ops::Op;
pub(crate) use ops::{InFlightGuard, in_flight};
pub use readiness::Readiness;
use rustix::event::{EventfdFlags, eventfd};
use slab::Slab;
pub use tasks::{spawn, spawn_with};
pub(crate) use tasks::{take_step, turn_is_over, visit};
pub(crate) use timers::Sleep;
use timers::Timers;
pub(crate) use uring::COMPLETIONS_PER_ENTRY;
use uring::{CompletionTarget, RingCompletion, Uring};
pub(crate) use worker_cpus::confine_workers;
pub(crate) use zero_copy::PinnedSends;
pub use zero_copy::{ZeroCopyMode, ZeroCopySender, zero_copy_pinned_bytes};

/// How long tasks run between polls of the ring. It is short because a durable commit needs several polls in
/// sequence: to submit and complete its write, and then its flush.
pub(crate) const TURN: Duration = Duration::from_micros(30);

/// The length of the first time slice after a sleep, unless disk I/O is pending. It is longer than usual, because the
/// event that woke the core passes through several tasks with cold CPU caches, and polling the ring between them
/// would only delay the response.
const FIRST_TURN: Duration = Duration::from_micros(150);

/// While glommio has unfinished jobs for this core, the event loop returns control to glommio at least this often,
/// because glommio can go to sleep while its tasks are runnable.
const GUEST_WAITS_MAX: Duration = Duration::from_millis(2);

/// If a core's last sleep was shorter than this duration, the core busy-polls for this long before it sleeps again,
/// because going to sleep and waking up take about as long. A core that is waiting for the disk never busy-polls.
const NAP: Duration = Duration::from_micros(20);

/// Runs a blocking call on another thread. The call continues if the future is dropped.
pub(crate) fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> BlockingCall<T> {
    Ring::here().blocking.call(work)
}

fn first_turn() -> Duration {
    if in_flight() == 0 { FIRST_TURN } else { TURN }
}

thread_local! {
    static HERE: RefCell<Option<Rc<Ring>>> = const { RefCell::new(None) };
}

/// The source of a core's completions.
#[derive(Debug)]
enum Driver {
    Uring(Box<RefCell<Uring>>),
    Epoll(Box<RefCell<Epoll>>),
    /// There is no driver, because files and sockets call glommio directly.
    Glommio,
}

/// One core's I/O backend, with its in-flight operations and timers.
#[derive(Debug)]
pub(crate) struct Ring {
    driver: Driver,
    ops: RefCell<Slab<Op>>,
    blocking: BlockingThreads,
    pinned: PinnedSends,
    timers: Timers,
    /// A reusable buffer for completions that have not been dispatched yet.
    done: RefCell<Vec<RingCompletion>>,
    /// How long an idle core polls before it sleeps.
    busy_poll: Duration,
    /// The read end of the cross-thread wake-up socket, until the fallback scheduler takes it.
    wakes: RefCell<Option<OwnedFd>>,
}

impl Ring {
    /// Sets up the ring of this thread.
    pub(crate) fn open(
        kind: RingKind,
        entries: u32,
        busy_poll: Duration,
        pinned: PinnedSends,
    ) -> std::io::Result<Rc<Ring>> {
        let (wake_writer, wake_reader) = match kind {
            RingKind::Glommio => fallback::wakes().map(|(writer, reader)| (writer, Some(reader)))?,
            _ => (eventfd(0, EventfdFlags::CLOEXEC)?, None),
        };
        let driver = match kind {
            RingKind::Own => Driver::Uring(Box::new(Uring::open(entries)?.into())),
            RingKind::Plain => Driver::Uring(Box::new(Uring::open_plain(entries)?.into())),
            RingKind::Glommio => Driver::Glommio,
            RingKind::Epoll => Driver::Epoll(Box::new(Epoll::open(wake_writer.as_fd())?.into())),
        };
        let ring = Rc::new(Ring {
            driver,
            ops: RefCell::default(),
            blocking: BlockingThreads::start()?,
            timers: Timers::default(),
            done: RefCell::default(),
            pinned,
            busy_poll,
            wakes: RefCell::new(wake_reader),
        });
        tasks::begin(wake_writer, kind == RingKind::Glommio);
        ring.arm_wakeup_read();
        HERE.set(Some(ring.clone()));
        Ok(ring)
    }

    /// Returns this thread's ring.
    ///
    /// # Panics
    /// On a thread that `runtime` did not start.
    pub(crate) fn here() -> Rc<Ring> {
        Ring::find().expect("only an executor of crate::executor has a ring")
    }

    fn find() -> Option<Rc<Ring>> {
        HERE.with_borrow(Clone::clone)
    }

    /// Registers buffer regions with io_uring, so that the kernel need not look up their pages for each operation.
    /// Returns whether that succeeded.
    pub(crate) fn register(&self, regions: &[libc::iovec]) -> bool {
        self.has_uring() && self.uring().register(regions)
    }

    pub(crate) fn kind(&self) -> RingKind {
        match &self.driver {
            Driver::Uring(uring) if uring.borrow().is_plain => RingKind::Plain,
            Driver::Uring(_) => RingKind::Own,
            Driver::Epoll(_) => RingKind::Epoll,
            Driver::Glommio => RingKind::Glommio,
        }
    }

    fn has_uring(&self) -> bool {
        matches!(self.driver, Driver::Uring(_))
    }

    fn uring(&self) -> RefMut<'_, Uring> {
        let Driver::Uring(uring) = &self.driver else { unreachable!("the core has no io_uring of its own") };
        uring.borrow_mut()
    }

    fn epoll(&self) -> Option<RefMut<'_, Epoll>> {
        let Driver::Epoll(epoll) = &self.driver else { return None };
        Some(epoll.borrow_mut())
    }

    fn arm_wakeup_read(&self) {
        if self.has_uring() {
            tasks::with_wakes(|event| self.uring().arm_wakeup_read(event));
        }
    }

    /// Runs a core without glommio until `main` completes.
    pub(crate) fn block_on<T: 'static>(&self, main: impl Future<Output = T> + 'static) -> T {
        let output = Rc::new(Cell::new(None));
        let task_output = output.clone();
        let task = spawn(async move { task_output.set(Some(main.await)) });
        self.run_until(|| task.is_finished());
        output.take().expect("the main task has completed")
    }

    /// Runs the event loop until glommio has work. `guest` is the descriptor of the io_uring that glommio would sleep
    /// on.
    fn serve(&self, guest: RawFd) {
        self.uring().watch_guest(guest);
        self.run_until(glommio_bridge::is_called);
    }

    /// Runs the event loop until `should_return` returns true. Also returns periodically while glommio has unfinished
    /// jobs for this core.
    fn run_until(&self, should_return: impl Fn() -> bool) {
        let entered = Instant::now();
        let mut now = entered;
        let mut idle_since = entered;
        let mut worked_at = entered;
        let mut nap = Duration::ZERO;
        let mut turn = TURN;
        loop {
            let has_work = tasks::are_ready();
            now = tasks::run(now, std::mem::replace(&mut turn, TURN));
            if has_work {
                worked_at = now;
            }
            let guests_turn = glommio_bridge::is_at_work().then(|| entered + GUEST_WAITS_MAX);
            if should_return() || guests_turn.is_some_and(|at| at <= now) {
                // Submit the queued operations, so that they make progress while glommio runs.
                self.look(None);
                return;
            }
            if tasks::are_ready() {
                idle_since = now;
                now = self.look(None);
            } else if now - worked_at < self.busy_poll {
                now = self.poll_while_idle();
                turn = first_turn();
            } else if now - idle_since < nap {
                now = self.look(None);
            } else {
                let wake = self.timers.next().into_iter().chain(guests_turn).min();
                now = self.look(Some(wake.map_or(Duration::MAX, |at| at.saturating_duration_since(now))));
                nap = if now - idle_since < NAP { NAP } else { Duration::ZERO };
                idle_since = now;
                turn = first_turn();
            }
        }
    }

    fn poll_while_idle(&self) -> Instant {
        let now = self.look(None);
        if in_flight() > 0 && !tasks::are_ready() {
            // Yield the CPU, because the kernel threads that write and flush for this core may need it.
            std::thread::yield_now();
            return Instant::now();
        }
        now
    }

    /// Submits queued operations and wakes the tasks of completed operations and expired timers. If nothing has
    /// completed, waits up to `wait`. Returns the current time.
    fn look(&self, wait: Option<Duration>) -> Instant {
        let wait = wait.filter(|_| tasks::prepare_to_sleep());
        let mut done = self.done.take();
        match self.epoll() {
            Some(mut epoll) => epoll.enter(wait, &mut done),
            None => self.uring().enter(wait, &mut done),
        }

        tasks::poll_woken();
        for completion @ RingCompletion { who, result, .. } in done.drain(..) {
            match who {
                CompletionTarget::Nobody => {}
                CompletionTarget::Guest => glommio_bridge::call(),
                CompletionTarget::Tasks => {
                    tasks::take_woken();
                    self.arm_wakeup_read();
                }
                CompletionTarget::Op(slot) => {
                    ops::complete(&self.ops, slot, result, completion.is_repeating())
                }
                CompletionTarget::Send(slot) => self.pinned.release(slot, result),
            }
        }
        self.done.replace(done);
        let now = Instant::now();
        self.timers.wake(now);
        tasks::go_on();
        now
    }

    /// Drops the core's tasks, and waits up to `patience` for their in-flight operations.
    pub(crate) fn end(self: Rc<Self>, patience: Duration) {
        tasks::end();
        let give_up = Instant::now() + patience;
        // Do not wait on the glommio backend, because glommio manages the buffers of its own operations.
        while self.kind() != RingKind::Glommio && in_flight() > 0 && Instant::now() < give_up {
            self.look(Some(Duration::from_millis(1)));
        }
        while self.blocking.is_busy() && Instant::now() < give_up {
            std::thread::sleep(Duration::from_millis(1));
        }

        // Stop the threads now, because abandoned tasks can keep the ring from being dropped.
        self.blocking.stop();
        if let Some(epoll) = self.epoll() {
            epoll.threads.stop();
        }
        HERE.set(None);
        if in_flight() > 0 {
            // Leak the buffers, because a hung disk may still write into them.
            std::mem::forget(self.ops.take());
        }
    }
}
