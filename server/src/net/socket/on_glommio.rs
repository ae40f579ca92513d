//! Sockets for a core that uses glommio's rings. glommio does not expose readiness events, so all operations that
//! wait go through its own socket types.

use std::cell::RefCell;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, IntoRawFd, OwnedFd};
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_io::{AsyncRead, AsyncWrite};
use glommio::net::{TcpListener, TcpStream};
use rustix::io::{FdFlags, fcntl_setfd};

/// A listening socket.
#[derive(Debug)]
pub(super) struct Port(Box<TcpListener>);

impl Port {
    pub(super) fn new(listening: socket2::Socket) -> Port {
        // SAFETY: the descriptor is a listening socket, and its ownership is transferred to the listener.
        Port(Box::new(unsafe { TcpListener::from_raw_fd(listening.into_raw_fd()) }))
    }

    /// Accepts the next connection. The peer's address is `None` if it has already disconnected.
    pub(super) async fn accept(&self) -> io::Result<(Stream, Option<SocketAddr>)> {
        let stream = self.0.accept().await?;
        let peer = stream.peer_addr().ok();
        Ok((Stream::of(stream)?, peer))
    }
}

/// A connected socket.
#[derive(Debug)]
pub(super) struct Stream(Box<RefCell<TcpStream>>);

impl Stream {
    fn of(stream: TcpStream) -> io::Result<Stream> {
        let stream = Stream(Box::new(RefCell::new(stream)));
        fcntl_setfd(&stream, FdFlags::CLOEXEC)?;
        Ok(stream)
    }

    pub(super) fn adopt(connected: OwnedFd) -> Stream {
        // SAFETY: the descriptor is a connected socket, and its ownership is transferred to the stream.
        Stream(Box::new(RefCell::new(unsafe { TcpStream::from_raw_fd(connected.into_raw_fd()) })))
    }

    pub(super) async fn dial(to: SocketAddr) -> io::Result<Stream> {
        Stream::of(TcpStream::connect(to).await?)
    }

    pub(super) fn poll_receive(&self, cx: &mut Context<'_>, into: &mut [u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.0.borrow_mut()).poll_read(cx, into)
    }

    /// Waits for space in the send buffer, and sends from the first non-empty part only.
    pub(super) fn poll_send(&self, cx: &mut Context<'_>, parts: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        let first = parts.iter().find(|part| !part.is_empty()).map_or(&[][..], |part| part);
        Pin::new(&mut *self.0.borrow_mut()).poll_write(cx, first)
    }
}

impl AsFd for Stream {
    fn as_fd(&self) -> BorrowedFd<'_> {
        // SAFETY: the stream owns the descriptor, is never replaced, and lives as long as `self`.
        unsafe { BorrowedFd::borrow_raw(self.0.borrow().as_raw_fd()) }
    }
}
