//! A longer way to the broker: what a connection sends and receives arrives half a round trip later.
//!
//! Bytes are taken from the kernel as they come and wait here, so the way is long, not narrow: any number of them are
//! under way at a time. It is no model of TCP over such a distance, whose windows would grow first.

use std::collections::VecDeque;
use std::time::Duration;

use super::socket::Outgoing;

/// What is under way on one connection.
#[derive(Debug, Default)]
pub(super) struct Delay {
    one_way_ns: u64,
    /// Frames on their way out, and when each is there.
    leaving: VecDeque<(u64, Outgoing)>,
    /// Received bytes, and when they are here.
    arriving: VecDeque<(u64, usize)>,
    /// All of these, bytes.
    hidden: usize,
}

impl Delay {
    /// What leaves or arrives from now on takes so long.
    pub(super) fn set(&mut self, one_way: Duration) {
        self.one_way_ns = one_way.as_nanos() as u64;
    }

    /// Whether there is any.
    pub(super) fn is_on(&self) -> bool {
        self.one_way_ns > 0
    }

    /// A frame leaves.
    pub(super) fn leave(&mut self, now_ns: u64, frame: Outgoing) {
        self.leaving.push_back((now_ns + self.one_way_ns, frame));
    }

    /// The next frame that is there.
    pub(super) fn left(&mut self, now_ns: u64) -> Option<Outgoing> {
        self.leaving.pop_front_if(|(due_ns, _)| *due_ns <= now_ns).map(|(_, frame)| frame)
    }

    /// Whether a frame is on its way out.
    pub(super) fn is_leaving(&self) -> bool {
        !self.leaving.is_empty()
    }

    /// Bytes came from the kernel.
    pub(super) fn arrive(&mut self, now_ns: u64, bytes: usize) {
        self.arriving.push_back((now_ns + self.one_way_ns, bytes));
        self.hidden += bytes;
    }

    /// Lets go of bytes that are here by now; whether there are any.
    pub(super) fn arrived(&mut self, now_ns: u64) -> bool {
        let before = self.hidden;
        while let Some((_, bytes)) = self.arriving.pop_front_if(|(due_ns, _)| *due_ns <= now_ns) {
            self.hidden -= bytes;
        }
        self.hidden < before
    }

    /// Received bytes that are not here yet.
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
    fn everything_takes_half_a_round_trip_and_nothing_waits_for_another() {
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
