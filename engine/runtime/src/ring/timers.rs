//! Who waits for a time. Nothing is allocated once there is room for as many as wait.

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

/// Times of timers that were given up stay until they are over, or are more than those that are waited for and these.
const GIVEN_UP_MAX: usize = 64;

/// A time, a number that no other timer has, and the place of who waits.
type Entry = Reverse<(Instant, u64, usize)>;

#[derive(Debug, Default)]
pub(super) struct Timers {
    times: RefCell<BinaryHeap<Entry>>,
    waiting: RefCell<Slab<(u64, Waker)>>,
    next: Cell<u64>,
}

impl Timers {
    /// The first time that somebody waits for.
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
                // It may run foreign code, so it is called without a borrow.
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

/// Ends at a time.
#[derive(Debug)]
pub(crate) struct Sleep {
    ring: Rc<Ring>,
    at: Instant,
    number: u64,
    /// Where it waits, once it was polled.
    place: Option<usize>,
}

impl Sleep {
    /// One that ends after `time`.
    pub(crate) fn new(time: Duration) -> Sleep {
        let ring = Ring::here();
        let number = ring.timers.next.replace(ring.timers.next.get() + 1);
        // Further away than anybody waits.
        let at = Instant::now() + time.min(Duration::from_secs(u64::from(u32::MAX)));
        Sleep { ring, at, number, place: None }
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        match self.place {
            // The queue removes a timer when it expires. A connection's watchdog is polled for every message, and
            // therefore need not read the clock.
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
