//! The socket and send path of a client connection.
//!
//! Responses that are ready are batched into one `sendmsg`. A writer task is spawned only when the socket would block
//! or the connection must yield to other tasks. It exits once the queued responses have been sent.

use std::cell::Cell;
use std::io::ErrorKind;
use std::rc::Rc;
use std::task::{Context, Poll};

use base::{Instant, Signal};
use runtime::executor::spawn;

use super::Net;
use super::socket::{AnySocket, RingSocket, Socket};
use crate::runtime::{Client, CloseReason, Outbox, OutboxSocket, begin_work, clock, fair, is_writing};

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

/// The number of bytes that a connection sends before yielding to other tasks. The limit is needed because one
/// response can be fifty times as large.
const SENT_AT_ONCE_MAX: usize = 2 * 1024 * 1024;

/// The number of bytes that a connection sends before yielding while the core is committing writes. Always using this
/// lower limit would cost consumers a third of their throughput.
const SENT_BESIDE_COMMITS_MAX: usize = 256 * 1024;

fn sent_at_once_max() -> usize {
    if is_writing() { SENT_BESIDE_COMMITS_MAX } else { SENT_AT_ONCE_MAX }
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
    /// The stream position that the client has acknowledged, and when that position was first observed. Set only
    /// while zero-copy sends pin buffers.
    acknowledged: Cell<Option<(u64, Instant)>>,
    pub(super) marks: ConnectionActivity,
}

/// The activity of a connection, which the timeout check uses.
pub(super) struct ConnectionActivity {
    /// When data was last received, or sent after a stall.
    pub(super) active_at: Cell<Instant>,
    /// When the current incomplete frame began. For the first frame, this is when the connection was opened.
    pub(super) frame_since: Cell<Option<Instant>>,
    /// The expected size of the incomplete frame in bytes, or 0 if it is unknown.
    pub(super) frame_bytes: Cell<usize>,
    /// The bytes received so far of the incomplete frame.
    pub(super) frame_received: Cell<usize>,
    /// When the connection was opened. `None` once its handshake and authentication are complete.
    pub(super) unauthenticated_since: Cell<Option<Instant>>,
    /// Whether a complete frame has ever been received.
    pub(super) greeted: Cell<bool>,
    /// Whether the connection is waiting for receive memory that other connections hold.
    pub(super) starved: Cell<bool>,
    /// When the socket's send buffer became full, if it still is.
    pub(super) blocked_since: Cell<Option<Instant>>,
    /// Whether a request is being processed.
    pub(super) busy: Cell<bool>,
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
            acknowledged: Cell::new(None),
            marks: ConnectionActivity {
                active_at: Cell::new(now),
                frame_since: Cell::new(Some(now)),
                starved: Cell::new(false),
                frame_bytes: Cell::new(0),
                frame_received: Cell::new(0),
                unauthenticated_since: Cell::new(Some(now)),
                greeted: Cell::new(false),
                blocked_since: Cell::new(None),
                busy: Cell::new(false),
            },
        });
        let weak = Rc::downgrade(&conn);
        conn.out.attach(weak);
        conn
    }

    pub(super) fn is_closed(&self) -> bool {
        self.phase.get() == ConnectionPhase::Closed
    }

    /// Returns whether the connection has no request in progress and no data to send.
    pub(super) fn is_quiet(&self) -> bool {
        !self.marks.busy.get() && self.out.is_empty() && self.acknowledged.get().is_none()
    }

    /// Checks how much zero-copy data the client has acknowledged, and returns the time at which that amount last
    /// changed.
    pub(super) fn sample_pinned_progress(&self, now: Instant) -> Option<Instant> {
        let position = self.socket.plaintext().and_then(RingSocket::acknowledged_while_pinned);
        if position != self.acknowledged.get().map(|(position, _)| position) {
            self.acknowledged.set(position.map(|position| (position, now)));
        }
        self.acknowledged.get().map(|(_, since)| since)
    }

    /// Waits until the client has acknowledged all zero-copy sends, or [`Conn::close_now`] is called.
    pub(super) async fn until_released(&self) {
        if let Some(socket) = self.socket.plaintext() {
            socket.until_released().await;
        }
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
        if let Some(socket) = self.socket.plaintext() {
            socket.reset_if_pinned();
        }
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
        self.net.counters.moves.add(1);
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
        let most = sent_at_once_max();
        loop {
            if at_once >= most && !self.out.is_empty() {
                self.blocked.set(true);
                return Ok(SendOutcome::Enough);
            }
            let sent = self.try_send_zero_copy(most).map(Ok);
            match sent.or_else(|| self.out.gather(most, |parts| self.socket.send(parts))) {
                None => break,
                Some(Ok(n)) => {
                    self.note_sent(n);
                    at_once += n;
                }
                Some(Err(e)) if e.kind() == ErrorKind::WouldBlock => {
                    self.blocked.set(true);
                    self.marks.blocked_since.set(Some(clock::monotonic()));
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

    fn try_send_zero_copy(&self, bytes_max: usize) -> Option<usize> {
        self.socket.plaintext()?.try_send_zero_copy(self.out.queued_bytes(), || self.out.share(bytes_max))
    }

    fn note_sent(&self, n: usize) {
        self.net.counters.bytes_out.add(n as u64);
        let now = clock::monotonic();
        self.out.advance(n, |timed| self.net.clocks.record_sent(timed, now));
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
                    self.marks.blocked_since.set(None);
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
        let bytes_max = sent_at_once_max();
        if let Some(bytes) = self.try_send_zero_copy(bytes_max) {
            return Poll::Ready(Ok(bytes));
        }
        // The outbox is empty only if the connection has closed.
        self.out.gather(bytes_max, |parts| self.socket.poll_send(cx, parts)).unwrap_or(Poll::Ready(Ok(0)))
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
}
