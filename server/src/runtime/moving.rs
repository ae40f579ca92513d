//! A connection's socket on its way to another core.

use std::os::fd::OwnedFd;

use crate::tls::TlsSession;

/// The socket, and what its bytes are encrypted with.
#[derive(Debug)]
pub struct MovingSocket {
    /// Open, and served by nobody.
    pub socket: OwnedFd,
    /// `None` for a plain one.
    pub session: Option<Box<TlsSession>>,
}
