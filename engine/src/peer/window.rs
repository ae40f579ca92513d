//! Flow control for one inter-broker connection. The accepting broker advertises a window, and both sides enforce it.
//!
//! Messages are split into parts, so that a message can be larger than the window and a dead connection is detected
//! even during a long transfer.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use super::Malformed;
use super::frame::Place;
use super::message::Message;
use crate::base::Instant;
use crate::metadata::SNAPSHOT_BYTES_MAX;

/// The limit on unacknowledged bytes per connection, and separately on bytes queued for sending. A larger message is
/// accepted only when the send queue is empty.
pub const WINDOW_BYTES: usize = 4 * 1024 * 1024;

/// Maximum message size in bytes. It lets a quorum voter send a full metadata snapshot in one message.
pub const MESSAGE_BYTES_MAX: usize = SNAPSHOT_BYTES_MAX + 1024 * 1024;

/// Maximum part size in bytes. A connection appears idle while a part is in transit, which takes one second at 2
/// Mbit/s.
pub const PART_BYTES_MAX: usize = 256 * 1024;

/// The limit on the number of queued messages, and separately on unacknowledged parts, regardless of their size.
const COUNT_MAX: usize = 4096;

/// Consumed parts are acknowledged once they reach the byte or count limit divided by this number.
const ACKNOWLEDGED_SHARE: usize = 16;

/// Consumed parts are also acknowledged after this interval. A busy sender does not probe, and it treats a silent
/// connection as dead.
const ACKNOWLEDGED_EVERY: Duration = Duration::from_millis(100);

/// The reason why a message could not be queued for another broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Unsent {
    /// There is no connection, or a connection closed since the previous send and its in-flight messages were lost.
    #[error("not connected to the broker")]
    Away,
    /// The send queue is full because the receiver is not keeping up.
    #[error("the send queue for the broker is full")]
    Full,
    /// The message exceeds [`MESSAGE_BYTES_MAX`].
    #[error("the message is too large")]
    TooLarge,
}

/// The sending side of a connection. Messages are delivered in order and at most once. Undelivered messages are lost
/// when the connection closes.
#[derive(Debug, Default)]
pub struct Window {
    /// The receiver's window in bytes, or 0 while disconnected.
    bytes_max: usize,
    /// The queued messages. The first one holds only its unsent remainder.
    waiting: VecDeque<Message>,
    waiting_bytes: usize,
    /// The sizes of the parts that were sent but not yet acknowledged.
    under_way: VecDeque<usize>,
    under_way_bytes: usize,
    /// The number of the last part sent.
    last: u64,
    /// A connection closed, and `push` has not reported that yet.
    was_lost: bool,
}

impl Window {
    /// Resets the state for a new connection whose receiver advertised a window of `bytes`.
    pub fn open(&mut self, bytes: u32) {
        *self = Window { bytes_max: bytes as usize, was_lost: self.was_lost, ..Window::default() };
    }

    /// Queues a new connection's first message ahead of all others. The next `push` still reports the loss of the
    /// previous connection.
    pub fn begin_with(&mut self, message: Bytes) {
        self.waiting_bytes += message.len();
        self.waiting.push_front(message.into());
    }

    /// Marks the connection as closed and drops all queued messages.
    pub fn close(&mut self) {
        *self = Window { was_lost: true, ..Window::default() };
    }

    /// Whether there is a connection.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.bytes_max > 0
    }

    /// Queues a message for sending.
    ///
    /// # Errors
    /// If the message was not queued. The first call after a disconnect always fails, even if there is a new
    /// connection, so that the caller learns that messages may have been lost.
    pub fn push(&mut self, message: impl Into<Message>) -> Result<(), Unsent> {
        let message = message.into();
        if std::mem::take(&mut self.was_lost) || !self.is_open() {
            return Err(Unsent::Away);
        }
        if message.len() > MESSAGE_BYTES_MAX {
            return Err(Unsent::TooLarge);
        }
        let exceeds_limit =
            self.waiting.len() >= COUNT_MAX || self.waiting_bytes + message.len() > WINDOW_BYTES;
        if exceeds_limit && !self.waiting.is_empty() {
            return Err(Unsent::Full);
        }
        self.waiting_bytes += message.len();
        self.waiting.push_back(message);
        Ok(())
    }

    /// Returns the next part to send, or `None` if the queue is empty or the window is full.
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

    /// Handles an acknowledgement of all parts up to and including `through`.
    ///
    /// # Errors
    /// If `through` has not been sent, or is lower than an earlier acknowledgement.
    pub fn acknowledged(&mut self, through: u64) -> Result<(), Malformed> {
        let first = self.last - self.under_way.len() as u64;
        let count = through.checked_sub(first).filter(|_| through <= self.last).ok_or(Malformed)?;
        self.under_way_bytes -= self.under_way.drain(..count as usize).sum::<usize>();
        Ok(())
    }
}

