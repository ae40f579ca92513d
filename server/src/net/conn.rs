//! The socket and send path of a client connection.
//!
//! Responses that are ready are batched into one `sendmsg`. A writer task is spawned only when the socket would block
//! or the connection must yield to other tasks. It exits once the queued responses have been sent.

use std::cell::{Cell, RefCell};
use std::io::ErrorKind;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use base::{Instant, Signal};
use runtime::executor::spawn;
use runtime::send::{Offer, SPLICE_STEP_BYTES};

use super::Net;
use super::socket::{AnySocket, Socket};
use crate::runtime::{
    Client, CloseReason, ConnectionStatus, ConnectionWait, ConnectionWatchdog, ContentionProbe, Outbox,
    OutboxSocket, SEND_STEP_BYTES, TransferProgress, begin_work, clock, fair,
};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ConnectionPhase {
    Open,
    /// Reading has stopped. The connection closes after its last response is sent.
    Ending(CloseReason),
    Closed,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SendOutcome {
    All,
    /// The socket's send buffer is full.
    Blocked,
    /// More data is queued, but the connection must yield to other tasks first.
    Enough,
}

/// A client connection, owned by the core that serves it.
pub(super) struct Conn {
    pub(super) net: Rc<Net>,
    pub(super) socket: AnySocket,
    pub(super) key: Cell<usize>,
    pub(super) client: Client,
    pub(super) out: Rc<Outbox>,
    phase: Cell<ConnectionPhase>,
    closed: Signal,
    blocked: Cell<bool>,
    pub(super) marks: ConnectionActivity,
    pub(super) watchdog: RefCell<ConnectionWatchdog>,
    /// The latest generation of the listener's trust store that is known to accept the client.
    pub(super) trust_generation: Cell<u64>,
}

/// What a connection's reader is doing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ReaderState {
    /// Processing a request, or waiting for receive memory.
    Busy,
    BetweenRequests,
    WithinRequest,
    /// Waiting until zero-copy sends are acknowledged, in order to close or migrate the connection.
    Releasing,
}

/// The activity of a connection, which the timeout check uses.
pub(super) struct ConnectionActivity {
    /// When data was last received, or sent after a stall.
    pub(super) active_at: Cell<Instant>,
    /// When the connection was opened. `None` once it has authenticated and begun a request.
    pub(super) new_since: Cell<Option<Instant>>,
    pub(super) reader: Cell<ReaderState>,
    /// The memory reserved for the incomplete request, as of the last time that the reader waited for data.
    pub(super) reservation: RefCell<Option<ContentionProbe>>,
}

impl Conn {
    pub(super) fn new(net: &Rc<Net>, socket: AnySocket, client: Client) -> Rc<Conn> {
        let now = clock::monotonic();
        let conn = Rc::new(Conn {
            net: net.clone(),
            socket,
            key: Cell::new(usize::MAX),
            client,
            out: Rc::new(Outbox::new(net.buffers.clone())),
            phase: Cell::new(ConnectionPhase::Open),
            closed: Signal::new(),
            blocked: Cell::new(false),
            marks: ConnectionActivity {
                active_at: Cell::new(now),
                new_since: Cell::new(Some(now)),
                reader: Cell::new(ReaderState::Busy),
                reservation: RefCell::new(None),
            },
            watchdog: RefCell::default(),
            trust_generation: Cell::new(0),
        });
        let weak = Rc::downgrade(&conn);
        conn.out.attach(weak);
        conn
    }

    pub(super) fn is_closed(&self) -> bool {
        self.phase.get() == ConnectionPhase::Closed
    }

    /// Returns the connection's state for the timeout check. Progress is read from the kernel, because a socket
    /// accepts more data only after much of its buffer has drained.
    pub(super) fn status(&self, is_memory_short: bool) -> ConnectionStatus {
        let (marks, tcp) = (&self.marks, self.socket.tcp());
        let pinned_position = tcp.is_pinned().then(|| tcp.acknowledged_bytes());
        let is_blocked = self.blocked.get() && !self.is_closed();
        let wait = match marks.reader.get() {
            state if is_blocked || state == ReaderState::Releasing => {
                ConnectionWait::Response(TransferProgress {
                    position: tcp.acknowledged_bytes(),
                    contention: self.out.contention(),
                })
            }
            ReaderState::WithinRequest => ConnectionWait::Request(TransferProgress {
                position: tcp.arrived_bytes(),
                contention: marks.reservation.borrow().as_ref().and_then(ContentionProbe::contention),
            }),
            ReaderState::BetweenRequests if self.out.is_empty() => {
                ConnectionWait::NextRequest(marks.active_at.get())
            }
            _ => ConnectionWait::Broker,
        };
        ConnectionStatus { new_since: marks.new_since.get(), wait, pinned_position, is_memory_short }
    }

    /// Waits until the client has acknowledged all zero-copy sends, or [`Conn::close_now`] is called.
    pub(super) async fn until_released(&self) {
        let before = self.marks.reader.replace(ReaderState::Releasing);
        self.socket.tcp().until_released().await;
        self.marks.reader.set(before);
    }

    pub(super) async fn until_closed(&self) {
        while !self.is_closed() {
            self.closed.wait().await;
        }
    }

