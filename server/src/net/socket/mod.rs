//! The socket operations of client and inter-broker connections: accept, connect, receive, send and close.
//!
//! | File | Purpose |
//! |---|---|
//! | `bind` | Binds one socket per core and listener |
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
mod on_glommio;
mod ring;
mod tls;

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::task::{Context, Poll};

pub use any_socket::AnySocket;
pub use bind::{BoundSocket, bind, every_interface};
pub use ring::{RingListener, RingSocket};
pub use tls::TlsSocket;

/// Where connections come from, on one core.
#[expect(async_fn_in_trait, reason = "every implementation runs on one thread; no future needs Send")]
pub trait Listener: Sized + 'static {
    /// A connection.
    type Socket: Socket;

    /// Begins to listen. From now on the kernel takes up to `backlog` connections that nobody has accepted yet.
    ///
    /// # Errors
    /// The kernel's.
    fn listen(door: BoundSocket, backlog: i32) -> io::Result<Self>;

    /// The next connection, in the order in which they came, and who it is. It sends without delay, the kernel notices a
    /// peer that is gone without a word, and no child process inherits it.
    ///
    /// # Errors
    /// [`io::ErrorKind::ConnectionAborted`] for one that was gone before it was accepted; the kernel's: there may be no
    /// descriptor left.
    async fn accept(&self) -> io::Result<(Self::Socket, SocketAddr)>;
}

/// A connection: two streams of bytes, each in order, each ending by itself. Dropping it closes it.
///
/// What does not say that it waits never does. One task may wait to receive while another waits to send, no more.
#[expect(async_fn_in_trait, reason = "every implementation runs on one thread; no future needs Send")]
pub trait Socket: Sized + 'static {
    /// A connection on its way to another core.
    type Moving: std::fmt::Debug + Send + 'static;

    /// Connects to a port. What holds for a connection that was accepted holds for this one. Waiting may be given up.
    ///
    /// # Errors
    /// [`io::ErrorKind::ConnectionRefused`] where nobody listens; the kernel's.
    async fn dial(to: SocketAddr) -> io::Result<Self>;

    /// Goes on with a connection of another core, from where that one left off.
    fn adopt(connection: Self::Moving) -> Self;

    /// The connection for another core. This value may be dropped then without ending it.
    ///
    /// # Errors
    /// If no descriptor is left, or zero-copy sends still pin this core's buffers.
    fn hand_over(&self) -> io::Result<Self::Moving>;

    /// Takes what is there, as far as it fits; 0 at the end of input, however often it is asked.
    ///
    /// # Errors
    /// [`io::ErrorKind::WouldBlock`] where nothing is there yet; the connection's.
    fn receive(&self, into: &mut [u8]) -> io::Result<usize>;

    /// As `receive`, and waits until something is there. Given up, it has taken nothing.
    ///
    /// # Errors
    /// The connection's.
    fn poll_receive(&self, cx: &mut Context<'_>, into: &mut [u8]) -> Poll<io::Result<usize>>;

    /// Sends these parts one after the other, as far as the kernel has room for them: how many bytes it took. They arrive
    /// also if the connection is closed right after.
    ///
    /// # Errors
    /// [`io::ErrorKind::WouldBlock`] where there is no room at all; the connection's.
    fn send(&self, parts: &[IoSlice<'_>]) -> io::Result<usize>;

    /// As `send`, and waits until there is room. It may take less than there is room for.
    ///
    /// # Errors
    /// The connection's.
    fn poll_send(&self, cx: &mut Context<'_>, parts: &[IoSlice<'_>]) -> Poll<io::Result<usize>>;

    /// Ends the input behind what is here, also for who waits for it. Sending goes on.
    fn stop_receiving(&self);

    /// Ends both directions. Who waits sees the end: of input, or an error where it sends.
    fn close(&self);
}
