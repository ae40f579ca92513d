//! The socket operations of client and inter-broker connections: accept, connect, receive, send and close.
//!
//! | File | Purpose |
//! |---|---|
//! | `bind` | Binds one socket per core and listener |
//! | `client_ports` | Closes connections from another thread when a shard hangs |
//! | `ring` | Listeners and connections on the executor's io_uring or epoll |
//! | `on_glommio` | The fallback for executors that use glommio's rings |
//! | `tls` | TLS connections |
//! | `any_socket` | A connection that is either plaintext or TLS |
//!
//! [`Listener`] and [`Socket`] define the contract that the rest of `net` relies on. `server/tests/it/sockets` tests
//! each rule against every implementation, so the I/O backend can be replaced. The admin endpoint uses blocking `std`
//! sockets on its own thread instead, because it must respond even when a core is stuck.

mod any_socket;
mod bind;
mod client_ports;
mod on_glommio;
mod ring;
mod tls;

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::task::{Context, Poll};

pub use any_socket::AnySocket;
pub use bind::{BoundSocket, bind, every_interface};
pub(crate) use client_ports::ClientPorts;
pub use ring::{RingListener, RingSocket};
pub use tls::TlsSocket;

/// A listening socket on one core.
#[expect(async_fn_in_trait, reason = "every implementation runs on one thread; no future needs Send")]
pub trait Listener: Sized + 'static {
    /// The type of accepted connections.
    type Socket: Socket;

    /// Starts listening. The kernel then queues up to `backlog` connections until they are accepted.
    ///
    /// # Errors
    /// If the system call fails.
    fn listen(door: BoundSocket, backlog: i32) -> io::Result<Self>;

    /// Accepts the next connection in arrival order, and returns it with the peer's address. The socket has
    /// `TCP_NODELAY`, keepalive and close-on-exec enabled.
    ///
    /// # Errors
    /// [`io::ErrorKind::ConnectionAborted`] if the peer disconnected before it was accepted. Otherwise an OS error,
    /// for example if no file descriptor is left.
    async fn accept(&self) -> io::Result<(Self::Socket, SocketAddr)>;
}

/// A connection with two ordered byte streams that can end independently. Dropping it closes the connection.
///
/// Methods never wait unless their documentation says so. At most one task may wait to receive, and one to send.
#[expect(async_fn_in_trait, reason = "every implementation runs on one thread; no future needs Send")]
pub trait Socket: Sized + 'static {
    /// The state of a connection while it migrates to another core.
    type Moving: std::fmt::Debug + Send + 'static;

    /// Connects to `to`, with the same socket options as an accepted connection. The future can be cancelled.
    ///
    /// # Errors
    /// [`io::ErrorKind::ConnectionRefused`] if nothing listens at that address, or another OS error.
    async fn dial(to: SocketAddr) -> io::Result<Self>;

    /// Resumes a connection that migrated from another core.
    fn adopt(connection: Self::Moving) -> Self;

    /// Prepares the connection for migration to another core. Dropping `self` afterwards does not close the
    /// connection.
    ///
    /// # Errors
    /// If no descriptor is left, or zero-copy sends still pin this core's buffers.
    fn hand_over(&self) -> io::Result<Self::Moving>;

    /// Reads the available bytes into `into`. At the end of input, every call returns 0.
    ///
    /// # Errors
    /// [`io::ErrorKind::WouldBlock`] if no data is available, or a connection error.
    fn receive(&self, into: &mut [u8]) -> io::Result<usize>;

    /// Like `receive`, but waits for data. Abandoning a pending call loses no data.
    ///
    /// # Errors
    /// If the connection fails.
    fn poll_receive(&self, cx: &mut Context<'_>, into: &mut [u8]) -> Poll<io::Result<usize>>;

    /// Sends as much of `parts` as the kernel accepts, in order, and returns the number of bytes. Those bytes are
    /// delivered even if the connection is closed immediately afterwards.
    ///
    /// # Errors
    /// [`io::ErrorKind::WouldBlock`] if the send buffer is full, or a connection error.
    fn send(&self, parts: &[IoSlice<'_>]) -> io::Result<usize>;

    /// Like `send`, but waits for space in the send buffer. It may send fewer bytes than would fit.
    ///
    /// # Errors
    /// If the connection fails.
    fn poll_send(&self, cx: &mut Context<'_>, parts: &[IoSlice<'_>]) -> Poll<io::Result<usize>>;

    /// Shuts down the read side. Data that has already arrived can still be read, and a waiting reader then sees the
    /// end of input. Sending is unaffected.
    fn stop_receiving(&self);

    /// Shuts down both directions. A waiting reader sees the end of input, and a waiting sender gets an error.
    fn close(&self);
}
