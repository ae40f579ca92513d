//! Reads from a connection's socket into its [`Inbox`].

use std::future::poll_fn;
use std::io::ErrorKind;
use std::task::Poll;
use std::time::Duration;

use base::Instant;

use super::conn::{Conn, ReaderState};
use super::socket::Socket;
use crate::runtime::{CloseReason, Inbox, InboxSocket, clock};

/// The receiving half of a connection.
pub(super) struct Receiver {
    pub(super) inbox: Inbox,
    /// Whether the last read did not fill the buffer, which means that it drained the socket.
    drained: bool,
}

impl InboxSocket for Conn {
    fn unread_bytes(&self) -> Option<usize> {
        (!self.is_closed()).then(|| self.socket.unread_bytes())
    }

    fn round_trip_time(&self) -> Option<Duration> {
        self.socket.tcp().round_trip_time()
    }

    fn now(&self) -> Instant {
        clock::monotonic()
    }

    async fn sleep(&self, time: Duration) {
        runtime::executor::sleep(time).await;
    }
}

impl Receiver {
    /// Creates a receiver that starts with the bytes `received` on another core.
    pub(super) fn new(conn: &Conn, received: Vec<u8>) -> Receiver {
        Receiver { inbox: Inbox::new(conn.net.buffers.clone(), received), drained: false }
    }

    /// Receives at least one byte of a frame whose total size is `need`. Returns false at the end of input.
    pub(super) async fn fill(&mut self, conn: &Conn, need: usize) -> Result<bool, CloseReason> {
        let now = clock::monotonic();
        conn.marks.active_at.set(now);
        self.inbox.expect_more(now);
        let n = loop {
            match self.receive(conn, need).await {
                Some(Ok(n)) => break n,
                Some(Err(error)) if error.kind() == ErrorKind::Interrupted => {}
                Some(Err(_)) => return Err(CloseReason::Socket),
                None => {
                    let waiting = conn.marks.reader.replace(ReaderState::Busy);
                    conn.net.counters.receive_waits.add(1);
                    // Box the future, which would otherwise enlarge the task of every connection.
                    if !Box::pin(self.inbox.reserve(need, conn)).await {
                        return Ok(false);
                    }
                    conn.marks.reader.set(waiting);
                }
            }
        };
        let now = clock::monotonic();
        self.drained = !self.inbox.add_received(n, need, now);
        conn.net.counters.bytes_in.add(n as u64);
        conn.out.set_arrived(now);
        Ok(n > 0)
    }

    /// Waits for data. Returns `None` if the inbox has no space for it.
    async fn receive(&mut self, conn: &Conn, need: usize) -> Option<std::io::Result<usize>> {
        // If the last read filled the buffer, more data is probably available, so read directly without going through
        // the ring. A drained socket is polled instead, because glommio may already have started a read on it.
        if !self.drained {
            match conn.socket.receive(self.inbox.space(need)?) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                received => return Some(received),
            }
        }
        poll_fn(|cx| {
            let Some(space) = self.inbox.space(need) else { return Poll::Ready(None) };
            let polled = conn.socket.poll_receive(cx, space);
            if polled.is_pending() {
                self.inbox.park();
                conn.marks.reservation.replace(self.inbox.reservation());
            }
            polled.map(Some)
        })
        .await
    }
}
