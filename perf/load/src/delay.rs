//! Simulates network latency by delaying a connection's traffic by half a round trip in each direction.
//!
//! Any amount of data can be in flight, so this adds latency without limiting bandwidth. It does not model TCP's
//! window growth on a long link.

use std::collections::VecDeque;
use std::time::Duration;

use super::socket::Outgoing;

/// The delayed data of one connection.
#[derive(Debug, Default)]
pub(super) struct Delay {
    one_way_ns: u64,
    /// Outgoing frames, each with the time at which it may be sent.
    leaving: VecDeque<(u64, Outgoing)>,
    /// Received byte counts, each with the time at which those bytes become visible.
    arriving: VecDeque<(u64, usize)>,
    /// Total number of bytes in `arriving`.
    hidden: usize,
}

impl Delay {
    /// Sets the one-way delay for subsequent traffic.
    pub(super) fn set(&mut self, one_way: Duration) {
        self.one_way_ns = one_way.as_nanos() as u64;
    }

    /// Returns whether a delay is configured.
    pub(super) fn is_on(&self) -> bool {
        self.one_way_ns > 0
    }

    /// Queues an outgoing frame.
    pub(super) fn leave(&mut self, now_ns: u64, frame: Outgoing) {
        self.leaving.push_back((now_ns + self.one_way_ns, frame));
    }

    /// Removes and returns the next outgoing frame whose delay has elapsed.
    pub(super) fn left(&mut self, now_ns: u64) -> Option<Outgoing> {
        self.leaving.pop_front_if(|(due_ns, _)| *due_ns <= now_ns).map(|(_, frame)| frame)
    }

    /// Returns whether any outgoing frame is still delayed.
    pub(super) fn is_leaving(&self) -> bool {
        !self.leaving.is_empty()
    }

    /// Records that `bytes` bytes were read from the socket, and hides them until their delay has elapsed.
    pub(super) fn arrive(&mut self, now_ns: u64, bytes: usize) {
        self.arriving.push_back((now_ns + self.one_way_ns, bytes));
        self.hidden += bytes;
    }

    /// Releases the received bytes whose delay has elapsed, and returns whether there were any.
    pub(super) fn arrived(&mut self, now_ns: u64) -> bool {
        let before = self.hidden;
        while let Some((_, bytes)) = self.arriving.pop_front_if(|(due_ns, _)| *due_ns <= now_ns) {
            self.hidden -= bytes;
        }
        self.hidden < before
    }

    /// Returns the number of received bytes that are still delayed.
    pub(super) fn hidden(&self) -> usize {
        self.hidden
    }

    /// When the next delayed frame or bytes are due, or `u64::MAX`. No socket event signals this.
    pub(super) fn next_due_ns(&self) -> u64 {
        let arriving = self.arriving.front().map_or(u64::MAX, |(at, _)| *at);
        arriving.min(self.leaving.front().map_or(u64::MAX, |(at, _)| *at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_frame_is_delayed_independently_by_half_a_round_trip() {
        let mut delay = Delay::default();
        delay.set(Duration::from_nanos(10));
        for at in 0..3 {
            delay.leave(at, Outgoing { head: vec![at as u8], ..Outgoing::default() });
            delay.arrive(at, 100);
        }
        assert!(delay.next_due_ns() == 10 && delay.left(9).is_none() && !delay.arrived(9));
        assert_eq!(delay.hidden(), 300);
        assert!(delay.arrived(11));
        assert_eq!(delay.hidden(), 100);
        let left: Vec<_> = std::iter::from_fn(|| delay.left(12)).map(|frame| frame.head).collect();
        assert_eq!(left, [[0], [1], [2]]);
        assert!(!delay.is_leaving() && delay.arrived(12) && delay.next_due_ns() == u64::MAX);
    }
}
