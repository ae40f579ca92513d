//! A core's timer queue. It does not allocate once it has grown to the number of active timers.

use std::cell::{Cell, RefCell};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use slab::Slab;

use super::Ring;

/// Cancelled timers stay in the heap until they expire, or until they outnumber the active timers by more than this
/// number.
const GIVEN_UP_MAX: usize = 64;

/// A deadline, a unique timer ID, and the index of the timer's waker in `waiting`.
type Entry = Reverse<(Instant, u64, usize)>;

#[derive(Debug, Default)]
pub(super) struct Timers {
    times: RefCell<BinaryHeap<Entry>>,
    waiting: RefCell<Slab<(u64, Waker)>>,
    next: Cell<u64>,
}

impl Timers {
    /// Returns the earliest deadline of an active timer.
    #[inline]
    pub(super) fn next(&self) -> Option<Instant> {
        let mut times = self.times.borrow_mut();
        while let Some(Reverse((at, number, place))) = times.peek() {
            if self.is_awaited(*number, *place) {
                return Some(*at);
            }
            times.pop();
        }
        None
    }

    fn is_awaited(&self, number: u64, place: usize) -> bool {
        self.waiting.borrow().get(place).is_some_and(|(of, _)| *of == number)
    }

    /// Wakes the tasks whose timers have expired at `now`.
    pub(super) fn wake(&self, now: Instant) {
        while self.next().is_some_and(|at| at <= now) {
            let entry = self.times.borrow_mut().pop();
            if let Some(Reverse((_, number, place))) = entry {
                let waker = self.leave(number, place);
                // A waker can run arbitrary code, so no borrow is held while calling it.
                waker.into_iter().for_each(Waker::wake);
            }
        }
    }

    fn join(&self, at: Instant, number: u64, waker: Waker) -> usize {
        let mut waiting = self.waiting.borrow_mut();
        let place = waiting.insert((number, waker));
        let mut times = self.times.borrow_mut();
        times.push(Reverse((at, number, place)));
        if times.len() > 2 * waiting.len() + GIVEN_UP_MAX {
            times.retain(|Reverse((_, number, place))| {
                waiting.get(*place).is_some_and(|(of, _)| of == number)
            });
        }
        place
    }

    fn leave(&self, number: u64, place: usize) -> Option<Waker> {
        let is_there = self.is_awaited(number, place);
        is_there.then(|| self.waiting.borrow_mut().remove(place).1)
    }
}

/// A future that completes at a deadline.
#[derive(Debug)]
pub(crate) struct Sleep {
    ring: Rc<Ring>,
    at: Instant,
    number: u64,
    /// The timer's index in `Timers::waiting`, set on the first poll.
    place: Option<usize>,
}

impl Sleep {
    /// Creates a timer that expires after `time`.
    pub(crate) fn new(time: Duration) -> Sleep {
        let ring = Ring::here();
        let number = ring.timers.next.replace(ring.timers.next.get() + 1);
        // Cap the duration, so that the addition cannot overflow.
        let at = Instant::now() + time.min(Duration::from_secs(u64::from(u32::MAX)));
        Sleep { ring, at, number, place: None }
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        match self.place {
            // The queue removes a timer when it expires, so a missing entry means that the deadline has passed. This
            // saves reading the clock for a timer that is polled often, such as a connection's watchdog, which is
            // polled for every message.
            Some(place) => match self.ring.timers.waiting.borrow_mut().get_mut(place) {
                Some((number, waker)) if *number == self.number => waker.clone_from(cx.waker()),
                _ => return Poll::Ready(()),
            },
            None if self.at <= Instant::now() => return Poll::Ready(()),
            None => self.place = Some(self.ring.timers.join(self.at, self.number, cx.waker().clone())),
        }
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        if let Some(place) = self.place {
            drop(self.ring.timers.leave(self.number, place));
        }
    }
}
