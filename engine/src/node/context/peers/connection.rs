//! The state of one connection at its sending end and at its receiving end.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use base::io::WorkLoop;
use base::{Instant, Signal};
use bytes::Bytes;
use cluster::peer::{ConnectingBroker, PART_BYTES_MAX, ReceiveWindow, SendWindow, WINDOW_BYTES};

/// The memory that a queued message needs in addition to its bytes, so that tiny messages are limited too.
const MESSAGE_OVERHEAD_BYTES: usize = 256;

/// What one end of a connection has received since the handshake.
#[derive(Default)]
pub(super) struct Reception {
    /// When the last frame was received, or when the connection opened.
    pub(super) last: Cell<Instant>,
    /// Whether a whole frame has arrived. A handshake also succeeds with a hung core, or over a link that drops large
    /// packets, so only a confirmed connection counts for elections and fencing.
    pub(super) is_confirmed: Cell<bool>,
}

impl Reception {
    pub(super) fn open(&self, now: Instant) {
        self.last.set(now);
        self.is_confirmed.set(false);
    }

    pub(super) fn record_frame(&self, now: Instant) {
        self.last.set(now);
        self.is_confirmed.set(true);
    }
}

/// The send state for one channel to a core of another broker. It persists across reconnects.
#[derive(Default)]
pub(super) struct Outgoing {
    /// The number of the latest connection, which is unique on this core.
    pub(super) number: Cell<u64>,
    pub(super) opened_at: Cell<Instant>,
    pub(super) received: Reception,
    pub(super) window: RefCell<SendWindow>,
    /// Writes the window's messages and the heartbeats to the socket.
    pub(super) sender: WorkLoop,
    pub(super) is_heartbeat_due: Cell<bool>,
    /// Whether a task is maintaining the connection.
    pub(super) is_maintained: Cell<bool>,
    /// Makes that task close the connection and open another.
    pub(super) must_reconnect: Cell<bool>,
    /// On a control connection: when its broker last reported a hung shard, which explains an outage of data connections.
    pub(super) hung_shard_at: Cell<Instant>,
}

impl Outgoing {
    pub(super) fn is_open(&self) -> bool {
        self.window.borrow().is_open()
    }

    pub(super) fn is_confirmed(&self) -> bool {
        self.is_open() && self.received.is_confirmed.get()
    }
}

/// The receive state of a connection from one core of another broker.
pub(super) struct Incoming {
    pub(super) peer: ConnectingBroker,
    pub(super) intake: RefCell<ReceiveWindow>,
    pub(super) received: Reception,
    /// Writes responses and acknowledgements to the socket, and ends when the connection must close.
    pub(super) sender: WorkLoop,
    /// Whether the peer needs an acknowledgement as the response to its heartbeat.
    pub(super) must_ack: Cell<bool>,
    /// The token of a timed heartbeat that has not been returned yet.
    pub(super) echo: Cell<Option<u64>>,
    /// Notified when reading may resume.
    pub(super) resumed: Signal,
    /// Set when a newer connection replaces this one, or this broker shuts down.
    pub(super) is_closed: Cell<bool>,
    /// The total of this connection's [`ReceiveLease`]s.
    leased_bytes: Cell<usize>,
    responses: RefCell<VecDeque<Bytes>>,
    response_bytes: Cell<usize>,
}

impl Incoming {
    pub(super) fn new(peer: ConnectingBroker, now: Instant) -> Incoming {
        Incoming {
            peer,
            intake: RefCell::new(ReceiveWindow::new(peer.is_data_only())),
            received: Reception { last: Cell::new(now), is_confirmed: Cell::new(false) },
            sender: WorkLoop::default(),
            must_ack: Cell::new(false),
            echo: Cell::new(None),
            resumed: Signal::new(),
            is_closed: Cell::new(false),
            leased_bytes: Cell::new(0),
            responses: RefCell::default(),
            response_bytes: Cell::new(0),
        }
    }

    pub(super) fn wake_if_due(&self) {
        if self.intake.borrow().is_ack_due(self.received.last.get()) {
            self.sender.wake();
        }
    }

    pub(super) fn close(&self) {
        self.is_closed.set(true);
        self.sender.wake();
    }

    /// Whether to stop reading until messages have been processed. A connection with control traffic never pauses,
    /// and has a small window instead.
    pub(super) fn is_paused(&self) -> bool {
        self.leased_bytes.get() >= WINDOW_BYTES && self.peer.is_data_only()
    }

    /// Sends or queues a Response frame, or returns the message if this connection cannot carry it.
    pub(super) fn push_response(&self, message: Bytes) -> Result<(), Bytes> {
        let total = self.response_bytes.get() + message.len();
        if !self.peer.is_data_only() || message.len() > PART_BYTES_MAX || total > WINDOW_BYTES {
            return Err(message);
        }

        self.response_bytes.set(total);
        self.responses.borrow_mut().push_back(message);
        self.sender.run_now();
        Ok(())
    }

    pub(super) fn pop_response(&self) -> Option<Bytes> {
        let message = self.responses.borrow_mut().pop_front()?;
        self.response_bytes.update(|bytes| bytes - message.len());
        Some(message)
    }
}

/// Counts a received message against its connection's memory limit until the lease is dropped.
pub(crate) struct ReceiveLease {
    pub(super) connection: Rc<Incoming>,
    bytes: usize,
}

impl ReceiveLease {
    pub(super) fn new(connection: &Rc<Incoming>, message: &Bytes) -> ReceiveLease {
        let bytes = message.len() + MESSAGE_OVERHEAD_BYTES;
        connection.leased_bytes.update(|leased| leased + bytes);
        ReceiveLease { connection: connection.clone(), bytes }
    }

    /// The handshake of the connection on which the message arrived.
    pub(crate) fn sender(&self) -> &ConnectingBroker {
        &self.connection.peer
    }

    /// Counts a message that later ones may overtake at a quarter of its size, so that it rarely blocks them.
    pub(crate) fn defer(self) -> ReceiveLease {
        let bytes = self.bytes / 4;
        self.connection.leased_bytes.update(|leased| leased + bytes);
        ReceiveLease { connection: self.connection.clone(), bytes }
    }
}

impl Drop for ReceiveLease {
    fn drop(&mut self) {
        let was_paused = self.connection.is_paused();
        self.connection.leased_bytes.update(|leased| leased - self.bytes);
        if was_paused {
            self.connection.resumed.notify();
        }
    }
}
