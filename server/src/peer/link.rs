//! A connection to another broker. Each frame has a 4-byte big-endian length prefix.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice};
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use base::io::{Link, LinkError, Piece, Pieces};
use cluster::peer::{PART_BYTES_MAX, PART_HEADER_BYTES};
use runtime::send::Offer;
use smallvec::SmallVec;

use super::trust::PeerTrust;
use crate::net::socket::{AnySocket, Socket};
use crate::runtime::{MovingSocket, connection_log};
use crate::tls::ReloadableTls;

const LENGTH_BYTES: usize = 4;

/// The maximum number of slices in one send system call.
const PARTS_MAX: usize = 1024;

/// The largest allocation that a length prefix alone can cause. It is enough for one whole part of an inter-broker
/// message, so that records are not copied again while they arrive. Before the handshake, the frame size limit is
/// much lower.
const UNSEEN_BYTES_MAX: usize = PART_HEADER_BYTES + PART_BYTES_MAX;

/// The read-ahead size for small reads. One system call then returns a short frame with its length prefix, and shows
/// whether more data follows. At most this much of a long frame needs an extra copy.
const AHEAD_BYTES: usize = 4096;

/// A connection to another broker.
#[derive(Debug)]
pub struct PeerLink {
    socket: AnySocket,
    peer: SocketAddr,
    /// Set if the connection uses TLS.
    trust: Option<PeerTrust>,
    arriving: RefCell<(PartialFrame, ReadAhead)>,
}

/// Bytes that were read from the socket but not yet consumed.
#[derive(Debug, Default)]
struct ReadAhead {
    buffer: Vec<u8>,
    left: Range<usize>,
}

/// The frame that is being received.
#[derive(Debug, Default)]
struct PartialFrame {
    length: [u8; LENGTH_BYTES],
    /// The number of bytes of the length prefix received so far. `bytes` counts those of the frame itself.
    length_bytes: usize,
    bytes: usize,
    frame: Vec<u8>,
}

/// An inter-broker connection that is migrating to another core.
#[derive(Debug)]
pub struct MovingLink {
    socket: MovingSocket,
    peer: SocketAddr,
    trust: Option<PeerTrust>,
    arriving: (PartialFrame, ReadAhead),
}

impl PeerLink {
    pub(super) fn new(socket: AnySocket, peer: SocketAddr, keys: Option<Arc<ReloadableTls>>) -> PeerLink {
        PeerLink { socket, peer, trust: keys.map(PeerTrust::new), arriving: RefCell::default() }
    }

    /// Completes the TLS handshake if necessary. The handshake runs as part of the first send or receive, under that
    /// call's deadline, so that it cannot block the accept loop. Closes the connection if the peer's certificate has
    /// been revoked since.
    async fn greeted(&self) -> Result<(), LinkError> {
        let (AnySocket::Tls(socket), Some(trust)) = (&self.socket, &self.trust) else { return Ok(()) };

        if socket.is_new() {
            socket.greet().await.map_err(|error| {
                connection_log::tls_handshake_failed(self.peer, &error);
                LinkError::Ended
            })?;
        }

        if let Err(error) = trust.verify(&self.socket) {
            connection_log::certificate_revoked(self.peer, &error);
            self.socket.close();
            return Err(LinkError::Ended);
        }
        Ok(())
    }

    /// Sends `prefix` and `body`. Each send first calls `try_zero_copy` with the number of bytes sent so far.
    async fn send_all(
        &self,
        prefix: &[u8],
        body: &[&[u8]],
        try_zero_copy: impl Fn(usize) -> Option<usize>,
    ) -> Result<(), LinkError> {
        self.greeted().await?;
        let mut guard = SendCancelGuard { socket: &self.socket, waits: false };
        let parts = std::iter::once(prefix).chain(body.iter().copied());
        let mut parts: SmallVec<[IoSlice<'_>; 16]> =
            parts.filter(|part| !part.is_empty()).map(IoSlice::new).collect();
        let (mut unsent, mut sent) = (parts.as_mut_slice(), 0);
        while !unsent.is_empty() {
            let send = poll_fn(|cx| {
                if let Some(bytes) = try_zero_copy(sent) {
                    return Poll::Ready(Ok(bytes));
                }
                let polled = self.socket.poll_send(cx, &unsent[..unsent.len().min(PARTS_MAX)]);
                guard.waits |= polled.is_pending();
                polled
            });
            match send.await {
                Ok(bytes) => {
                    IoSlice::advance_slices(&mut unsent, bytes);
                    sent += bytes;
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => return Err(LinkError::Ended),
            }
        }
        guard.waits = false;
        Ok(())
    }
}

fn encode_length(bytes: usize) -> [u8; LENGTH_BYTES] {
    u32::try_from(bytes).expect("a frame has less than 4 GiB").to_be_bytes()
}

/// A frame's length and header.
type FramePrefix = SmallVec<[u8; 32]>;

/// The remainder of a frame after its first `sent` bytes.
struct UnsentFrame<B> {
    prefix: FramePrefix,
    body: B,
    sent: usize,
}

impl<B: Pieces> Pieces for UnsentFrame<B> {
    fn pieces(&self) -> SmallVec<[Piece<'_>; 32]> {
        let mut skip = self.sent;
        let pieces =
            std::iter::once(self.prefix[..].into()).chain(self.body.pieces()).map(|piece: Piece<'_>| {
                let skipped = skip.min(piece.len());
                skip -= skipped;
                piece.slice(skipped..piece.len())
            });
        pieces.filter(|piece| !piece.is_empty()).collect()
    }
}

impl Link for PeerLink {
    type Moving = MovingLink;

