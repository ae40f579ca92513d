//! How many messages wait and are under way on one connection: bounded at both ends, by what the one that is dialled says.
//!
//! A message travels in parts, so that a large one needs no window of its size and silence is noticed while it is under way.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use super::Malformed;
use super::frame::Place;
use super::message::Message;
use crate::base::Instant;
use crate::metadata::SNAPSHOT_BYTES_MAX;

/// What the other side may send ahead of its acknowledgement, and what waits here to be sent, at most each: bytes. A larger
/// message goes when nothing else waits.
pub const WINDOW_BYTES: usize = 4 * 1024 * 1024;

/// No message is larger, in bytes: what a voter of the metadata quorum needs to send another one all of the metadata.
pub const MESSAGE_BYTES_MAX: usize = SNAPSHOT_BYTES_MAX + 1024 * 1024;

/// No part of one is larger, in bytes. Nothing is heard of a connection while one is under way: a second, at 2 Mbit/s.
pub const PART_BYTES_MAX: usize = 256 * 1024;

/// Messages that wait here to be sent, and parts under way, at most, however small.
const COUNT_MAX: usize = 4096;

/// What was taken is acknowledged once it fills one of so many shares of the window, in bytes or in parts …
const ACKNOWLEDGED_SHARE: usize = 16;

/// … or if nothing was for so long: a sender that always has parts does not probe, and takes silence for the end.
const ACKNOWLEDGED_EVERY: Duration = Duration::from_millis(100);

/// Why a message was not taken for another broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Unsent {
    /// There is no connection now, or the last one ended since the last message, with all that was under way.
    #[error("there is no connection to it")]
    Away,
    /// Too many wait: it takes them more slowly than they come.
    #[error("too many messages wait for it")]
    Full,
    /// No message may have more than [`MESSAGE_BYTES_MAX`].
    #[error("the message is too large")]
    TooLarge,
}

/// The end that sends. Messages leave in order, each at most once: what a connection has not delivered when it ends is
/// lost.
#[derive(Debug, Default)]
pub struct Window {
    /// What the other side takes ahead, bytes; 0 without a connection.
    bytes_max: usize,
    /// Messages, the first without what has left of it.
    waiting: VecDeque<Message>,
    waiting_bytes: usize,
    /// Sizes of parts that left and are not acknowledged.
    under_way: VecDeque<usize>,
    under_way_bytes: usize,
    /// The last part that left.
    last: u64,
    /// A connection ended, and nobody who sends was told.
    was_lost: bool,
}

impl Window {
    /// A connection begins: nothing is under way.
    pub fn open(&mut self, bytes: u32) {
        *self = Window { bytes_max: bytes as usize, was_lost: self.was_lost, ..Window::default() };
    }

    /// What the connection begins with: before anything else, and whoever sends next is told of the end of the last one all the same.
    pub fn begin_with(&mut self, message: Bytes) {
        self.waiting_bytes += message.len();
        self.waiting.push_front(message.into());
    }

    /// It has ended.
    pub fn close(&mut self) {
        *self = Window { was_lost: true, ..Window::default() };
    }

    /// Whether there is a connection.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.bytes_max > 0
    }

    /// Takes a message to be sent.
    ///
    /// # Errors
    /// It was not taken. The first message behind the end of a connection never is, so that whoever sends learns of it.
    pub fn push(&mut self, message: impl Into<Message>) -> Result<(), Unsent> {
        let message = message.into();
        if std::mem::take(&mut self.was_lost) || !self.is_open() {
            return Err(Unsent::Away);
        }
        if message.len() > MESSAGE_BYTES_MAX {
            return Err(Unsent::TooLarge);
        }
        let is_much = self.waiting.len() >= COUNT_MAX || self.waiting_bytes + message.len() > WINDOW_BYTES;
        if is_much && !self.waiting.is_empty() {
            return Err(Unsent::Full);
        }
        self.waiting_bytes += message.len();
        self.waiting.push_back(message);
        Ok(())
    }

    /// The next part that may leave now.
    pub fn next_part(&mut self) -> Option<(Place, Message)> {
        let message = self.waiting.front_mut()?;
        let bytes = message.len().min(PART_BYTES_MAX).min(self.bytes_max);
        if self.under_way_bytes + bytes > self.bytes_max || self.under_way.len() >= COUNT_MAX {
            return None;
        }
        let part = message.split_to(bytes);
        let is_last = message.is_empty();
        if is_last {
            self.waiting.pop_front();
        }
        self.waiting_bytes -= bytes;
        self.under_way.push_back(bytes);
        self.under_way_bytes += bytes;
        self.last += 1;
        Some((Place { number: self.last, is_last }, part))
    }

    /// The other side has taken everything up to this number.
    ///
    /// # Errors
    /// It was never sent, or acknowledged before.
    pub fn acknowledged(&mut self, through: u64) -> Result<(), Malformed> {
        let first = self.last - self.under_way.len() as u64;
        let count = through.checked_sub(first).filter(|_| through <= self.last).ok_or(Malformed)?;
        self.under_way_bytes -= self.under_way.drain(..count as usize).sum::<usize>();
        Ok(())
    }
}

