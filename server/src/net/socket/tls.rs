//! A socket whose bytes are encrypted.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice};
use std::net::SocketAddr;
use std::rc::Rc;
use std::task::{Context, Poll};

use auth::rustls::pki_types::CertificateDer;

use super::{RingSocket, Socket};
use crate::runtime::{MovingSocket, begin_work, fair};
use crate::tls::TlsSession;

thread_local! {
    /// Handshakes take turns: however many there are, a request of another client waits for one signature at a time.
    static HANDSHAKES: Rc<futures_util::lock::Mutex<()>> = Rc::default();
}

/// A connection whose bytes are encrypted.
#[derive(Debug)]
pub struct TlsSocket {
    under: RingSocket,
    /// `None` once it went to another core.
    session: RefCell<Option<Box<TlsSession>>>,
}

/// A poll as a call that never waits.
fn at_once<T>(polled: Poll<io::Result<T>>) -> io::Result<T> {
    match polled {
        Poll::Ready(done) => done,
        Poll::Pending => Err(ErrorKind::WouldBlock.into()),
    }
}

/// The other way round: whoever would have to wait is woken by what was polled.
fn polled<T>(done: io::Result<T>) -> Poll<io::Result<T>> {
    match done {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Poll::Pending,
        done => Poll::Ready(done),
    }
}

impl TlsSocket {
    /// One over a plain connection.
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

    /// Whether both ends have still to agree.
    #[must_use]
    pub fn is_new(&self) -> bool {
        self.session.borrow().as_ref().is_some_and(|session| session.is_new())
    }

    /// Waits until both ends have agreed.
    ///
    /// # Errors
    /// The other end does not fit, or is gone.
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
                // Its answer; also why it ends.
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

    /// The certificate that the other end showed.
    #[must_use]
    pub fn certificate(&self) -> Option<CertificateDer<'static>> {
        self.session.borrow().as_ref()?.certificate().cloned()
    }
}

impl Socket for TlsSocket {
    type Moving = MovingSocket;

    async fn dial(_: SocketAddr) -> io::Result<TlsSocket> {
        // Whoever dials says by which certificates it trusts: see [`TlsSocket::new`].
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
            // The protocol may have something to say by itself. Nobody waits for that: who sends would lose its wake-up.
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
