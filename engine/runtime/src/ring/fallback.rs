//! A core without a ring of its own: one task of glommio's gives the core's tasks their turns, and they wait on glommio's rings.
//!
//! glommio can go to sleep with a task that could run, and only something from outside would end that. So it has this one task
//! alone, and where it would sleep (`guest`) it is not let while the core [has work](has_work).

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

/// Tasks run for so long before the rings are looked at. A look at glommio's takes several calls of the kernel: with the turn of a
/// ring of our own, a saturated core had about a tenth less throughput.
const TURN: Duration = Duration::from_micros(200);

/// How far ahead the timer lies that stands for "when the rings were looked at". A task that wakes itself runs again before that.
const NEXT_LOOK: Duration = Duration::from_micros(1);

/// Whether a task could run, now or as soon as it is told that its time has come.
pub(super) fn has_work(ring: &Ring) -> bool {
    tasks::are_ready() || ring.timers.next().is_some_and(|at| at <= Instant::now())
}

/// The turns of a core's tasks.
pub(super) struct FallbackScheduler {
    timer: Timer,
    /// The time of the core that it is set for.
    set_for: Option<Instant>,
    _hears: async_task::Task<()>,
}

impl FallbackScheduler {
    /// Other threads write to the other end of `wakes` when they have woken a task.
    pub(super) fn new(wakes: OwnedFd) -> FallbackScheduler {
        // SAFETY: a connected socket, whose ownership moves here.
        let mut wakes = unsafe { UnixStream::from_raw_fd(wakes.into_raw_fd()) };
        let hears = tasks::spawn(async move {
            while let Ok(1..) = poll_fn(|cx| Pin::new(&mut wakes).poll_read(cx, &mut [0; 64])).await {
                tasks::take_woken();
            }
        });
        FallbackScheduler { timer: Timer::new(NEXT_LOOK), set_for: None, _hears: hears }
    }

    /// One turn. glommio calls again when a task was woken, or the core's next time has come.
    pub(super) fn take(&mut self, ring: &Ring, cx: &mut Context<'_>) {
        let now = Instant::now();
        ring.timers.wake(now);
        tasks::go_on();
        let now = tasks::run(now, TURN);
        let next = if tasks::are_ready() { Some(now + NEXT_LOOK) } else { ring.timers.next() };
        if let Some(at) = next.filter(|_| next != self.set_for) {
            self.timer.reset(at.saturating_duration_since(now));
            // One that is over already wakes nobody: then the core has work.
            let _ = Pin::new(&mut self.timer).poll(cx);
        }
        self.set_for = next;
    }
}

/// Both ends of what other threads wake such a core by: glommio waits for no descriptor but a socket.
pub(super) fn wakes() -> io::Result<(OwnedFd, OwnedFd)> {
    let (told, heard) = std::os::unix::net::UnixStream::pair()?;
    Ok((told.into(), heard.into()))
}
