//! One connection to another broker: each frame behind its length, in four bytes, big-endian.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice};
use std::net::SocketAddr;
use std::ops::Range;
use std::task::{Context, Poll, ready};

use engine::io::{Link, LinkError};
use engine::peer::{PART_BYTES_MAX, PART_HEADER_BYTES};
use smallvec::SmallVec;

use crate::net::socket::{AnySocket, Socket};
use crate::runtime::{MovingSocket, connection_log};

const LENGTH_BYTES: usize = 4;

/// Parts that one call of the kernel takes.
const PARTS_MAX: usize = 1024;

/// What a frame's length alone makes us allocate, in bytes: a whole part, so that records are not moved while they come. Who has not
/// greeted yet may announce far less.
const UNSEEN_BYTES_MAX: usize = PART_HEADER_BYTES + PART_BYTES_MAX;

/// Where less than this is lacking, so many bytes are asked for: a short frame comes with its length, and the same call says that
/// nothing is behind it. Of a long one no more is copied.
const AHEAD_BYTES: usize = 4096;

/// A connection to another broker.
#[derive(Debug)]
pub struct PeerLink {
    socket: AnySocket,
    peer: SocketAddr,
    arriving: RefCell<(PartialFrame, ReadAhead)>,
}

/// What was received before anybody asked for it.
#[derive(Debug, Default)]
struct ReadAhead {
    buffer: Vec<u8>,
    left: Range<usize>,
}

/// The frame that is being received.
#[derive(Debug, Default)]
struct PartialFrame {
    length: [u8; LENGTH_BYTES],
    /// How much of the length is here, and then of the frame.
    length_bytes: usize,
    bytes: usize,
    frame: Vec<u8>,
}

/// A connection on its way to another core.
#[derive(Debug)]
pub struct MovingLink {
    socket: MovingSocket,
    peer: SocketAddr,
    arriving: (PartialFrame, ReadAhead),
}

impl PeerLink {
    pub(super) fn new(socket: AnySocket, peer: SocketAddr) -> PeerLink {
        PeerLink { socket, peer, arriving: RefCell::default() }
    }

    /// Who accepts waits for nobody's handshake: that is part of the first send or receive, and of its deadline.
    async fn greeted(&self) -> Result<(), LinkError> {
        match &self.socket {
            AnySocket::Tls(socket) if socket.is_new() => socket.greet().await.map_err(|error| {
                connection_log::no_agreement(self.peer, &error);
                LinkError::Ended
            }),
            _ => Ok(()),
        }
    }
}

impl Link for PeerLink {
    type Moving = MovingLink;

    fn adopt(moving: MovingLink) -> PeerLink {
        let MovingLink { socket, peer, arriving } = moving;
        PeerLink { socket: AnySocket::adopt(socket), peer, arriving: RefCell::new(arriving) }
    }

    fn hand_over(self) -> Result<MovingLink, LinkError> {
        let socket = self.socket.hand_over().map_err(|_| LinkError::Ended)?;
        Ok(MovingLink { socket, peer: self.peer, arriving: self.arriving.into_inner() })
    }

    fn peer(&self) -> String {
        self.peer.to_string()
    }

    async fn send(&self, frame: &[&[u8]]) -> Result<(), LinkError> {
        self.greeted().await?;
        let bytes: usize = frame.iter().map(|part| part.len()).sum();
        let length = u32::try_from(bytes).expect("a frame has less than 4 GiB").to_be_bytes();
        let mut torn = SendCancelGuard { socket: &self.socket, waits: false };
        let parts = std::iter::once(length.as_slice()).chain(frame.iter().copied());
        let mut parts: SmallVec<[IoSlice<'_>; 16]> =
            parts.filter(|part| !part.is_empty()).map(IoSlice::new).collect();
        let mut left = parts.as_mut_slice();
        while !left.is_empty() {
            let sent = poll_fn(|cx| {
                let polled = self.socket.poll_send(cx, &left[..left.len().min(PARTS_MAX)]);
                torn.waits |= polled.is_pending();
                polled
            });
            match sent.await {
                Ok(n) => IoSlice::advance_slices(&mut left, n),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => return Err(LinkError::Ended),
            }
        }
        torn.waits = false;
        Ok(())
    }

    async fn receive(&self, bytes_max: usize) -> Result<Vec<u8>, LinkError> {
        self.greeted().await?;
        poll_fn(|cx| {
            let (arriving, ahead) = &mut *self.arriving.borrow_mut();
            loop {
                let rest = match arriving.rest(bytes_max) {
                    Ok(Some(rest)) => rest,
                    Ok(None) => return Poll::Ready(Ok(std::mem::take(arriving).frame)),
                    Err(error) => return Poll::Ready(Err(error)),
                };
                match ready!(ahead.poll_receive(&self.socket, cx, rest)) {
                    Ok(0) => return Poll::Ready(Err(LinkError::Ended)),
                    Ok(n) => arriving.came(n),
                    Err(error) if error.kind() == ErrorKind::Interrupted => {}
                    Err(_) => return Poll::Ready(Err(LinkError::Ended)),
                }
            }
        })
        .await
    }
}

impl ReadAhead {
    /// As [`Socket::poll_receive`].
    fn poll_receive(
        &mut self,
        socket: &AnySocket,
        cx: &mut Context<'_>,
        into: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        if self.left.is_empty() {
            if into.len() >= AHEAD_BYTES {
                return socket.poll_receive(cx, into);
            }
            self.buffer.resize(AHEAD_BYTES, 0);
            self.left = 0..ready!(socket.poll_receive(cx, &mut self.buffer))?;
        }
        let bytes = into.len().min(self.left.len());
        into[..bytes].copy_from_slice(&self.buffer[self.left.start..][..bytes]);
        self.left.start += bytes;
        Poll::Ready(Ok(bytes))
    }
}

impl PartialFrame {
    /// Where the next bytes go; `None` once the frame is whole.
    fn rest(&mut self, bytes_max: usize) -> Result<Option<&mut [u8]>, LinkError> {
        if self.length_bytes < LENGTH_BYTES {
            return Ok(Some(&mut self.length[self.length_bytes..]));
        }
        let length = u32::from_be_bytes(self.length);
        if length as usize > bytes_max {
            return Err(LinkError::TooLong(length));
        }
        if self.bytes == length as usize {
            return Ok(None);
        }
        if self.bytes == self.frame.len() {
            self.frame.resize((length as usize).min(UNSEEN_BYTES_MAX.max(2 * self.bytes)), 0);
        }
        Ok(Some(&mut self.frame[self.bytes..]))
    }

    fn came(&mut self, bytes: usize) {
        if self.length_bytes < LENGTH_BYTES {
            self.length_bytes += bytes;
        } else {
            self.bytes += bytes;
        }
    }
}

/// Ends the connection if whoever sends gives up: a part of the frame may have left.
struct SendCancelGuard<'a> {
    socket: &'a AnySocket,
    waits: bool,
}

impl Drop for SendCancelGuard<'_> {
    fn drop(&mut self) {
        if self.waits {
            self.socket.close();
        }
    }
}
