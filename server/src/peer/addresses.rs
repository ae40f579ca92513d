//! Accepts on, and connects to, the addresses of one host name.

use std::cell::RefCell;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;
use std::{fmt, io};

use futures_util::FutureExt;
use futures_util::stream::{LocalBoxStream, StreamExt, unfold};
use runtime::executor::sleep;

use crate::net::socket::{BoundSocket, Listener, RingListener, RingSocket, Socket};

/// The time within which every address gets its attempt. It leaves most of the handshake timeout to the last one.
const ATTEMPTS_START_WITHIN: Duration = Duration::from_millis(500);

/// A connection and its remote address.
type ConnectResult = io::Result<(RingSocket, SocketAddr)>;

/// A core's inter-broker listening sockets. Each is a stream that keeps its pending `accept`, because cancelling an
/// `accept` on glommio's rings can lose a connection.
pub(super) struct PeerListeners(RefCell<Vec<LocalBoxStream<'static, ConnectResult>>>);

impl PeerListeners {
    pub(super) fn listen(sockets: Vec<BoundSocket>, backlog: i32) -> io::Result<PeerListeners> {
        let mut streams = Vec::new();
        for socket in sockets {
            let accept = |listener: RingListener| async move {
                let accepted = listener.accept().await;
                Some((accepted, listener))
            };
            streams.push(unfold(RingListener::listen(socket, backlog)?, accept).boxed_local());
        }
        Ok(PeerListeners(RefCell::new(streams)))
    }

    /// Accepts the next connection on any socket.
    pub(super) async fn accept(&self) -> ConnectResult {
        poll_fn(|cx| {
            let mut streams = self.0.borrow_mut();
            for _ in 0..streams.len() {
                // The sockets take turns, so that a busy one cannot starve the others.
                streams.rotate_left(1);
                if let Poll::Ready(Some(accepted)) = streams[0].poll_next_unpin(cx) {
                    return Poll::Ready(accepted);
                }
            }
            Poll::Pending
        })
        .await
    }
}

impl fmt::Debug for PeerListeners {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerListeners").finish_non_exhaustive()
    }
}

/// Returns the first connection that succeeds, or the last error. A firewall may drop the packets to one address, so
/// the next attempt starts after a failure or a short delay, while the earlier attempts continue.
pub(super) async fn connect_to_any(addresses: &[SocketAddr]) -> ConnectResult {
    let delay = ATTEMPTS_START_WITHIN / addresses.len().max(1) as u32;
    let (mut untried, mut attempts) = (addresses.iter(), Vec::new());
    let mut last_error = io::Error::from(io::ErrorKind::NotFound);

    loop {
        if let Some(&address) = untried.next() {
            attempts.push((Box::pin(RingSocket::dial(address)), address));
        }
        if attempts.is_empty() {
            return Err(last_error);
        }

        let mut next_attempt = pin!(sleep(delay));
        let finished = poll_fn(|cx| {
            for (index, (attempt, _)) in attempts.iter_mut().enumerate() {
                if let Poll::Ready(result) = attempt.poll_unpin(cx) {
                    return Poll::Ready(Some((index, result)));
                }
            }
            if untried.as_slice().is_empty() {
                Poll::Pending
            } else {
                next_attempt.poll_unpin(cx).map(|()| None)
            }
        });
        let Some((index, result)) = finished.await else { continue };

        let (_, address) = attempts.remove(index);
        match result {
            Ok(socket) => return Ok((socket, address)),
            Err(error) => last_error = error,
        }
    }
}