    fn adopt(moving: MovingLink) -> PeerLink {
        let MovingLink { socket, peer, trust, arriving } = moving;
        PeerLink { socket: AnySocket::adopt(socket), peer, trust, arriving: RefCell::new(arriving) }
    }

    fn hand_over(self) -> Result<MovingLink, LinkError> {
        let socket = self.socket.hand_over().map_err(|_| LinkError::Ended)?;
        Ok(MovingLink { socket, peer: self.peer, trust: self.trust, arriving: self.arriving.into_inner() })
    }

    fn peer(&self) -> String {
        self.peer.to_string()
    }

    fn arrived_bytes(&self) -> u64 {
        self.socket.tcp().arrived_bytes()
    }

    async fn send(&self, frame: &[&[u8]]) -> Result<(), LinkError> {
        let length = encode_length(frame.iter().map(|part| part.len()).sum());
        self.send_all(&length, frame, |_| None).await
    }

    async fn send_shared(&self, header: &[u8], body: impl Pieces + Clone + 'static) -> Result<(), LinkError> {
        let pieces: SmallVec<[&[u8]; 32]> = body.pieces().into_iter().map(Piece::bytes).collect();
        let bytes = header.len() + pieces.iter().map(|piece| piece.len()).sum::<usize>();
        let mut prefix = FramePrefix::from_slice(&encode_length(bytes));
        prefix.extend_from_slice(header);
        let try_zero_copy = |sent| {
            let unsent = || UnsentFrame { prefix: prefix.clone(), body: body.clone(), sent };
            let offer = Offer { bytes_max: LENGTH_BYTES + bytes - sent, may_pin: true };
            self.socket.plaintext()?.try_send_zero_copy(offer, unsent)
        };
        self.send_all(&prefix, &pieces, try_zero_copy).await
    }

    async fn receive(&self, bytes_max: usize) -> Result<Vec<u8>, LinkError> {
        self.greeted().await?;
        poll_fn(|cx| {
            let (arriving, ahead) = &mut *self.arriving.borrow_mut();
            loop {
                let missing = arriving.reserve(bytes_max)?;
                if missing == 0 {
                    return Poll::Ready(Ok(std::mem::take(arriving).frame));
                }
                match ready!(arriving.poll_fill(&self.socket, cx, ahead, missing)) {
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
    /// Like [`Socket::poll_receive`], but serves small reads from the read-ahead buffer.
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
        let taken = self.take(into.len());
        into[..taken.len()].copy_from_slice(taken);
        Poll::Ready(Ok(taken.len()))
    }

    /// Consumes up to `bytes_max` buffered bytes.
    fn take(&mut self, bytes_max: usize) -> &[u8] {
        let start = self.left.start;
        self.left.start += bytes_max.min(self.left.len());
        &self.buffer[start..self.left.start]
    }
}

impl PartialFrame {
    /// Reserves memory for the next bytes of the frame. Returns the number of bytes to read next, which is 0 once the
    /// frame is complete.
    fn reserve(&mut self, bytes_max: usize) -> Result<usize, LinkError> {
        if self.length_bytes < LENGTH_BYTES {
            return Ok(LENGTH_BYTES - self.length_bytes);
        }
        let length = u32::from_be_bytes(self.length);
        if length as usize > bytes_max {
            return Err(LinkError::TooLong(length));
        }
        let length = length as usize;
        if self.bytes == self.frame.capacity() {
            self.frame.reserve_exact(length.min(UNSEEN_BYTES_MAX.max(2 * self.bytes)) - self.bytes);
        }
        Ok(length.min(self.frame.capacity()) - self.bytes)
    }

    /// Receives up to `missing` bytes into the reserved memory. That memory is zeroed first only if the socket cannot
    /// read into uninitialized memory.
    fn poll_fill(
        &mut self,
        socket: &AnySocket,
        cx: &mut Context<'_>,
        ahead: &mut ReadAhead,
        missing: usize,
    ) -> Poll<io::Result<usize>> {
        if self.length_bytes < LENGTH_BYTES {
            return ahead.poll_receive(socket, cx, &mut self.length[self.length_bytes..]);
        }
        if self.bytes == self.frame.len() {
            let buffered = ahead.take(missing);
            if !buffered.is_empty() {
                self.frame.extend_from_slice(buffered);
                return Poll::Ready(Ok(buffered.len()));
            }
            if missing >= AHEAD_BYTES
                && let Some(socket) = socket.plaintext()
                && let Some(polled) = socket.poll_append(cx, &mut self.frame, missing)
            {
                return polled;
            }
            self.frame.resize(self.bytes + missing, 0);
        }
        ahead.poll_receive(socket, cx, &mut self.frame[self.bytes..])
    }

    fn came(&mut self, bytes: usize) {
        if self.length_bytes < LENGTH_BYTES {
            self.length_bytes += bytes;
        } else {
            self.bytes += bytes;
        }
    }
}

/// Closes the connection if a send is cancelled, because part of the frame may already have been sent.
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
