//! Flow control for one inter-broker connection. The accepting broker advertises a window, and both sides enforce it.
//!
//! Messages are split into parts, so that a message can be larger than the window.

use std::collections::VecDeque;
use std::time::Duration;

use base::Instant;
use bytes::Bytes;
use metadata::SNAPSHOT_BYTES_MAX;

use super::MalformedFrame;
use super::frame::PartHeader;
use super::message::OutboundMessage;
use super::partial_message::PartialMessage;

/// The maximum number of unacknowledged bytes on a connection with control traffic. On every connection, it also limits
/// the bytes that are queued for sending. A larger message is accepted only when the send queue is empty.
pub const WINDOW_BYTES: usize = 4 * 1024 * 1024;

/// The window of a connection that carries only data: enough for 2.5 Gbit/s at a round trip of 200 ms. These bytes are
/// in the network. The receiver stops reading its socket while it holds [`WINDOW_BYTES`].
pub const DATA_WINDOW_BYTES: usize = 64 * 1024 * 1024;

/// Maximum message size in bytes. It lets a quorum voter send a full metadata snapshot in one message.
pub const MESSAGE_BYTES_MAX: usize = SNAPSHOT_BYTES_MAX + 1024 * 1024;

/// The maximum size of one part of a message, in bytes. The receiver allocates a whole part as soon as its length
/// has arrived.
pub const PART_BYTES_MAX: usize = 256 * 1024;

/// The maximum number of queued messages, regardless of their size.
const COUNT_MAX: usize = 4096;

/// The maximum number of unacknowledged parts in a window of `bytes`.
fn parts_max(bytes: usize) -> usize {
    COUNT_MAX * bytes.div_ceil(WINDOW_BYTES)
}

/// The receiver sends an acknowledgement once the consumed parts reach the window's byte or count limit divided by
/// this number. Acknowledgements only free window space, and acknowledging every message would double the sends per
/// replicated record.
const ACK_THRESHOLD_DIVISOR: usize = 16;

/// The receiver also acknowledges after this interval if parts have arrived, consumed or not. A busy sender sends no
/// probes, so without acknowledgements it would consider the connection dead.
const ACK_INTERVAL: Duration = Duration::from_millis(100);

/// The reason why a message could not be queued for another broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PeerSendError {
    /// There is no connection, or a connection closed since the previous send and its in-flight messages were lost.
    #[error("not connected to the broker")]
    Disconnected,
    /// The send queue is full because the receiver is not keeping up.
    #[error("the send queue for the broker is full")]
    QueueFull,
    /// The message exceeds [`MESSAGE_BYTES_MAX`].
    #[error("the message is too large")]
    TooLarge,
}

/// The sending side of a connection. Messages are delivered in order and at most once. Undelivered messages are lost
/// when the connection closes.
#[derive(Debug, Default)]
pub struct SendWindow {
    /// The receiver's window in bytes, or 0 while disconnected.
    bytes_max: usize,
    /// The queued messages. The first one holds only its unsent remainder.
    queued: VecDeque<OutboundMessage>,
    queued_bytes: usize,
    /// The sizes of the parts that were sent but not yet acknowledged.
    in_flight: VecDeque<usize>,
    in_flight_bytes: usize,
    /// The number of the last part sent.
    last_sent: u64,
    /// Whether a connection has closed and `push` has not yet reported that to its caller.
    unreported_disconnect: bool,
}

impl SendWindow {
    /// Resets the send window for a new connection whose receiver advertised a window of `bytes`.
    pub fn open(&mut self, bytes: u32) {
        *self = SendWindow {
            bytes_max: bytes as usize,
            unreported_disconnect: self.unreported_disconnect,
            ..SendWindow::default()
        };
    }

    /// Queues a new connection's first message ahead of all others. The next `push` still reports the loss of the
    /// previous connection.
    pub fn push_first(&mut self, message: Bytes) {
        self.queued_bytes += message.len();
        self.queued.push_front(message.into());
    }

    /// Marks the connection as closed and drops all queued messages.
    pub fn close(&mut self) {
        *self = SendWindow { unreported_disconnect: true, ..SendWindow::default() };
    }