/// The end that receives: what came and was not taken yet. It has [`WINDOW_BYTES`] of messages at most, and the largest one
/// beside them.
#[derive(Debug, Default)]
pub struct Intake {
    /// The last part that came.
    last: u64,
    /// The last that may be acknowledged.
    through: u64,
    /// Of each message that waits to be taken: its last part, and its bytes behind `through`.
    waiting: VecDeque<(u64, usize)>,
    waiting_bytes: usize,
    /// A message that is not whole yet, and its parts and bytes behind `through`.
    begun: Vec<u8>,
    begun_parts: usize,
    begun_bytes: usize,
    /// The last part that was acknowledged, when, and the bytes that came behind it.
    told: u64,
    told_at: Instant,
    untold_bytes: usize,
}

impl Intake {
    /// A part comes: the message that is whole with it, if one is.
    ///
    /// # Errors
    /// It is not the next one, or more than this side takes ahead: the connection must end.
    pub fn came(&mut self, place: Place, bytes: Bytes) -> Result<Option<Bytes>, Malformed> {
        let is_much = self.waiting.len() + self.begun_parts >= COUNT_MAX
            || self.waiting_bytes + self.begun_bytes + bytes.len() > WINDOW_BYTES
            || self.begun.len() + bytes.len() > MESSAGE_BYTES_MAX;
        if place.number != self.last + 1 || is_much {
            return Err(Malformed);
        }
        self.last = place.number;
        self.begun_parts += 1;
        self.begun_bytes += bytes.len();
        self.untold_bytes += bytes.len();
        if place.is_last {
            self.waiting.push_back((place.number, self.begun_bytes));
            self.waiting_bytes += std::mem::take(&mut self.begun_bytes);
            self.begun_parts = 0;
            if self.begun.is_empty() {
                return Ok(Some(bytes));
            }
            self.begun.extend_from_slice(&bytes);
            return Ok(Some(std::mem::take(&mut self.begun).into()));
        }
        self.begun.extend_from_slice(&bytes);
        self.go_on();
        Ok(None)
    }

    /// The next message is taken.
    ///
    /// # Panics
    /// If none is there.
    pub fn take(&mut self) {
        let (last, bytes) = self.waiting.pop_front().expect("only what came is taken");
        self.through = last;
        self.waiting_bytes -= bytes;
        self.go_on();
    }

    /// While no message waits, parts of the next one are taken as they come: it may be larger than the window.
    fn go_on(&mut self) {
        if self.waiting.is_empty() {
            self.through = self.last;
            self.begun_parts = 0;
            self.begun_bytes = 0;
        }
    }

    /// Whether to acknowledge without being probed. It only makes room in the window, so nobody waits for it behind each message:
    /// there it would double what both ends send, and wake the other one for nothing.
    #[must_use]
    pub fn is_due(&self, now: Instant) -> bool {
        let parts = (self.through - self.told) as usize;
        let bytes = self.untold_bytes - self.waiting_bytes - self.begun_bytes;
        let is_much = parts >= COUNT_MAX / ACKNOWLEDGED_SHARE || bytes >= WINDOW_BYTES / ACKNOWLEDGED_SHARE;
        is_much || parts > 0 && now.since(self.told_at) >= ACKNOWLEDGED_EVERY
    }

