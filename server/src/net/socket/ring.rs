//! Sockets driven by the core's io_uring or epoll instance, which reports readiness. Reads and writes are ordinary
//! non-blocking system calls.

use std::cell::Cell;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use runtime::executor::{IoCounter, Readiness, RingKind, ring_kind};
use runtime::send::{self, Offer, Sender};
use rustix::net::{RecvFlags, SendAncillaryBuffer, SendFlags, Shutdown, SocketFlags};
use socket2::{Domain, Protocol, Type};

use super::{BoundSocket, Listener, Socket, on_glommio};
use crate::runtime::Pieces;

/// A listening socket.
#[derive(Debug)]
pub struct RingListener(Port);

#[derive(Debug)]
enum Port {
    Own { comes: Readiness, fd: OwnedFd },
    Glommio(on_glommio::Port),
}

/// A plaintext TCP connection.
#[derive(Debug)]
pub struct RingSocket {
    stream: Stream,
    sender: Sender,
    /// The number of bytes that have been written to the socket on this core.
    sent: Cell<u64>,
    /// The number of bytes that have been read from the socket on this core.
    received: Cell<u64>,
}

#[derive(Debug)]
enum Stream {
    Own {
        // Field order matters: the ring must release the socket before it is closed.
        receives: Readiness,
        sends: Readiness,
        /// Whether the last read did not fill its buffer, which means that it drained the socket.
        drained: Cell<bool>,
        fd: OwnedFd,
    },
    Glommio(on_glommio::Stream),
}

/// Retries a non-blocking `call` until it no longer returns `WouldBlock`. If a readiness poll is already pending,
/// waits for that first to avoid a wasted system call.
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
                (RingSocket::new(Stream::Glommio(stream)), peer)
            }
        };
        let (Some(peer), Ok(socket)) = (peer, socket.tuned()) else {
            return Err(io::ErrorKind::ConnectionAborted.into());
        };
        Ok((socket, peer))
    }
}

impl RingSocket {
    fn new(stream: Stream) -> RingSocket {
        RingSocket { stream, sender: Sender::on_this_core(), sent: Cell::new(0), received: Cell::new(0) }
    }

    /// Tries a zero-copy send; see [`Sender::try_send`]. Dropping the socket before
    /// [`RingSocket::until_released`] completes resets the connection.
    pub fn try_send_zero_copy<P: Pieces + 'static>(
        &self,
        offer: Offer,
        buffers: impl FnOnce() -> P,
    ) -> Option<usize> {
        let bytes = self.sender.try_send(self.fd(), self.sent.get(), offer, buffers)?;
        self.sent.update(|sent| sent + bytes as u64);
        Some(bytes)
    }

    /// Waits until the kernel has released the buffers of all zero-copy sends, or the connection is reset.
    pub async fn until_released(&self) {
        self.sender.zero_copy().until_released().await;
    }

    /// See [`Sender::reset_if_holding`].
    pub fn reset_if_holding(&self) {
        self.sender.reset_if_holding(self.fd());
    }

    /// Returns whether zero-copy sends pin buffers until the peer acknowledges them.
    pub fn is_pinned(&self) -> bool {
        self.sender.zero_copy().is_pinned()
    }

    /// Returns a count of the bytes that the peer has acknowledged. Only its changes are meaningful.
    pub fn acknowledged_bytes(&self) -> u64 {
        // The subtraction can wrap, because the send queue may include bytes that another core sent before the
        // connection migrated.
        self.sent.get().wrapping_sub(send::unacknowledged_bytes(self.fd()) as u64)
    }

    /// Returns a count of the bytes that have arrived, whether read or not. Only its changes are meaningful.
    pub fn arrived_bytes(&self) -> u64 {
        self.received.get() + self.unread_bytes() as u64
    }

    /// Returns the kernel's smoothed round-trip time.
    pub fn round_trip_time(&self) -> Option<Duration> {
        send::round_trip_time(self.fd())
    }

    pub(super) fn unread_bytes(&self) -> usize {
        rustix::io::ioctl_fionread(self.fd()).map_or(0, |bytes| bytes as usize)
    }

    /// Appends up to `bytes_max` received bytes to `into`, which must have that much spare capacity. Unlike
    /// [`Socket::poll_receive`], this does not need a zeroed buffer. Returns `None` on glommio's rings, which cannot
    /// read into uninitialized memory.
    pub fn poll_append(
        &self,
        cx: &mut Context<'_>,
        into: &mut Vec<u8>,
        bytes_max: usize,
    ) -> Option<Poll<io::Result<usize>>> {
        let Stream::Own { receives, drained, fd, .. } = &self.stream else { return None };
        if drained.get() && receives.poll(fd.as_fd(), cx).is_pending() {
            return Some(Poll::Pending);
        }
        drained.set(false);
        Some(poll_call(fd, receives, cx, || {
            let spare = &mut into.spare_capacity_mut()[..bytes_max];
            let ((received, _), _) = rustix::net::recv(fd, spare, RecvFlags::DONTWAIT)?;
            let bytes = received.len();
            // SAFETY: `recv` has initialized the first `bytes` bytes of the spare capacity.
            unsafe { into.set_len(into.len() + bytes) };
            drained.set(bytes < bytes_max);
            Ok(self.count_received(bytes))
        }))
    }

    fn count_received(&self, bytes: usize) -> usize {
        self.sender.note_received(self.fd(), self.sent.get());
        self.received.update(|received| received + bytes as u64);
        bytes
    }

    fn count_copied(&self, bytes: usize) -> usize {
        IoCounter::SocketBytesCopied.add(bytes);
        self.sent.update(|sent| sent + bytes as u64);
        bytes
    }

    /// Enables `TCP_NODELAY` and keepalive on a new connection.
    fn tuned(self) -> io::Result<RingSocket> {
        rustix::net::sockopt::set_tcp_nodelay(self.fd(), true)?;
        // As in Kafka, a failure to enable keepalive is ignored.
        let _ = rustix::net::sockopt::set_socket_keepalive(self.fd(), true);
        Ok(self)
    }

    fn fd(&self) -> BorrowedFd<'_> {
        match &self.stream {
            Stream::Own { fd, .. } => fd.as_fd(),
            Stream::Glommio(stream) => stream.as_fd(),
        }
    }
}

