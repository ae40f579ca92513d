//! Scheduling for a core without its own io_uring. A single glommio task runs the core's tasks, and their I/O uses
//! glommio's rings.
//!
//! glommio can go to sleep while a task is runnable, and then only an external event would wake it. glommio is
//! therefore given just this one task, and `glommio_bridge` keeps glommio from sleeping while the core [has
//! work](has_work).

use std::future::{Future, poll_fn};
use std::io;
use std::os::fd::{FromRawFd, IntoRawFd, OwnedFd};
use std::pin::Pin;
use std::task::Context;
use std::time::{Duration, Instant};

use futures_io::AsyncRead;
use glommio::net::UnixStream;
use glommio::timer::Timer;

use super::{Ring, tasks};

/// How long tasks run between polls of glommio's rings. It is longer than the time slice on Ringlog's own ring,
/// because each poll takes several system calls. With that shorter slice, a saturated core lost about a tenth of its
/// throughput.
const TURN: Duration = Duration::from_micros(200);

/// The delay of the timer that resumes the scheduler after glommio has polled its rings. A timer is needed because a
/// task that simply woke itself would run again before that poll.
const NEXT_LOOK: Duration = Duration::from_micros(1);

/// Returns whether a task is runnable or a timer has expired.
pub(super) fn has_work(ring: &Ring) -> bool {
    tasks::are_ready() || ring.timers.next().is_some_and(|at| at <= Instant::now())
}

/// Runs a core's tasks in time slices, from inside a glommio task.
pub(super) struct FallbackScheduler {
    timer: Timer,
    /// The deadline that `timer` is set to.
    set_for: Option<Instant>,
    _hears: async_task::Task<()>,
}

impl FallbackScheduler {
    /// Creates the scheduler. `wakes` is one end of a socket pair, and other threads write to the other end after
    /// waking a task.
    pub(super) fn new(wakes: OwnedFd) -> FallbackScheduler {
        // SAFETY: the descriptor is a connected socket, and its ownership moves into the stream.
        let mut wakes = unsafe { UnixStream::from_raw_fd(wakes.into_raw_fd()) };
        let hears = tasks::spawn(async move {
            while let Ok(1..) = poll_fn(|cx| Pin::new(&mut wakes).poll_read(cx, &mut [0; 64])).await {
                tasks::take_woken();
            }
        });
        FallbackScheduler { timer: Timer::new(NEXT_LOOK), set_for: None, _hears: hears }
    }

    /// Runs one time slice. glommio calls this again when a task is woken or the core's next timer expires.
    pub(super) fn take(&mut self, ring: &Ring, cx: &mut Context<'_>) {
        let now = Instant::now();
        ring.timers.wake(now);
        tasks::poll_woken();
        tasks::go_on();
        let now = tasks::run(now, TURN);

        let may_sleep = !tasks::are_ready() && tasks::prepare_to_sleep();
        let next = if may_sleep { ring.timers.next() } else { Some(now + NEXT_LOOK) };
        if let Some(at) = next.filter(|_| next != self.set_for) {
            self.timer.reset(at.saturating_duration_since(now));
            // The result can be ignored. A timer that has already expired wakes no task, but `has_work` then keeps
            // glommio from sleeping.
            let _ = Pin::new(&mut self.timer).poll(cx);
        }
        self.set_for = next;
    }
}

/// Creates the socket pair through which other threads wake the core. glommio can wait only on sockets, so an eventfd
/// does not work.
pub(super) fn wakes() -> io::Result<(OwnedFd, OwnedFd)> {
    let (told, heard) = std::os::unix::net::UnixStream::pair()?;
    Ok((told.into(), heard.into()))
}