    /// Returns whether the connection is established.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.bytes_max > 0
    }

    /// Queues a message for sending.
    ///
    /// # Errors
    /// If the message was not queued. The first call after a disconnect always fails, even if there is a new
    /// connection, so that the caller learns that messages may have been lost.
    pub fn push(&mut self, message: impl Into<OutboundMessage>) -> Result<(), PeerSendError> {
        let message = message.into();
        if std::mem::take(&mut self.unreported_disconnect) || !self.is_open() {
            return Err(PeerSendError::Disconnected);
        }
        if message.len() > MESSAGE_BYTES_MAX {
            return Err(PeerSendError::TooLarge);
        }
        let exceeds_limit =
            self.queued.len() >= COUNT_MAX || self.queued_bytes + message.len() > WINDOW_BYTES;
        if exceeds_limit && !self.queued.is_empty() {
            return Err(PeerSendError::QueueFull);
        }
        self.queued_bytes += message.len();
        self.queued.push_back(message);
        Ok(())
    }

    /// Returns the next part to send, or `None` if the queue is empty or the window is full.
    pub fn next_part(&mut self) -> Option<(PartHeader, OutboundMessage)> {
        let message = self.queued.front_mut()?;
        let bytes = message.len().min(PART_BYTES_MAX).min(self.bytes_max);
        if self.in_flight_bytes + bytes > self.bytes_max || self.in_flight.len() >= parts_max(self.bytes_max)
        {
            return None;
        }
        let part = message.split_to(bytes);
        let is_last = message.is_empty();
        if is_last {
            self.queued.pop_front();
        }
        self.queued_bytes -= bytes;
        self.in_flight.push_back(bytes);
        self.in_flight_bytes += bytes;
        self.last_sent += 1;
        Some((PartHeader { number: self.last_sent, is_last }, part))
    }

    /// Handles an acknowledgement of all parts up to and including `through`.
    ///
    /// # Errors
    /// If `through` has not been sent, or is lower than an earlier acknowledgement.
    pub fn on_ack(&mut self, through: u64) -> Result<(), MalformedFrame> {
        let first = self.last_sent - self.in_flight.len() as u64;
        let count = through.checked_sub(first).filter(|_| through <= self.last_sent).ok_or(MalformedFrame)?;
        self.in_flight_bytes -= self.in_flight.drain(..count as usize).sum::<usize>();
        Ok(())
    }
}

/// The receiving side of a connection. It reassembles messages and tracks those not yet consumed. Memory use is limited
/// to the window plus one incomplete message.
#[derive(Debug, Default)]
pub struct ReceiveWindow {
    /// Whether the window is [`DATA_WINDOW_BYTES`] instead of [`WINDOW_BYTES`].
    is_data_only: bool,
    /// The number of the last part received.
    last_received: u64,
    /// The number of the last part consumed, which may be acknowledged.
    consumed: u64,
    /// For each message that is complete but not yet consumed: the number of its last part, and how many of its bytes
    /// count against the window.
    pending: VecDeque<(u64, usize)>,
    pending_bytes: usize,
    /// The message being reassembled. `partial_parts` and `partial_bytes` count only its parts that are not yet
    /// marked as consumed.
    partial: PartialMessage,
    partial_parts: usize,
    partial_bytes: usize,
    /// The number of the last part acknowledged.
    acked: u64,
    /// When the sender was last sent an acknowledgement or a response.
    replied_at: Instant,
    unacked_bytes: usize,
}

impl ReceiveWindow {
    /// Creates the window that the handshake advertises for this kind of connection.
    #[must_use]
    pub fn new(is_data_only: bool) -> ReceiveWindow {
        ReceiveWindow { is_data_only, ..ReceiveWindow::default() }
    }

    /// Handles a received part. Returns the message if this part completes it.
    ///
    /// # Errors
    /// If the part is out of order or exceeds a limit. The caller must close the connection.
    pub fn receive(&mut self, header: PartHeader, bytes: Bytes) -> Result<Option<Bytes>, MalformedFrame> {
        let window = if self.is_data_only { DATA_WINDOW_BYTES } else { WINDOW_BYTES };
        let exceeds_limit = self.pending.len() + self.partial_parts >= parts_max(window)
            || self.pending_bytes + self.partial_bytes + bytes.len() > window
            || self.partial.bytes() + bytes.len() > MESSAGE_BYTES_MAX;
        if header.number != self.last_received + 1 || exceeds_limit {
            return Err(MalformedFrame);
        }

        self.last_received = header.number;
        self.partial_parts += 1;
        self.partial_bytes += bytes.len();
        self.unacked_bytes += bytes.len();
        if header.is_last {
            self.pending.push_back((header.number, self.partial_bytes));
            self.pending_bytes += std::mem::take(&mut self.partial_bytes);
            self.partial_parts = 0;
            return Ok(Some(self.partial.finish(bytes)));
        }

        self.partial.push(bytes);
        self.consume_partial();
        Ok(None)
    }

    /// Marks the oldest complete message as consumed.
    ///
    /// # Panics
    /// If there is no such message.
    pub fn consume(&mut self) {
        let (last, bytes) = self.pending.pop_front().expect("a received message is pending");
        self.consumed = last;
        self.pending_bytes -= bytes;
        self.consume_partial();
    }

