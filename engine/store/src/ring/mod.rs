//! One io_uring instance and task scheduler per core, for disk I/O, flushes, sockets and timers.
//!
//! glommio starts and pins the threads and runs blocking calls. However, waiting on its rings costs many system
//! calls, mostly for going to sleep. The broker's tasks therefore use this scheduler, which runs at the point
//! where glommio would sleep. See `docs/internals/architecture.md`.
//!
//! | Module | Purpose |
//! |---|---|
//! | `uring` | submissions and completions |
//! | `ops` | in-flight operations and their buffers |
//! | `zero_copy` | zero-copy socket sends and their pinned buffers |
//! | `counters` | wake-up and send counters |
//! | `tasks` | tasks and cross-thread wakeups |
//! | `timers` | the timer queue |
//! | `glommio_bridge` | passes control and work between this scheduler and glommio |
//! | `kind` | selects the kind of ring; old kernels use glommio's |
//! | `fallback` | schedules tasks on a core that uses glommio's rings |
//!
//! Invariants:
//! - Only a core's own thread accesses its ring.
//! - An operation's resources live until the kernel completes it, even if the caller has dropped its future.
//! - When a time slice ends, the ring is polled before any more tasks run.

mod counters;
mod fallback;
mod glommio_bridge;
mod kind;
mod ops;
mod tasks;
mod timers;
mod uring;
mod zero_copy;

use std::cell::{RefCell, RefMut};
use std::os::fd::{OwnedFd, RawFd};
use std::rc::Rc;
use std::time::{Duration, Instant};

use rustix::event::{EventfdFlags, eventfd};
use slab::Slab;

pub use counters::IoCounter;
pub(crate) use glommio_bridge::{blocking, host, is_linked, unattended};
pub use kind::RingKind;
pub use ops::Readiness;
pub(crate) use ops::{InFlightGuard, in_flight};
pub use tasks::spawn;
pub(crate) use tasks::{take_step, turn_is_over, visit};
pub(crate) use timers::Sleep;
pub(crate) use zero_copy::PinnedSends;
pub use zero_copy::{ZeroCopyMode, ZeroCopySender, zero_copy_pinned_bytes};

use ops::Op;
use timers::Timers;
use uring::{CompletionTarget, RingCompletion, Uring};

/// How long tasks run between polls of the ring. It is short because a durable commit needs several polls in
/// sequence: to submit and complete its write, and then its flush.
pub(crate) const TURN: Duration = Duration::from_micros(30);

/// The first time slice after a sleep, unless disk I/O is pending. The event that woke the core passes through
/// several tasks with cold CPU caches, and a poll between them would only delay the response.
const FIRST_TURN: Duration = Duration::from_micros(150);

/// While glommio has work for this core, it gets control at least this often, because it can sleep with runnable tasks.
const GUEST_WAITS_MAX: Duration = Duration::from_millis(2);

/// A core whose last sleep was shorter than this polls for this long before sleeping again, because sleeping and
/// waking cost as much. A core that is waiting for the disk never spins.
const NAP: Duration = Duration::from_micros(20);

fn first_turn() -> Duration {
    if in_flight() == 0 { FIRST_TURN } else { TURN }
}

thread_local! {
    static HERE: RefCell<Option<Rc<Ring>>> = const { RefCell::new(None) };
}

/// The ring of one core, with its tasks and timers.
#[derive(Debug)]
pub(crate) struct Ring {
    /// `None` where the core has glommio's.
    uring: Option<RefCell<Uring>>,
    ops: RefCell<Slab<Op>>,
    pinned: PinnedSends,
    timers: Timers,
    /// What the kernel has done, on its way to who waits for it.
    done: RefCell<Vec<RingCompletion>>,
    /// How long an idle core polls before it sleeps.
    busy_poll: Duration,
    /// Where glommio is to hear of wakes from other threads, until it does.
    wakes: RefCell<Option<OwnedFd>>,
}

