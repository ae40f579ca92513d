//! The state of a socket while it migrates to another core.

use std::os::fd::OwnedFd;

use crate::tls::TlsSession;

/// A migrating socket and its TLS session.
#[derive(Debug)]
pub struct MovingSocket {
    /// The open socket, which no core is currently serving.
    pub socket: OwnedFd,
    /// The TLS session, or `None` for a plaintext connection.
    pub session: Option<Box<TlsSession>>,
}
