//! Sockets on the core's ring. What can be done at once is a plain call; the ring tells when there is something to do.

use std::cell::Cell;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::task::{Context, Poll, ready};

use rustix::net::{RecvFlags, SendAncillaryBuffer, SendFlags, Shutdown, SocketFlags};
use socket2::{Domain, Protocol, Type};
use store::runtime::{Readiness, RingKind, ring_kind};

use super::{BoundSocket, Listener, Socket, on_glommio};

/// A listening socket.
#[derive(Debug)]
pub struct RingListener(Port);

#[derive(Debug)]
enum Port {
    Own { comes: Readiness, fd: OwnedFd },
    Glommio(on_glommio::Port),
}

/// A connection.
#[derive(Debug)]
pub struct RingSocket(Stream);

#[derive(Debug)]
enum Stream {
    Own {
        // Dropped in this order: the ring lets go of the socket before it is closed.
        receives: Readiness,
        sends: Readiness,
        /// The last receive left room in its buffer: there was nothing more.
        drained: Cell<bool>,
        fd: OwnedFd,
    },
    Glommio(on_glommio::Stream),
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

    fn listen(door: BoundSocket, backlog: i32) -> io::Result<RingListener> {
        let socket = door.into_socket();
        socket.listen(backlog)?;
        if ring_kind() == RingKind::Glommio {
            return Ok(RingListener(Port::Glommio(on_glommio::Port::new(socket))));
        }
        socket.set_nonblocking(true)?;
        Ok(RingListener(Port::Own { fd: socket.into(), comes: Readiness::to_receive() }))
    }

    async fn accept(&self) -> io::Result<(RingSocket, SocketAddr)> {
        const FLAGS: SocketFlags = SocketFlags::NONBLOCK.union(SocketFlags::CLOEXEC);
        let (socket, peer) = match &self.0 {
            Port::Own { comes, fd } => {
                let accept = || Ok(rustix::net::acceptfrom_with(fd, FLAGS)?);
                let (fd, peer) = poll_fn(|cx| poll_call(fd, comes, cx, accept)).await?;
                (RingSocket::adopt(fd), peer.and_then(|peer| SocketAddr::try_from(peer).ok()))
            }
            Port::Glommio(port) => {
                let (stream, peer) = port.accept().await?;
                (RingSocket(Stream::Glommio(stream)), peer)
            }
        };
        let (Some(peer), Ok(socket)) = (peer, socket.tuned()) else {
            return Err(io::ErrorKind::ConnectionAborted.into());
        };
        Ok((socket, peer))
    }
}

impl RingSocket {
    /// A new connection, as the broker wants all of them.
    fn tuned(self) -> io::Result<RingSocket> {
        rustix::net::sockopt::set_tcp_nodelay(self.fd(), true)?;
        // Best effort, as in Kafka.
        let _ = rustix::net::sockopt::set_socket_keepalive(self.fd(), true);
        Ok(self)
    }

    fn fd(&self) -> BorrowedFd<'_> {
        match &self.0 {
            Stream::Own { fd, .. } => fd.as_fd(),
            Stream::Glommio(stream) => stream.as_fd(),
        }
    }
}

impl Socket for RingSocket {
    type Moving = OwnedFd;

    async fn dial(to: SocketAddr) -> io::Result<RingSocket> {
        if ring_kind() == RingKind::Glommio {
            return RingSocket(Stream::Glommio(on_glommio::Stream::dial(to).await?)).tuned();
        }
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
        RingSocket::adopt(socket.into()).tuned()
    }

    fn adopt(fd: OwnedFd) -> RingSocket {
        if ring_kind() == RingKind::Glommio {
            return RingSocket(Stream::Glommio(on_glommio::Stream::adopt(fd)));
        }
        let (receives, sends) = (Readiness::to_receive(), Readiness::to_send());
        RingSocket(Stream::Own { receives, sends, drained: Cell::new(false), fd })
    }

    fn hand_over(&self) -> io::Result<OwnedFd> {
        self.fd().try_clone_to_owned()
    }

    fn receive(&self, into: &mut [u8]) -> io::Result<usize> {
        let (bytes, _) = rustix::net::recv(self.fd(), &mut *into, RecvFlags::DONTWAIT)?;
        if let Stream::Own { drained, .. } = &self.0 {
            drained.set(bytes < into.len());
        }
        Ok(bytes)
    }

    fn poll_receive(&self, cx: &mut Context<'_>, into: &mut [u8]) -> Poll<io::Result<usize>> {
        match &self.0 {
            Stream::Own { receives, drained, fd, .. } => {
                if drained.get() {
                    ready!(receives.poll(fd.as_fd(), cx));
                    drained.set(false);
                }
                poll_call(fd, receives, cx, || self.receive(into))
            }
            Stream::Glommio(stream) => stream.poll_receive(cx, into),
        }
    }

    fn send(&self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        const FLAGS: SendFlags = SendFlags::DONTWAIT.union(SendFlags::NOSIGNAL);
        Ok(rustix::net::sendmsg(self.fd(), parts, &mut SendAncillaryBuffer::default(), FLAGS)?)
    }

    fn poll_send(&self, cx: &mut Context<'_>, parts: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        match &self.0 {
            Stream::Own { sends, fd, .. } => poll_call(fd, sends, cx, || self.send(parts)),
            Stream::Glommio(stream) => match self.send(parts) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => stream.poll_send(cx, parts),
                sent => Poll::Ready(sent),
            },
        }
    }

    fn stop_receiving(&self) {
        let _ = rustix::net::shutdown(self.fd(), Shutdown::Read);
    }

    fn close(&self) {
        let _ = rustix::net::shutdown(self.fd(), Shutdown::Both);
    }
}
