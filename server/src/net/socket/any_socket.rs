//! A socket that is either plaintext or TLS.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::task::{Context, Poll};

use auth::rustls::pki_types::CertificateDer;

use super::{RingSocket, Socket, TlsSocket};
use crate::runtime::MovingSocket;
use crate::tls::{PeerCertificates, ReloadableTls, TlsSession};

/// A plaintext or TLS connection.
#[derive(Debug)]
pub enum AnySocket {
    /// A plaintext connection.
    Plain(RingSocket),
    /// A TLS connection.
    Tls(TlsSocket),
}

macro_rules! either {
    ($self:expr, $socket:ident => $do:expr) => {
        match $self {
            AnySocket::Plain($socket) => $do,
            AnySocket::Tls($socket) => $do,
        }
    };
}

impl AnySocket {
    /// Wraps an accepted socket, using TLS if `keys` is set.
    ///
    /// # Errors
    /// If the TLS configuration is invalid.
    pub fn accepted(socket: RingSocket, keys: Option<&ReloadableTls>) -> io::Result<AnySocket> {
        let Some(keys) = keys else { return Ok(AnySocket::Plain(socket)) };
        Ok(AnySocket::Tls(TlsSocket::new(socket, TlsSession::server(keys.current())?)))
    }

    /// Returns the socket unless it uses TLS. Only plaintext connections can send without copying.
    pub fn plaintext(&self) -> Option<&RingSocket> {
        match self {
            AnySocket::Plain(socket) => Some(socket),
            AnySocket::Tls(_) => None,
        }
    }

    /// Returns the TCP connection, which carries ciphertext if the socket uses TLS.
    pub fn tcp(&self) -> &RingSocket {
        match self {
            AnySocket::Plain(socket) => socket,
            AnySocket::Tls(socket) => socket.tcp(),
        }
    }

    /// Returns the bytes that have arrived but have not been read. With TLS, they include the records' overhead.
    pub fn unread_bytes(&self) -> usize {
        either!(self, socket => socket.unread_bytes())
    }

    /// Completes the TLS handshake, if any, and returns the peer's certificate.
    ///
    /// # Errors
    /// If the handshake fails or the peer disconnects.
    pub async fn greet(&self) -> io::Result<Option<CertificateDer<'static>>> {
        match self {
            AnySocket::Plain(_) => Ok(None),
            AnySocket::Tls(socket) => socket.greet().await.map(|()| Some(socket.peer()?.certificate)),
        }
    }

    /// Returns the peer's certificates, once a TLS handshake has accepted them.
    pub fn peer(&self) -> Option<PeerCertificates> {
        match self {
            AnySocket::Plain(_) => None,
            AnySocket::Tls(socket) => socket.peer(),
        }
    }
}

impl Socket for AnySocket {
    type Moving = MovingSocket;

    async fn dial(to: SocketAddr) -> io::Result<AnySocket> {
        RingSocket::dial(to).await.map(AnySocket::Plain)
    }

    fn adopt(moving: MovingSocket) -> AnySocket {
        match moving {
            MovingSocket { socket, session: None } => AnySocket::Plain(RingSocket::adopt(socket)),
            moving => AnySocket::Tls(TlsSocket::adopt(moving)),
        }
    }

    fn hand_over(&self) -> io::Result<MovingSocket> {
        match self {
            AnySocket::Plain(socket) => {
                socket.hand_over().map(|socket| MovingSocket { socket, session: None })
            }
            AnySocket::Tls(socket) => socket.hand_over(),
        }
    }

    fn receive(&self, into: &mut [u8]) -> io::Result<usize> {
        either!(self, socket => socket.receive(into))
    }

    fn poll_receive(&self, cx: &mut Context<'_>, into: &mut [u8]) -> Poll<io::Result<usize>> {
        either!(self, socket => socket.poll_receive(cx, into))
    }

    fn send(&self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        either!(self, socket => socket.send(parts))
    }

    fn poll_send(&self, cx: &mut Context<'_>, parts: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        either!(self, socket => socket.poll_send(cx, parts))
    }

    fn stop_receiving(&self) {
        either!(self, socket => socket.stop_receiving());
    }

    fn close(&self) {
        either!(self, socket => socket.close());
    }
}
