//! The receive buffer of a connection.
//!
//! The buffer grows by doubling as bytes arrive, rather than trusting the frame's length prefix. It is allocated at
//! full size only if the client has sent a frame of that size before. While the connection waits for data, an empty
//! buffer is returned to the pool. So is one with only a short partial frame, which is copied out first.

use std::io::ErrorKind;
use std::rc::Rc;
use std::task::Poll;

use super::Net;
use super::conn::Conn;
use super::socket::Socket;
use crate::runtime::{CloseReason, RECEIVE_BYTES_MIN, RECEIVE_BYTES_SMALL, ReceiveWaiter, clock};

/// The largest allocation that a length prefix alone can cause, unless the client has already sent a larger complete
/// frame.
const UNPROVEN_BYTES_MAX: usize = RECEIVE_BYTES_SMALL;

/// A receive buffer doubles whenever a read fills it, up to this size. This lets a busy connection read many frames
/// per system call.
const BUSY_BYTES_MAX: usize = 128 * 1024;

/// A partial frame up to this size is copied out of the receive buffer, so that the buffer can return to the pool
/// until the rest of the frame arrives.
const PARKED_BYTES_MAX: usize = 2 * 1024;

/// Under memory pressure, requests up to this size are copied out of the receive buffer, so that the buffer can
/// return to the pool while the requests are processed.
const PACKED_BYTES_MAX: usize = 8 * 1024;

/// The bytes that a connection has received but not yet consumed.
pub(super) struct Inbox {
    net: Rc<Net>,
    /// The pooled receive buffer, or empty if the connection holds none.
    buf: Vec<u8>,
    start: usize,
    end: usize,
    /// Bytes held outside the pool while `buf` is released: a partial frame of an idle connection, requests being
    /// processed under memory pressure, or requests that migrated from another core.
    parked: Vec<u8>,
    /// The bytes of receive memory reserved for a request larger than [`RECEIVE_BYTES_SMALL`].
    aside: usize,
    /// The connection's entry in the queue of connections that wait to reserve memory for a large request.
    place: Option<ReceiveWaiter>,
    /// The preferred size of the next buffer.
    wish: usize,
    /// The size of the largest complete frame received so far.
    proven: usize,
    /// Whether the last read did not fill the buffer, which means that it drained the socket.
    drained: bool,
}

enum ReceiveOutcome {
    Bytes(usize),
    NoBuffer,
}

impl Inbox {
    /// Creates an inbox that starts with the bytes `received` on another core.
    pub(super) fn new(net: &Rc<Net>, received: Vec<u8>) -> Inbox {
        Inbox {
            net: net.clone(),
            buf: Vec::new(),
            start: 0,
            end: 0,
            parked: received,
            aside: 0,
            place: None,
            wish: RECEIVE_BYTES_MIN,
            proven: 0,
            drained: false,
        }
    }

    /// Returns the unconsumed bytes.
    pub(super) fn bytes(&self) -> &[u8] {
        if self.buf.is_empty() { &self.parked } else { &self.buf[self.start..self.end] }
    }

    /// Discards the first `n` bytes, which form a complete frame.
    pub(super) fn consume(&mut self, n: usize) {
        self.proven = self.proven.max(n);
        if self.buf.is_empty() {
            self.parked.drain(..n);
            return;
        }
        self.start += n;
        assert!(self.start <= self.end, "consumed more than was received");
        if self.start == self.end {
            self.start = 0;
            self.end = 0;
            // Release the memory reserved for large requests if other connections are waiting for it. A connection
            // that is never idle would otherwise keep that memory indefinitely.
            if self.aside > 0 && self.net.buffers.has_waiters(self.aside) {
                self.give_back();
            }
        }
    }

    /// Moves the bytes that migrated from another core into a pooled buffer, waiting for one if necessary.
    pub(super) async fn unpack(&mut self, conn: &Conn) {
        while !self.parked.is_empty() && !conn.is_closed() && !self.make_room(self.parked.len()) {
            self.until_room(conn).await;
        }
    }

    /// Waits until another connection releases receive memory.
    async fn until_room(&self, conn: &Conn) {
        self.net.counters.receive_waits.add(1);
        conn.marks.starved.set(true);
        self.net.buffers.until_released().await;
        conn.marks.starved.set(false);
    }