    /// Closes the connection once all pending responses have been sent.
    pub(super) fn end(&self, reason: CloseReason) {
        if self.phase.get() != ConnectionPhase::Open {
            return;
        }
        if self.out.is_empty() {
            self.close_gracefully(reason);
        } else {
            self.phase.set(ConnectionPhase::Ending(reason));
        }
    }

    /// Closes the connection and frees its responses without waiting for the client.
    pub(super) fn close_now(&self, reason: CloseReason) {
        self.socket.tcp().reset_if_holding();
        self.close_gracefully(reason);
    }

    /// Closes the connection, but lets the kernel deliver the bytes that the socket has accepted.
    fn close_gracefully(&self, reason: CloseReason) {
        if self.is_closed() {
            return;
        }
        self.phase.set(ConnectionPhase::Closed);
        self.net.counters.closed[reason as usize].add(1);
        // Shut down both directions, which wakes the tasks that wait on this socket.
        self.socket.close();
        self.out.abandon();
        self.closed.notify();
    }

    /// Detaches the connection from this core without closing its socket, which migrates to another core.
    pub(super) fn leave(&self) {
        assert!(
            self.phase.get() == ConnectionPhase::Open && self.out.is_empty(),
            "a moving connection must be open and idle"
        );
        self.phase.set(ConnectionPhase::Closed);
        self.out.abandon();
        self.closed.notify();
    }

    /// Shuts down the read side, so that the reader sees the end of input.
    pub(super) fn stop_reading(self: &Rc<Self>) {
        self.socket.stop_receiving();
    }

    /// Sends queued responses until the socket blocks or it is time to yield. `at_once` is the number of bytes
    /// already sent since the last yield.
    fn send_ready(&self, mut at_once: usize) -> Result<SendOutcome, CloseReason> {
        loop {
            if at_once >= SEND_STEP_BYTES && !self.out.is_empty() {
                self.blocked.set(true);
                return Ok(SendOutcome::Enough);
            }
            let sent = self.try_send_zero_copy().map(Ok);
            match sent.or_else(|| self.out.gather(SEND_STEP_BYTES, |parts| self.socket.send(parts))) {
                None => break,
                Some(Ok(n)) => {
                    self.note_sent(n);
                    at_once += n;
                }
                Some(Err(e)) if e.kind() == ErrorKind::WouldBlock => {
                    self.blocked.set(true);
                    return Ok(SendOutcome::Blocked);
                }
                Some(Err(e)) if e.kind() == ErrorKind::Interrupted => {}
                Some(Err(_)) => return Err(CloseReason::Socket),
            }
        }
        if let ConnectionPhase::Ending(reason) = self.phase.get()
            && self.out.is_empty()
        {
            self.close_gracefully(reason);
        }
        Ok(SendOutcome::All)
    }

    fn try_send_zero_copy(&self) -> Option<usize> {
        let socket = self.socket.plaintext().filter(|_| self.out.is_sending())?;
        let offer = Offer { bytes_max: self.out.queued_bytes(), may_pin: self.out.may_stay_pinned() };
        socket.try_send_zero_copy(offer, || self.out.share(SPLICE_STEP_BYTES))
    }

    fn note_sent(&self, n: usize) {
        self.net.counters.bytes_out.add(n as u64);
        let now = clock::monotonic();
        self.out.advance(n, now, |timed| self.net.clocks.record_sent(timed, now));
    }

    /// The writer task, which runs while the connection is blocked.
    async fn write_when_ready(self: Rc<Self>) {
        loop {
            let written = std::future::poll_fn(|cx| self.poll_write_front(cx)).await;
            if self.is_closed() {
                return;
            }
            let work = begin_work();
            let sent = match written {
                Ok(n) => {
                    self.marks.active_at.set(clock::monotonic());
                    self.note_sent(n);
                    self.blocked.set(false);
                    n
                }
                Err(e) if e.kind() == ErrorKind::Interrupted => continue,
                Err(_) => return self.close_now(CloseReason::Socket),
            };
            match self.send_ready(sent) {
                Ok(SendOutcome::All) => return,
                Ok(SendOutcome::Blocked | SendOutcome::Enough) => fair(work).await,
                Err(reason) => return self.close_now(reason),
            }
        }
    }

    fn poll_write_front(&self, cx: &mut Context<'_>) -> Poll<std::io::Result<usize>> {
        if let Some(bytes) = self.try_send_zero_copy() {
            return Poll::Ready(Ok(bytes));
        }

        // The outbox is empty only if the connection has closed.
        self.out
            .gather(SEND_STEP_BYTES, |parts| self.socket.poll_send(cx, parts))
            .unwrap_or(Poll::Ready(Ok(0)))
    }
}

impl OutboxSocket for Conn {
    fn flush(self: Rc<Self>) {
        if self.is_closed() || self.blocked.get() {
            return;
        }
        match self.send_ready(0) {
            Ok(SendOutcome::All) => {}
            Ok(sent) => {
                self.net.counters.sends_blocked.add(u64::from(sent == SendOutcome::Blocked));
                spawn(self.write_when_ready()).detach();
            }
            Err(reason) => self.close_now(reason),
        }
    }

    fn close(&self, reason: CloseReason) {
        self.close_now(reason);
    }

    fn round_trip_time(&self) -> Option<Duration> {
        self.socket.tcp().round_trip_time()
    }
}