impl Ring {
    /// Sets up the ring of this thread.
    pub(crate) fn open(
        kind: RingKind,
        busy_poll: Duration,
        pinned: PinnedSends,
    ) -> std::io::Result<Rc<Ring>> {
        let uring = match kind {
            RingKind::Own => Some(Uring::open()?),
            RingKind::Plain => Some(Uring::open_plain()?),
            RingKind::Glommio => None,
        };
        let (told, heard) = match uring {
            Some(_) => (eventfd(0, EventfdFlags::CLOEXEC)?, None),
            None => fallback::wakes().map(|(told, heard)| (told, Some(heard)))?,
        };
        let ring = Rc::new(Ring {
            uring: uring.map(RefCell::new),
            ops: RefCell::default(),
            timers: Timers::default(),
            done: RefCell::default(),
            pinned,
            busy_poll,
            wakes: RefCell::new(heard),
        });
        tasks::begin(told, ring.uring.is_none());
        if ring.uring.is_some() {
            ring.hear_wakes();
        }
        HERE.set(Some(ring.clone()));
        Ok(ring)
    }

    /// The ring of this thread.
    ///
    /// # Panics
    /// On a thread that `runtime` did not start.
    pub(crate) fn here() -> Rc<Ring> {
        Ring::find().expect("only an executor of store::runtime has a ring")
    }

    fn find() -> Option<Rc<Ring>> {
        HERE.with_borrow(Clone::clone)
    }

    /// Lets the kernel use this region for transfers without looking its pages up each time.
    pub(crate) fn register(&self, regions: &[libc::iovec]) -> bool {
        self.uring().register(regions)
    }

    pub(crate) fn kind(&self) -> RingKind {
        match &self.uring {
            None => RingKind::Glommio,
            Some(uring) if uring.borrow().is_plain => RingKind::Plain,
            Some(_) => RingKind::Own,
        }
    }

    /// The kernel's ring. Files and sockets of a core that has glommio's never ask for it.
    fn uring(&self) -> RefMut<'_, Uring> {
        self.uring.as_ref().expect("a core with a ring of its own").borrow_mut()
    }

    fn hear_wakes(&self) {
        tasks::with_wakes(|event| self.uring().hear_wakes(event));
    }

    /// Runs the core until glommio has something to do. `guest` is the ring that glommio would sleep on.
    fn serve(&self, guest: RawFd) {
        self.uring().watch_guest(guest);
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
            if glommio_bridge::is_called() || guests_turn.is_some_and(|at| at <= now) {
                // What the tasks have asked for is on its way meanwhile.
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
            // The kernel threads that write and flush for this core may need its CPU.
            std::thread::yield_now();
            return Instant::now();
        }
        now
    }

    /// Submits queued operations and wakes the tasks of completed operations and expired timers. If nothing has
    /// completed, waits up to `wait`. Returns the current time.
    fn look(&self, wait: Option<Duration>) -> Instant {
        let mut done = self.done.take();
        self.uring().enter(wait, &mut done);
        for RingCompletion { who, result, .. } in done.drain(..) {
            match who {
                CompletionTarget::Nobody => {}
                CompletionTarget::Guest => glommio_bridge::call(),
                CompletionTarget::Tasks => {
                    tasks::take_woken();
                    self.hear_wakes();
                }
                CompletionTarget::Op(slot) => ops::complete(&self.ops, slot, result),
                CompletionTarget::Send(slot) => self.pinned.release(slot, result),
            }
        }
        self.done.replace(done);
        let now = Instant::now();
        self.timers.wake(now);
        tasks::go_on();
        now
    }

    /// Ends the core's tasks, and waits for what the kernel still does for them, for so long at most.
    pub(crate) fn end(self: Rc<Self>, patience: Duration) {
        tasks::end();
        let give_up = Instant::now() + patience;
        // glommio keeps what its own transfers use.
        while self.uring.is_some() && in_flight() > 0 && Instant::now() < give_up {
            self.look(Some(Duration::from_millis(1)));
        }
        HERE.set(None);
        if in_flight() > 0 {
            // A disk that hangs may still write into what they hold.
            std::mem::forget(self.ops.take());
        }
    }
}
