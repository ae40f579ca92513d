//! TLS on top of a plaintext socket.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice};
use std::net::SocketAddr;
use std::rc::Rc;
use std::task::{Context, Poll};

use super::{RingSocket, Socket};
use crate::runtime::{MovingSocket, begin_work, fair};
use crate::tls::{PeerCertificates, TlsSession};

thread_local! {
    /// Serializes the TLS handshakes on a core, so that other clients' requests are delayed by at most one signing
    /// operation at a time.
    static HANDSHAKES: Rc<futures_util::lock::Mutex<()>> = Rc::default();
}

/// A TLS connection.
#[derive(Debug)]
pub struct TlsSocket {
    under: RingSocket,
    /// `None` after the connection has migrated to another core.
    session: RefCell<Option<Box<TlsSession>>>,
}

/// Converts `Poll::Pending` into a `WouldBlock` error.
fn at_once<T>(polled: Poll<io::Result<T>>) -> io::Result<T> {
    match polled {
        Poll::Ready(done) => done,
        Poll::Pending => Err(ErrorKind::WouldBlock.into()),
    }
}

/// Converts a `WouldBlock` error into `Poll::Pending`. The inner poll must already have registered the waker.
fn polled<T>(done: io::Result<T>) -> Poll<io::Result<T>> {
    match done {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Poll::Pending,
        done => Poll::Ready(done),
    }
}

impl TlsSocket {
    /// Wraps a plaintext connection in a TLS session.
    #[must_use]
    pub fn new(under: RingSocket, session: TlsSession) -> TlsSocket {
        TlsSocket { under, session: RefCell::new(Some(Box::new(session))) }
    }

    fn with<T>(&self, act: impl FnOnce(&mut TlsSession) -> io::Result<T>) -> io::Result<T> {
        match &mut *self.session.borrow_mut() {
            Some(session) => act(session),
            None => Err(ErrorKind::NotConnected.into()),
        }
    }

    pub(super) fn tcp(&self) -> &RingSocket {
        &self.under
    }

    pub(super) fn unread_bytes(&self) -> usize {
        self.under.unread_bytes()
            + self.session.borrow().as_ref().map_or(0, |session| session.buffered_bytes())
    }

    /// Returns whether the handshake is still incomplete.
    #[must_use]
    pub fn is_new(&self) -> bool {
        self.session.borrow().as_ref().is_some_and(|session| session.is_new())
    }

    /// Completes the TLS handshake.
    ///
    /// # Errors
    /// If the handshake fails or the peer disconnects.
    pub async fn greet(&self) -> io::Result<()> {
        while self.is_new() {
            self.flush().await?;
            poll_fn(|cx| {
                polled(
                    self.with(|session| session.hear(&mut |into| at_once(self.under.poll_receive(cx, into)))),
                )
            })
            .await?;
            let turns = HANDSHAKES.with(Rc::clone);
            let _turn = turns.lock().await;
            let work = begin_work();
            let greeted = self.with(|session| {
                let greeted = session.greet();
                // Send the next handshake message, or the alert if the handshake failed.
                let _ = session.flush(&mut |parts| self.under.send(parts));
                greeted
            });
            fair(work).await;
            greeted?;
        }
        self.flush().await
    }

    async fn flush(&self) -> io::Result<()> {
        poll_fn(|cx| {
            polled(self.with(|session| session.flush(&mut |parts| at_once(self.under.poll_send(cx, parts)))))
        })
        .await
    }

    /// Returns the certificates that the peer presented.
    #[must_use]
    pub fn peer(&self) -> Option<PeerCertificates> {
        self.session.borrow().as_ref()?.peer().cloned()
    }
}

impl Socket for TlsSocket {
    type Moving = MovingSocket;

    async fn dial(_: SocketAddr) -> io::Result<TlsSocket> {
        // A TLS client needs a trust configuration, so it must use [`TlsSocket::new`] instead.
        Err(ErrorKind::Unsupported.into())
    }

    fn adopt(MovingSocket { socket, session }: MovingSocket) -> TlsSocket {
        TlsSocket { under: RingSocket::adopt(socket), session: RefCell::new(session) }
    }

    fn hand_over(&self) -> io::Result<MovingSocket> {
        let socket = self.under.hand_over()?;
        let session = self.session.take().ok_or(ErrorKind::NotConnected)?;
        Ok(MovingSocket { socket, session: Some(session) })
    }

    fn receive(&self, into: &mut [u8]) -> io::Result<usize> {
        self.with(|session| {
            let received = session.receive(into, &mut |into| self.under.receive(into));
            let _ = session.flush(&mut |parts| self.under.send(parts));
            received
        })
    }

    fn poll_receive(&self, cx: &mut Context<'_>, into: &mut [u8]) -> Poll<io::Result<usize>> {
        polled(self.with(|session| {
            let received = session.receive(into, &mut |into| at_once(self.under.poll_receive(cx, into)));
            // TLS may have its own messages to send. Send them without waiting, because registering this waker would
            // replace that of the sending task.
            let _ = session.flush(&mut |parts| self.under.send(parts));
            received
        }))
    }

    fn send(&self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        self.with(|session| session.send(parts, &mut |parts| self.under.send(parts)))
    }

    fn poll_send(&self, cx: &mut Context<'_>, parts: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        polled(
            self.with(|session| session.send(parts, &mut |parts| at_once(self.under.poll_send(cx, parts)))),
        )
    }

    fn stop_receiving(&self) {
        self.under.stop_receiving();
    }

    fn close(&self) {
        let _ = self.with(|session| {
            session.end(&mut |parts| self.under.send(parts));
            Ok(())
        });
        self.under.close();
    }
}