    /// All that was taken is acknowledged now: up to which part.
    pub fn acknowledge(&mut self, now: Instant) -> u64 {
        (self.told, self.told_at) = (self.through, now);
        self.untold_bytes = self.waiting_bytes + self.begun_bytes;
        self.through
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Instant = Instant(0);

    fn bytes(len: usize) -> Bytes {
        (0..len).map(|at| (at % 251) as u8).collect::<Vec<u8>>().into()
    }

    fn numbers(window: &mut Window) -> Vec<u64> {
        std::iter::from_fn(|| window.next_part()).map(|(place, _)| place.number).collect()
    }

    #[test]
    fn no_more_leaves_than_the_other_side_takes_ahead() {
        let mut window = Window::default();
        assert_eq!(window.push(bytes(1)), Err(Unsent::Away));
        window.open(100);
        (0..5).for_each(|_| window.push(bytes(40)).unwrap());
        assert_eq!(numbers(&mut window), [1, 2]);
        assert_eq!(window.acknowledged(3), Err(Malformed), "it never left");
        window.acknowledged(1).unwrap();
        assert_eq!(numbers(&mut window), [3]);
        assert_eq!(window.acknowledged(0), Err(Malformed), "it goes back");
        window.acknowledged(3).unwrap();
        window.acknowledged(3).unwrap();
        assert_eq!(numbers(&mut window), [4, 5]);
    }

    #[test]
    fn who_sends_learns_that_a_connection_ended_though_there_is_another() {
        let mut window = Window::default();
        window.open(100);
        window.push(bytes(1)).unwrap();
        window.close();
        assert!(window.next_part().is_none(), "it is lost");
        window.open(100);
        assert_eq!(window.push(bytes(1)), Err(Unsent::Away));
        window.push(bytes(1)).unwrap();
        assert_eq!(numbers(&mut window), [1], "each connection counts anew");
        window.close();
        assert_eq!(window.push(bytes(1)), Err(Unsent::Away));
        window.open(100);
        window.push(bytes(1)).expect("it was told before");
    }

    #[test]
    fn what_waits_is_bounded() {
        let mut window = Window::default();
        window.open(WINDOW_BYTES as u32);
        assert_eq!(window.push(bytes(MESSAGE_BYTES_MAX + 1)), Err(Unsent::TooLarge));
        let most = WINDOW_BYTES / PART_BYTES_MAX;
        (0..most).for_each(|_| window.push(bytes(PART_BYTES_MAX)).unwrap());
        assert_eq!(window.push(bytes(1)), Err(Unsent::Full));
        assert_eq!(numbers(&mut window), (1..=most as u64).collect::<Vec<_>>());
        (0..COUNT_MAX).for_each(|_| window.push(Bytes::new()).unwrap());
        assert_eq!(window.push(Bytes::new()), Err(Unsent::Full));
    }

    #[test]
    fn messages_of_any_size_come_as_they_left_and_the_window_is_kept() {
        const WINDOW: usize = 1_000_000;
        let sizes = [0, 1, PART_BYTES_MAX, PART_BYTES_MAX + 1, 3 * WINDOW_BYTES, 5, 700_000, 700_000, 0, 9];
        let (mut window, mut intake) = (Window::default(), Intake::default());
        window.open(WINDOW as u32);
        let (mut came, mut sent, mut taken) = (VecDeque::new(), 0, 0);
        while taken < sizes.len() {
            while sent < sizes.len() && window.push(bytes(sizes[sent])).is_ok() {
                sent += 1;
            }
            let mut under_way = 0;
            while let Some((place, part)) = window.next_part() {
                under_way += part.len();
                came.extend(intake.came(place, part.pieces().concat().into()).unwrap());
            }
            assert!(under_way <= WINDOW);
            // Whoever takes them is slow, so that several wait.
            if let Some(message) = came.pop_front() {
                assert!(message == bytes(sizes[taken]), "message {taken}");
                intake.take();
                taken += 1;
            }
            window.acknowledged(intake.acknowledge(START)).unwrap();
        }
        assert_eq!((intake.acknowledge(START), came.len()), (intake.last, 0));
    }

    #[test]
    fn few_acknowledgements_keep_a_sender_going_who_never_probes() {
        for (size, count, most) in
            [(0, 10_000, 40), (1000, 10_000, 40), (100_000, 300, 100), (3 * WINDOW_BYTES, 2, 96)]
        {
            let (mut window, mut intake) = (Window::default(), Intake::default());
            window.open(WINDOW_BYTES as u32);
            let (message, mut sent, mut came, mut taken, mut told) = (bytes(size), 0, 0, 0, 0);
            while taken < count {
                while sent < count && window.push(message.clone()).is_ok() {
                    sent += 1;
                }
                let before = (intake.last, taken);
                while let Some((place, part)) = window.next_part() {
                    came += usize::from(intake.came(place, part.pieces().concat().into()).unwrap().is_some());
                }
                if taken < came {
                    intake.take();
                    taken += 1;
                }
                assert_ne!(
                    (intake.last, taken),
                    before,
                    "each waits for the other, with messages of {size} bytes"
                );
                if intake.is_due(START) {
                    window.acknowledged(intake.acknowledge(START)).unwrap();
                    told += 1;
                }
            }
            assert!(told <= most, "{told} for {count} messages of {size} bytes");
        }
    }

    #[test]
    fn a_trickle_is_acknowledged_before_it_would_count_as_silence() {
        let (mut intake, later) = (Intake::default(), START.after(ACKNOWLEDGED_EVERY));
        intake.came(Place { number: 1, is_last: true }, bytes(10)).unwrap();
        assert!(!intake.is_due(later), "it is not taken yet");
        intake.take();
        assert_eq!((intake.is_due(START), intake.is_due(later)), (false, true));
        assert_eq!(intake.acknowledge(later), 1);
        assert!(!intake.is_due(later.after(ACKNOWLEDGED_EVERY)), "nothing came since");
    }

    #[test]
    fn who_sends_out_of_order_or_too_much_is_found_out() {
        let whole = |number| Place { number, is_last: true };
        let mut intake = Intake::default();
        intake.came(whole(1), bytes(10)).unwrap();
        assert_eq!(intake.came(whole(1), bytes(10)), Err(Malformed));
        assert_eq!(intake.came(whole(3), bytes(10)), Err(Malformed));
        assert_eq!(intake.came(whole(2), bytes(WINDOW_BYTES)), Err(Malformed));
        assert_eq!(intake.acknowledge(START), 0);
        intake.take();
        intake.came(whole(2), bytes(WINDOW_BYTES)).unwrap();
        assert_eq!(intake.acknowledge(START), 1);
        intake.take();
        for number in 3.. {
            if intake.came(whole(number), Bytes::new()).is_err() {
                assert_eq!(number, 3 + COUNT_MAX as u64, "small messages are counted");
                return;
            }
        }
    }
}