    /// Counts the parts of an incomplete message as consumed if no complete message is pending. Otherwise a message
    /// larger than the window could never arrive.
    fn consume_partial(&mut self) {
        if self.pending.is_empty() {
            self.consumed = self.last_received;
            self.partial_parts = 0;
            self.partial_bytes = 0;
        }
    }

    /// Whether to send an acknowledgement without waiting for a probe.
    ///
    /// Acknowledgements only free window space, so they can be batched. One per message would double the number of
    /// frames and wake the sender needlessly.
    #[must_use]
    pub fn is_ack_due(&self, now: Instant) -> bool {
        let parts = (self.consumed - self.acked) as usize;
        let bytes = self.unacked_bytes - self.pending_bytes - self.partial_bytes;
        let reached_threshold =
            parts >= COUNT_MAX / ACK_THRESHOLD_DIVISOR || bytes >= WINDOW_BYTES / ACK_THRESHOLD_DIVISOR;
        reached_threshold || self.last_received > self.acked && now.since(self.replied_at) >= ACK_INTERVAL
    }

    /// Records that a response was sent on this connection. It shows the sender that the connection is alive, just as an
    /// acknowledgement would.
    pub fn record_response(&mut self, now: Instant) {
        self.replied_at = now;
    }

    /// Marks all consumed parts as acknowledged, and returns the part number to send in the Ack.
    pub fn acknowledge(&mut self, now: Instant) -> u64 {
        (self.acked, self.replied_at) = (self.consumed, now);
        self.unacked_bytes = self.pending_bytes + self.partial_bytes;
        self.consumed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Instant = Instant(0);

    fn bytes(len: usize) -> Bytes {
        (0..len).map(|at| (at % 251) as u8).collect::<Vec<u8>>().into()
    }

    fn numbers(window: &mut SendWindow) -> Vec<u64> {
        std::iter::from_fn(|| window.next_part()).map(|(header, _)| header.number).collect()
    }

    #[test]
    fn sender_respects_the_advertised_window() {
        let mut window = SendWindow::default();
        assert_eq!(window.push(bytes(1)), Err(PeerSendError::Disconnected));
        window.open(100);
        (0..5).for_each(|_| window.push(bytes(40)).unwrap());
        assert_eq!(numbers(&mut window), [1, 2]);
        assert_eq!(window.on_ack(3), Err(MalformedFrame), "part 3 was not sent");
        window.on_ack(1).unwrap();
        assert_eq!(numbers(&mut window), [3]);
        assert_eq!(window.on_ack(0), Err(MalformedFrame), "acknowledgements must not decrease");
        window.on_ack(3).unwrap();
        window.on_ack(3).unwrap();
        assert_eq!(numbers(&mut window), [4, 5]);
    }

    #[test]
    fn disconnect_is_reported_even_after_reconnecting() {
        let mut window = SendWindow::default();
        window.open(100);
        window.push(bytes(1)).unwrap();
        window.close();
        assert!(window.next_part().is_none(), "closing drops queued messages");
        window.open(100);
        assert_eq!(window.push(bytes(1)), Err(PeerSendError::Disconnected));
        window.push(bytes(1)).unwrap();
        assert_eq!(numbers(&mut window), [1], "part numbers restart on each connection");
        window.close();
        assert_eq!(window.push(bytes(1)), Err(PeerSendError::Disconnected));
        window.open(100);
        window.push(bytes(1)).expect("the disconnect was already reported");
    }

    #[test]
    fn send_queue_is_bounded() {
        let mut window = SendWindow::default();
        window.open(WINDOW_BYTES as u32);
        assert_eq!(window.push(bytes(MESSAGE_BYTES_MAX + 1)), Err(PeerSendError::TooLarge));
        let limit = WINDOW_BYTES / PART_BYTES_MAX;
        (0..limit).for_each(|_| window.push(bytes(PART_BYTES_MAX)).unwrap());
        assert_eq!(window.push(bytes(1)), Err(PeerSendError::QueueFull));
        assert_eq!(numbers(&mut window), (1..=limit as u64).collect::<Vec<_>>());
        (0..COUNT_MAX).for_each(|_| window.push(Bytes::new()).unwrap());
        assert_eq!(window.push(Bytes::new()), Err(PeerSendError::QueueFull));
    }

    #[test]
    fn messages_of_any_size_arrive_intact_within_the_window() {
        const WINDOW: usize = 1_000_000;
        let sizes = [0, 1, PART_BYTES_MAX, PART_BYTES_MAX + 1, 3 * WINDOW_BYTES, 5, 700_000, 700_000, 0, 9];
        let (mut window, mut receiver) = (SendWindow::default(), ReceiveWindow::default());
        window.open(WINDOW as u32);
        let (mut received, mut sent, mut consumed) = (VecDeque::new(), 0, 0);
        while consumed < sizes.len() {
            while sent < sizes.len() && window.push(bytes(sizes[sent])).is_ok() {
                sent += 1;
            }
            let mut in_flight = 0;
            while let Some((header, part)) = window.next_part() {
                in_flight += part.len();
                received.extend(receiver.receive(header, part.pieces().concat().into()).unwrap());
            }
            assert!(in_flight <= WINDOW);
            // Consume only one message per round, so that several received messages are pending at once.
            if let Some(message) = received.pop_front() {
                assert!(message == bytes(sizes[consumed]), "message {consumed}");
                receiver.consume();
                consumed += 1;
            }
            window.on_ack(receiver.acknowledge(START)).unwrap();
        }
        assert_eq!((receiver.acknowledge(START), received.len()), (receiver.last_received, 0));
    }

    #[test]
    fn batched_acknowledgements_do_not_stall_the_sender() {
        for (size, count, limit) in
            [(0, 10_000, 40), (1000, 10_000, 40), (100_000, 300, 100), (3 * WINDOW_BYTES, 2, 96)]
        {
            let (mut window, mut receiver) = (SendWindow::default(), ReceiveWindow::default());
            window.open(WINDOW_BYTES as u32);
            let (message, mut sent, mut received, mut consumed, mut acks) = (bytes(size), 0, 0, 0, 0);
            while consumed < count {
                while sent < count && window.push(message.clone()).is_ok() {
                    sent += 1;
                }
                let before = (receiver.last_received, consumed);
                while let Some((header, part)) = window.next_part() {
                    received += usize::from(
                        receiver.receive(header, part.pieces().concat().into()).unwrap().is_some(),
                    );
                }
                if consumed < received {
                    receiver.consume();
                    consumed += 1;
                }
                assert_ne!(
                    (receiver.last_received, consumed),
                    before,
                    "deadlock with messages of {size} bytes"
                );
                if receiver.is_ack_due(START) {
                    window.on_ack(receiver.acknowledge(START)).unwrap();
                    acks += 1;
                }
            }
            assert!(acks <= limit, "{acks} acknowledgements for {count} messages of {size} bytes");
        }
    }

    #[test]
    fn slow_traffic_is_acknowledged_after_the_interval() {
        let (mut receiver, later) = (ReceiveWindow::default(), START.after(ACK_INTERVAL));
        receiver.receive(PartHeader { number: 1, is_last: true }, bytes(10)).unwrap();
        assert!(receiver.is_ack_due(later), "a busy receiver must show that it is alive");
        receiver.consume();
        assert_eq!((receiver.is_ack_due(START), receiver.is_ack_due(later)), (false, true));
        assert_eq!(receiver.acknowledge(later), 1);
        assert!(!receiver.is_ack_due(later.after(ACK_INTERVAL)), "nothing new was received");
    }

    #[test]
    fn a_response_replaces_only_the_periodic_acknowledgement() {
        let (mut receiver, later) = (ReceiveWindow::default(), START.after(ACK_INTERVAL));
        for (number, size, is_due) in [(1, 10, false), (2, WINDOW_BYTES / ACK_THRESHOLD_DIVISOR, true)] {
            receiver.receive(PartHeader { number, is_last: true }, bytes(size)).unwrap();
            receiver.consume();
            receiver.record_response(later);

            assert_eq!(receiver.is_ack_due(later), is_due);
            assert!(receiver.is_ack_due(later.after(ACK_INTERVAL)));
        }
    }

    #[test]
    fn receiver_rejects_reordered_parts_and_window_overruns() {
        let last_part = |number| PartHeader { number, is_last: true };
        let mut receiver = ReceiveWindow::default();
        receiver.receive(last_part(1), bytes(10)).unwrap();
        assert_eq!(receiver.receive(last_part(1), bytes(10)), Err(MalformedFrame));
        assert_eq!(receiver.receive(last_part(3), bytes(10)), Err(MalformedFrame));
        assert_eq!(receiver.receive(last_part(2), bytes(WINDOW_BYTES)), Err(MalformedFrame));
        assert_eq!(receiver.acknowledge(START), 0);
        receiver.consume();
        receiver.receive(last_part(2), bytes(WINDOW_BYTES)).unwrap();
        assert_eq!(receiver.acknowledge(START), 1);
        receiver.consume();
        for number in 3.. {
            if receiver.receive(last_part(number), Bytes::new()).is_err() {
                assert_eq!(number, 3 + COUNT_MAX as u64, "small messages are counted");
                return;
            }
        }
    }
}
