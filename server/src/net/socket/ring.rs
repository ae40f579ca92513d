//! Sockets on the core's ring. What can be done at once is a plain call; the ring tells when there is something to do.

use std::cell::Cell;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::{AsFd, OwnedFd};
use std::task::{Context, Poll, ready};

use rustix::net::{RecvFlags, SendAncillaryBuffer, SendFlags, Shutdown, SocketFlags};
use socket2::{Domain, Protocol, Type};
use store::runtime::Readiness;

use super::{Door, Listener, Socket};

/// A listening socket.
#[derive(Debug)]
pub struct RingListener {
    fd: OwnedFd,
    comes: Readiness,
}

/// A connection.
#[derive(Debug)]
pub struct RingSocket {
    // Dropped in this order: the ring lets go of the socket before it is closed.
    receives: Readiness,
    sends: Readiness,
    /// The last receive left room in its buffer: there was nothing more.
    drained: Cell<bool>,
    fd: OwnedFd,
}

/// Tries a call that never waits, and waits as long as there is nothing to do for it. While the ring has still to say that there is
/// something, trying is a waste.
fn poll_call<T>(
    socket: &OwnedFd,
    ready: &Readiness,
    cx: &mut Context<'_>,
    mut call: impl FnMut() -> io::Result<T>,
) -> Poll<io::Result<T>> {
    if ready.is_awaited() {
        ready!(ready.poll(socket.as_fd(), cx));
    }
    loop {
        match call() {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => ready!(ready.poll(socket.as_fd(), cx)),
            done => return Poll::Ready(done),
        }
    }
}

impl Listener for RingListener {
    type Socket = RingSocket;

    fn listen(door: Door, backlog: i32) -> io::Result<RingListener> {
        let socket = door.into_socket();
        socket.listen(backlog)?;
        socket.set_nonblocking(true)?;
        Ok(RingListener { fd: socket.into(), comes: Readiness::to_receive() })
    }

    async fn accept(&self) -> io::Result<(RingSocket, SocketAddr)> {
        const FLAGS: SocketFlags = SocketFlags::NONBLOCK.union(SocketFlags::CLOEXEC);
        let accept = || Ok(rustix::net::acceptfrom_with(&self.fd, FLAGS)?);
        let (fd, peer) = poll_fn(|cx| poll_call(&self.fd, &self.comes, cx, accept)).await?;
        let peer = peer.and_then(|peer| SocketAddr::try_from(peer).ok());
        let (Some(peer), Ok(socket)) = (peer, RingSocket::new(fd)) else {
            return Err(io::ErrorKind::ConnectionAborted.into());
        };
        Ok((socket, peer))
    }
}

impl RingSocket {
    /// A connected socket that never waits.
    fn new(fd: OwnedFd) -> io::Result<RingSocket> {
        rustix::net::sockopt::set_tcp_nodelay(&fd, true)?;
        // Best effort, as in Kafka.
        let _ = rustix::net::sockopt::set_socket_keepalive(&fd, true);
        Ok(RingSocket::of(fd))
    }

    fn of(fd: OwnedFd) -> RingSocket {
        RingSocket {
            receives: Readiness::to_receive(),
            sends: Readiness::to_send(),
            drained: Cell::new(false),
            fd,
        }
    }
}

impl Socket for RingSocket {
    type Moving = OwnedFd;

    async fn dial(to: SocketAddr) -> io::Result<RingSocket> {
        let socket = socket2::Socket::new(Domain::for_address(to), Type::STREAM, Some(Protocol::TCP))?;
        socket.set_nonblocking(true)?;
        match socket.connect(&to.into()) {
            Err(error) if error.raw_os_error() == Some(libc::EINPROGRESS) => {
                let connected = Readiness::to_send();
                poll_fn(|cx| connected.poll(socket.as_fd(), cx)).await;
                socket.take_error()?.map_or(Ok(()), Err)?;
            }
            done => done?,
        }
        RingSocket::new(socket.into())
    }

    fn adopt(connection: OwnedFd) -> RingSocket {
        RingSocket::of(connection)
    }

    fn hand_over(&self) -> io::Result<OwnedFd> {
        self.fd.try_clone()
    }

    fn receive(&self, into: &mut [u8]) -> io::Result<usize> {
        let (bytes, _) = rustix::net::recv(&self.fd, &mut *into, RecvFlags::DONTWAIT)?;
        self.drained.set(bytes < into.len());
        Ok(bytes)
    }

    fn poll_receive(&self, cx: &mut Context<'_>, into: &mut [u8]) -> Poll<io::Result<usize>> {
        if self.drained.get() {
            ready!(self.receives.poll(self.fd.as_fd(), cx));
            self.drained.set(false);
        }
        poll_call(&self.fd, &self.receives, cx, || self.receive(into))
    }

    fn send(&self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        const FLAGS: SendFlags = SendFlags::DONTWAIT.union(SendFlags::NOSIGNAL);
        Ok(rustix::net::sendmsg(&self.fd, parts, &mut SendAncillaryBuffer::default(), FLAGS)?)
    }

    fn poll_send(&self, cx: &mut Context<'_>, parts: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        poll_call(&self.fd, &self.sends, cx, || self.send(parts))
    }

    fn stop_receiving(&self) {
        let _ = rustix::net::shutdown(&self.fd, Shutdown::Read);
    }

    fn close(&self) {
        let _ = rustix::net::shutdown(&self.fd, Shutdown::Both);
    }
}