impl Drop for RingSocket {
    fn drop(&mut self) {
        if self.is_pinned() {
            self.sender.zero_copy().reset(self.fd());
        }
    }
}

impl Socket for RingSocket {
    type Moving = OwnedFd;

    async fn dial(to: SocketAddr) -> io::Result<RingSocket> {
        if ring_kind() == RingKind::Glommio {
            return RingSocket::new(Stream::Glommio(on_glommio::Stream::dial(to).await?)).tuned();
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
            return RingSocket::new(Stream::Glommio(on_glommio::Stream::adopt(fd)));
        }
        let (receives, sends) = (Readiness::to_receive(), Readiness::to_send());
        RingSocket::new(Stream::Own { receives, sends, drained: Cell::new(false), fd })
    }

    fn hand_over(&self) -> io::Result<OwnedFd> {
        if self.sender.zero_copy().is_pinned() {
            return Err(io::ErrorKind::ResourceBusy.into());
        }
        self.fd().try_clone_to_owned()
    }

    fn receive(&self, into: &mut [u8]) -> io::Result<usize> {
        let (bytes, _) = rustix::net::recv(self.fd(), &mut *into, RecvFlags::DONTWAIT)?;
        if let Stream::Own { drained, .. } = &self.stream {
            drained.set(bytes < into.len());
        }
        Ok(self.count_received(bytes))
    }

    fn poll_receive(&self, cx: &mut Context<'_>, into: &mut [u8]) -> Poll<io::Result<usize>> {
        match &self.stream {
            Stream::Own { receives, drained, fd, .. } => {
                if drained.get() {
                    ready!(receives.poll(fd.as_fd(), cx));
                    drained.set(false);
                }
                poll_call(fd, receives, cx, || self.receive(into))
            }
            Stream::Glommio(stream) => {
                stream.poll_receive(cx, into).map_ok(|bytes| self.count_received(bytes))
            }
        }
    }

    fn send(&self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        const FLAGS: SendFlags = SendFlags::DONTWAIT.union(SendFlags::NOSIGNAL);
        let bytes = match parts {
            // For a single slice, `send` is cheaper than `sendmsg`, because the kernel need not copy a message header
            // and a slice list.
            [part] => rustix::net::send(self.fd(), part, FLAGS)?,
            _ => rustix::net::sendmsg(self.fd(), parts, &mut SendAncillaryBuffer::default(), FLAGS)?,
        };
        Ok(self.count_copied(bytes))
    }

    fn poll_send(&self, cx: &mut Context<'_>, parts: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        match &self.stream {
            Stream::Own { sends, fd, .. } => poll_call(fd, sends, cx, || self.send(parts)),
            Stream::Glommio(stream) => match self.send(parts) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    stream.poll_send(cx, parts).map_ok(|bytes| self.count_copied(bytes))
                }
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