    /// Ensures that the buffer can take more bytes of a frame whose total size is `need`. Returns false if no memory
    /// is available.
    fn make_room(&mut self, need: usize) -> bool {
        if self.buf.is_empty() {
            let (least, buffers) = (self.parked.len() + 1, &self.net.buffers);
            // Fall back to the smallest usable buffer if the preferred size is unavailable.
            let buf = buffers.take(self.wish.max(least)).or_else(|| buffers.take(least));
            let Some(buf) = buf else { return false };
            self.buf = buf;
            self.buf[..self.parked.len()].copy_from_slice(&self.parked);
            self.start = 0;
            self.end = self.parked.len();
            self.parked = Vec::new();
        }
        if self.start + need <= self.buf.len() && self.end < self.buf.len() {
            return true;
        }
        let have = self.end - self.start;
        let trusted = self.proven.max(UNPROVEN_BYTES_MAX).max(have * 2);
        let target = need.min(trusted);
        if target <= self.buf.len() {
            self.buf.copy_within(self.start..self.end, 0);
        } else {
            if target > RECEIVE_BYTES_SMALL && self.aside < need {
                let aside = self.net.buffers.reserve(&mut self.place, self.aside, need);
                let Some(aside) = aside else { return false };
                self.aside = aside;
            }
            let Some(mut larger) = self.net.buffers.take(target) else { return false };
            larger[..have].copy_from_slice(&self.buf[self.start..self.end]);
            self.net.buffers.recycle(std::mem::replace(&mut self.buf, larger));
        }
        self.start = 0;
        self.end = have;
        assert!(self.end < self.buf.len(), "the buffer of an incomplete frame must have free space");
        true
    }

    /// Releases the receive buffer before a request is processed, if memory is short. A fetch can wait for a long
    /// time, so a thousand waiting fetches would otherwise hold all receive memory.
    pub(super) fn pack_if_tight(&mut self) {
        if self.net.buffers.is_under_pressure() {
            self.park(PACKED_BYTES_MAX);
        }
    }

    fn park(&mut self, bytes_max: usize) {
        let have = self.end - self.start;
        if self.buf.is_empty() || have > bytes_max {
            return;
        }
        self.parked = self.buf[self.start..self.end].to_vec();
        self.give_back();
        self.start = 0;
        self.end = 0;
    }

    fn give_back(&mut self) {
        self.net.buffers.recycle(std::mem::take(&mut self.buf));
        self.net.buffers.release(std::mem::take(&mut self.aside));
    }

    fn note_received(&mut self, n: usize) {
        self.end += n;
        self.drained = self.end < self.buf.len();
        if self.end == self.buf.len() {
            self.wish = (self.wish * 2).min(BUSY_BYTES_MAX);
        } else if n < self.buf.len() / 8 {
            self.wish = (self.wish / 2).max(RECEIVE_BYTES_MIN);
        }
    }

    /// Receives at least one byte of a frame whose total size is `need`. Returns `Ok(0)` at the end of input.
    pub(super) async fn fill(&mut self, conn: &Conn, need: usize) -> Result<usize, CloseReason> {
        // If the last read filled the buffer, more data is probably available, so read directly without going through
        // the ring. A drained socket is polled instead, because glommio may already have started a read on it.
        if !self.drained && self.make_room(need) {
            match conn.socket.receive(&mut self.buf[self.end..]) {
                Ok(n) => {
                    self.note_received(n);
                    return Ok(n);
                }
                Err(e) if matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
                Err(_) => return Err(CloseReason::Socket),
            }
        }
        let mut waited = false;
        loop {
            let got = std::future::poll_fn(|cx| {
                if !self.make_room(need) {
                    return Poll::Ready(Ok(ReceiveOutcome::NoBuffer));
                }
                if std::mem::take(&mut waited) {
                    // Restart the frame's timeout, because the wait for memory was not the client's fault.
                    let now = clock::monotonic();
                    conn.marks.frame_since.set(Some(now));
                    conn.marks.active_at.set(now);
                }
                let end = self.end;
                let polled = conn.socket.poll_receive(cx, &mut self.buf[end..]).map_ok(ReceiveOutcome::Bytes);
                if polled.is_pending() {
                    self.park(PARKED_BYTES_MAX);
                }
                polled
            })
            .await;
            match got {
                Ok(ReceiveOutcome::Bytes(n)) => {
                    self.note_received(n);
                    return Ok(n);
                }
                Ok(ReceiveOutcome::NoBuffer) => {
                    waited = true;
                    self.until_room(conn).await;
                    if conn.is_closed() {
                        return Ok(0);
                    }
                }
                Err(e) if e.kind() == ErrorKind::Interrupted => {}
                Err(_) => return Err(CloseReason::Socket),
            }
        }
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        self.net.buffers.leave_queue(&mut self.place);
        if !self.buf.is_empty() {
            self.give_back();
        }
    }
}