/// The receiving side of a connection. It reassembles messages and tracks those not yet consumed. Memory use is limited
/// to [`WINDOW_BYTES`] plus one message of the maximum size.
#[derive(Debug, Default)]
pub struct Intake {
    /// The number of the last part received.
    last: u64,
    /// The number of the last part consumed, which may be acknowledged.
    through: u64,
    /// For each complete but unconsumed message: its last part number, and its bytes that count against the window.
    waiting: VecDeque<(u64, usize)>,
    waiting_bytes: usize,
    /// The message being reassembled. The next two fields count its parts and bytes after `consumed`.
    begun: Vec<u8>,
    begun_parts: usize,
    begun_bytes: usize,
    /// The number of the last part acknowledged.
    told: u64,
    told_at: Instant,
    untold_bytes: usize,
}

impl Intake {
    /// Handles a received part. Returns the message if this part completes it.
    ///
    /// # Errors
    /// If the part is out of order or exceeds a limit. The caller must close the connection.
    pub fn came(&mut self, header: Place, bytes: Bytes) -> Result<Option<Bytes>, Malformed> {
        let exceeds_limit = self.waiting.len() + self.begun_parts >= COUNT_MAX
            || self.waiting_bytes + self.begun_bytes + bytes.len() > WINDOW_BYTES
            || self.begun.len() + bytes.len() > MESSAGE_BYTES_MAX;
        if header.number != self.last + 1 || exceeds_limit {
            return Err(Malformed);
        }
        self.last = header.number;
        self.begun_parts += 1;
        self.begun_bytes += bytes.len();
        self.untold_bytes += bytes.len();
        if header.is_last {
            self.waiting.push_back((header.number, self.begun_bytes));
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

    /// Marks the oldest complete message as consumed.
    ///
    /// # Panics
    /// If there is no such message.
    pub fn take(&mut self) {
        let (last, bytes) = self.waiting.pop_front().expect("a received message is pending");
        self.through = last;
        self.waiting_bytes -= bytes;
        self.go_on();
    }

    /// Counts the parts of an incomplete message as consumed if no complete message is pending. Otherwise a message
    /// larger than the window could never arrive.
    fn go_on(&mut self) {
        if self.waiting.is_empty() {
            self.through = self.last;
            self.begun_parts = 0;
            self.begun_bytes = 0;
        }
    }

    /// Whether to send an acknowledgement without waiting for a probe.
    ///
    /// Acknowledgements only free window space, so they can be batched. One per message would double the number of
    /// frames and wake the sender needlessly.
    #[must_use]
    pub fn is_due(&self, now: Instant) -> bool {
        let parts = (self.through - self.told) as usize;
        let bytes = self.untold_bytes - self.waiting_bytes - self.begun_bytes;
        let reached_threshold =
            parts >= COUNT_MAX / ACKNOWLEDGED_SHARE || bytes >= WINDOW_BYTES / ACKNOWLEDGED_SHARE;
        reached_threshold || parts > 0 && now.since(self.told_at) >= ACKNOWLEDGED_EVERY
    }

    /// Marks all consumed parts as acknowledged, and returns the part number to send in the Ack.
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
        std::iter::from_fn(|| window.next_part()).map(|(header, _)| header.number).collect()
    }

    #[test]
    fn sender_respects_the_advertised_window() {
        let mut window = Window::default();
        assert_eq!(window.push(bytes(1)), Err(Unsent::Away));
        window.open(100);
        (0..5).for_each(|_| window.push(bytes(40)).unwrap());
        assert_eq!(numbers(&mut window), [1, 2]);
        assert_eq!(window.acknowledged(3), Err(Malformed), "part 3 was not sent");
        window.acknowledged(1).unwrap();
        assert_eq!(numbers(&mut window), [3]);
        assert_eq!(window.acknowledged(0), Err(Malformed), "acknowledgements must not decrease");
        window.acknowledged(3).unwrap();
        window.acknowledged(3).unwrap();
        assert_eq!(numbers(&mut window), [4, 5]);
    }

    #[test]
    fn disconnect_is_reported_even_after_reconnecting() {
        let mut window = Window::default();
        window.open(100);
        window.push(bytes(1)).unwrap();
        window.close();
        assert!(window.next_part().is_none(), "closing drops queued messages");
        window.open(100);
        assert_eq!(window.push(bytes(1)), Err(Unsent::Away));
        window.push(bytes(1)).unwrap();
        assert_eq!(numbers(&mut window), [1], "part numbers restart on each connection");
        window.close();
        assert_eq!(window.push(bytes(1)), Err(Unsent::Away));
        window.open(100);
        window.push(bytes(1)).expect("the disconnect was already reported");
    }

    #[test]
    fn send_queue_is_bounded() {
        let mut window = Window::default();
        window.open(WINDOW_BYTES as u32);
        assert_eq!(window.push(bytes(MESSAGE_BYTES_MAX + 1)), Err(Unsent::TooLarge));
        let limit = WINDOW_BYTES / PART_BYTES_MAX;
        (0..limit).for_each(|_| window.push(bytes(PART_BYTES_MAX)).unwrap());
        assert_eq!(window.push(bytes(1)), Err(Unsent::Full));
        assert_eq!(numbers(&mut window), (1..=limit as u64).collect::<Vec<_>>());
        (0..COUNT_MAX).for_each(|_| window.push(Bytes::new()).unwrap());
        assert_eq!(window.push(Bytes::new()), Err(Unsent::Full));
    }

    #[test]
    fn messages_of_any_size_arrive_intact_within_the_window() {
        const WINDOW: usize = 1_000_000;
        let sizes = [0, 1, PART_BYTES_MAX, PART_BYTES_MAX + 1, 3 * WINDOW_BYTES, 5, 700_000, 700_000, 0, 9];
        let (mut window, mut receiver) = (Window::default(), Intake::default());
        window.open(WINDOW as u32);
        let (mut received, mut sent, mut consumed) = (VecDeque::new(), 0, 0);
        while consumed < sizes.len() {
            while sent < sizes.len() && window.push(bytes(sizes[sent])).is_ok() {
                sent += 1;
            }
            let mut in_flight = 0;
            while let Some((header, part)) = window.next_part() {
                in_flight += part.len();
                received.extend(receiver.came(header, part.pieces().concat().into()).unwrap());
            }
            assert!(in_flight <= WINDOW);
            // Consume one message per round, so that several are pending.
            if let Some(message) = received.pop_front() {
                assert!(message == bytes(sizes[consumed]), "message {consumed}");
                receiver.take();
                consumed += 1;
            }
            window.acknowledged(receiver.acknowledge(START)).unwrap();
        }
        assert_eq!((receiver.acknowledge(START), received.len()), (receiver.last, 0));
    }

    #[test]
    fn batched_acknowledgements_do_not_stall_the_sender() {
        for (size, count, limit) in
            [(0, 10_000, 40), (1000, 10_000, 40), (100_000, 300, 100), (3 * WINDOW_BYTES, 2, 96)]
        {
            let (mut window, mut receiver) = (Window::default(), Intake::default());
            window.open(WINDOW_BYTES as u32);
            let (message, mut sent, mut received, mut consumed, mut acks) = (bytes(size), 0, 0, 0, 0);
            while consumed < count {
                while sent < count && window.push(message.clone()).is_ok() {
                    sent += 1;
                }
                let before = (receiver.last, consumed);
                while let Some((header, part)) = window.next_part() {
                    received +=
                        usize::from(receiver.came(header, part.pieces().concat().into()).unwrap().is_some());
                }
                if consumed < received {
                    receiver.take();
                    consumed += 1;
                }
                assert_ne!((receiver.last, consumed), before, "deadlock with messages of {size} bytes");
                if receiver.is_due(START) {
                    window.acknowledged(receiver.acknowledge(START)).unwrap();
                    acks += 1;
                }
            }
            assert!(acks <= limit, "{acks} acknowledgements for {count} messages of {size} bytes");
        }
    }

    #[test]
    fn slow_traffic_is_acknowledged_after_the_interval() {
        let (mut receiver, later) = (Intake::default(), START.after(ACKNOWLEDGED_EVERY));
        receiver.came(Place { number: 1, is_last: true }, bytes(10)).unwrap();
        assert!(!receiver.is_due(later), "the message is not consumed yet");
        receiver.take();
        assert_eq!((receiver.is_due(START), receiver.is_due(later)), (false, true));
        assert_eq!(receiver.acknowledge(later), 1);
        assert!(!receiver.is_due(later.after(ACKNOWLEDGED_EVERY)), "nothing new was received");
    }

    #[test]
    fn receiver_rejects_reordered_parts_and_window_overruns() {
        let last_part = |number| Place { number, is_last: true };
        let mut receiver = Intake::default();
        receiver.came(last_part(1), bytes(10)).unwrap();
        assert_eq!(receiver.came(last_part(1), bytes(10)), Err(Malformed));
        assert_eq!(receiver.came(last_part(3), bytes(10)), Err(Malformed));
        assert_eq!(receiver.came(last_part(2), bytes(WINDOW_BYTES)), Err(Malformed));
        assert_eq!(receiver.acknowledge(START), 0);
        receiver.take();
        receiver.came(last_part(2), bytes(WINDOW_BYTES)).unwrap();
        assert_eq!(receiver.acknowledge(START), 1);
        receiver.take();
        for number in 3.. {
            if receiver.came(last_part(number), Bytes::new()).is_err() {
                assert_eq!(number, 3 + COUNT_MAX as u64, "small messages are counted");
                return;
            }
        }
    }
}
