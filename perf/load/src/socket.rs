//! A non-blocking connection that sends one frame at a time and yields complete response frames. It re-authenticates
//! automatically.

use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::TcpStream;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use client::login::{self, LoginError, SaslSession};
use client::stream::Stream;

use super::batch_template::BatchTemplate;
use super::clock::now_ns;
use super::delay::Delay;

/// The initial receive buffer. It holds a few Produce responses, which is all that most connections need.
const INBOX_BYTES_MIN: usize = 256;

/// Up to this size, a receive buffer doubles whenever reads fill it. Above this size, it grows only for a frame that
/// does not fit.
const INBOX_BYTES_BUSY: usize = 64 << 10;

/// A request that is being sent. Its record batches are kept apart from the other protocol bytes, so that they are
/// never copied.
#[derive(Debug, Default)]
pub(super) struct Outgoing {
    /// The frame without its batches.
    pub(super) head: Vec<u8>,
    /// Each batch with its position in `head`, in ascending order.
    pub(super) batches: Vec<(usize, Rc<BatchTemplate>)>,
}

impl Outgoing {
    fn slices(&self) -> Vec<IoSlice<'_>> {
        let mut slices = Vec::with_capacity(2 * self.batches.len() + 1);
        let mut from = 0;
        for (at, batch) in &self.batches {
            slices.extend([IoSlice::new(&self.head[from..*at]), IoSlice::new(batch.bytes())]);
            from = *at;
        }
        slices.push(IoSlice::new(&self.head[from..]));
        slices
    }
}

/// An error that ends a connection.
#[derive(Debug, thiserror::Error)]
pub enum SocketError {
    /// An I/O operation failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The broker closed the connection.
    #[error("the broker closed the connection")]
    Closed,
    /// The broker accepts connections, but closes each one instead of responding.
    #[error(
        "the broker closed {count} connections in a row instead of responding; check its log, and that requests fit \
         in its socket.request.max.bytes"
    )]
    RequestsDropped {
        /// The number of connections.
        count: u32,
    },
    /// Re-authentication failed.
    #[error(transparent)]
    Login(#[from] LoginError),
    /// A response exceeded the maximum expected size.
    #[error("the broker's response of {got} bytes exceeds the limit of {max}")]
    FrameTooLarge {
        /// The length that the response announced.
        got: i64,
        /// The maximum length.
        max: usize,
    },
}

impl SocketError {
    /// Returns whether the connection was lost, as opposed to the broker sending an invalid response or rejecting the
    /// login.
    pub(super) fn is_end(&self) -> bool {
        matches!(self, SocketError::Io(_) | SocketError::Closed)
    }
}

/// A non-blocking connection to a broker.
#[derive(Debug)]
pub(super) struct Socket {
    stream: Stream,
    session: Option<SaslSession>,
    /// A request that is held back during re-authentication.
    held: Option<Outgoing>,
    out: Outgoing,
    /// Number of bytes of `out` already written, or `None` if there is nothing to send.
    sent: Option<usize>,
    inbox: Vec<u8>,
    start: usize,
    end: usize,
    frame_bytes_max: usize,
    delay: Delay,
}

impl Socket {
    /// Takes over a connection with no request in flight. Frames above `frame_bytes_max` are refused.
    pub(super) fn of(
        (stream, session): (Stream, Option<SaslSession>),
        frame_bytes_max: usize,
    ) -> io::Result<Socket> {
        stream.tcp().set_nonblocking(true)?;
        Ok(Socket {
            stream,
            session,
            held: None,
            out: Outgoing::default(),
            sent: None,
            inbox: vec![0; INBOX_BYTES_MIN],
            start: 0,
            end: 0,
            frame_bytes_max,
            delay: Delay::default(),
        })
    }

    /// Adds simulated latency in each direction.
    pub(super) fn delay(&mut self, one_way: Duration) {
        self.delay.set(one_way);
    }

    /// Returns whether the simulated network delay of some data has elapsed. The caller must then call `flush` and
    /// `fill`, although epoll reports no event.
    pub(super) fn is_due(&self, now_ns: u64) -> bool {
        self.next_due_ns() <= now_ns
    }

    /// Returns when the simulated network delay of some data next elapses, or `u64::MAX` if no data is delayed.
    pub(super) fn next_due_ns(&self) -> u64 {
        self.delay.next_due_ns()
    }

    pub(super) fn stream(&self) -> &TcpStream {
        self.stream.tcp()
    }

    /// Returns whether the socket can accept another frame.
    pub(super) fn is_idle(&self) -> bool {
        self.sent.is_none() && self.held.is_none()
    }

    /// Returns whether all frames, including delayed ones, have been written to the socket.
    pub(super) fn has_sent_all(&self) -> bool {
        self.is_idle() && !self.delay.is_leaving()
    }

    /// Starts sending a frame. `fill` encodes it, reusing the previous frame's buffers.
    ///
    /// # Panics
    /// If the previous frame has not been sent completely.
    pub(super) fn send(&mut self, fill: impl FnOnce(&mut Outgoing)) -> Result<(), SocketError> {
        assert!(self.is_idle(), "one frame at a time");
        self.out.head.clear();
        fill(&mut self.out);
        if let Some(session) = self.session.as_mut().filter(|session| session.is_due()) {
            let handshake = Outgoing { head: session.begin(), ..Outgoing::default() };
            self.held = Some(std::mem::replace(&mut self.out, handshake));
        }
        self.start()
    }

    /// Sends `out`.
    fn start(&mut self) -> Result<(), SocketError> {
        if self.delay.is_on() {
            self.delay.leave(now_ns(), std::mem::take(&mut self.out));
            return Ok(());
        }
        self.sent = Some(0);
        self.flush()
    }

    /// Writes as much of the current frame as the kernel accepts.
    pub(super) fn flush(&mut self) -> Result<(), SocketError> {
        if self.sent.is_none()
            && self.delay.is_leaving()
            && let Some(frame) = self.delay.left(now_ns())
        {
            (self.out, self.sent) = (frame, Some(0));
        }
        match self.write() {
            Err(e) if e.kind() == ErrorKind::WouldBlock => Ok(()),
            written => Ok(written?),
        }
    }

    fn write(&mut self) -> io::Result<()> {
        let Some(sent) = &mut self.sent else { return Ok(()) };
        let mut slices = self.out.slices();
        let mut unsent = &mut slices[..];
        IoSlice::advance_slices(&mut unsent, *sent);
        while !unsent.is_empty() {
            match self.stream.write_vectored(unsent) {
                Ok(bytes) => {
                    *sent += bytes;
                    IoSlice::advance_slices(&mut unsent, bytes);
                }
                Err(e) if e.kind() == ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        self.stream.flush()?;
        self.sent = None;
        self.out.batches.clear();
        Ok(())
    }

    /// Reads available data from the socket. Returns false if there is nothing new.
    pub(super) fn fill(&mut self) -> Result<bool, SocketError> {
        if !self.delay.is_on() {
            return self.receive();
        }
        while self.receive()? {}
        Ok(self.delay.arrived(now_ns()))
    }

    /// Reads at most one buffer's worth of data.
    fn receive(&mut self) -> Result<bool, SocketError> {
        if self.end == self.inbox.len() && self.end < INBOX_BYTES_BUSY {
            self.inbox.resize(2 * self.end, 0);
        }
        if self.start == self.end {
            (self.start, self.end) = (0, 0);
        }
        if self.end == self.inbox.len() {
            self.make_room()?;
        }
        loop {
            match self.stream.read(&mut self.inbox[self.end..]) {
                Ok(0) => return Err(SocketError::Closed),
                Ok(n) => {
                    self.end += n;
                    if self.delay.is_on() {
                        self.delay.arrive(now_ns(), n);
                    }
                    return Ok(true);
                }
                Err(e) if e.kind() == ErrorKind::WouldBlock => return Ok(false),
                Err(e) if e.kind() == ErrorKind::Interrupted => {}
                Err(e) => return Err(e.into()),
            }
        }
    }

    fn make_room(&mut self) -> Result<(), SocketError> {
        if self.start > 0 {
            self.inbox.copy_within(self.start..self.end, 0);
            (self.start, self.end) = (0, self.end - self.start);
            return Ok(());
        }
        // Grow the buffer for a frame that does not fit. Its length has already been validated.
        let wanted = self.frame_bytes()?.map_or(0, |n| n + 4).max(self.inbox.len() * 2);
        self.inbox.resize(wanted.min(self.frame_bytes_max + 4), 0);
        assert!(self.end < self.inbox.len(), "the buffer has space for a frame within the size limit");
        Ok(())
    }

    /// Returns the length of the first frame, if its length field has been received.
    fn frame_bytes(&self) -> Result<Option<usize>, SocketError> {
        let Some(field) = self.inbox[self.start..self.end].first_chunk::<4>() else { return Ok(None) };
        let length = i32::from_be_bytes(*field);
        match usize::try_from(length) {
            Ok(n) if n <= self.frame_bytes_max => Ok(Some(n)),
            _ => Err(SocketError::FrameTooLarge { got: i64::from(length), max: self.frame_bytes_max }),
        }
    }

    /// Returns the first frame without its length field, if it is complete. SASL responses are handled internally and
    /// never returned.
    pub(super) fn frame(&mut self) -> Result<Option<&[u8]>, SocketError> {
        while self.held.is_some()
            && let Some(frame) = self.front()?.map(|at| &self.inbox[at])
            && frame.starts_with(&login::CORRELATION_ID.to_be_bytes())
            && let Some(session) = &mut self.session
        {
            self.out = match session.step(frame)? {
                Some(head) => Outgoing { head, ..Outgoing::default() },
                None => self.held.take().expect("a request is pending"),
            };
            self.drop_frame();
            self.start()?;
        }
        Ok(self.front()?.map(|at| &self.inbox[at]))
    }

    /// Returns the range of the first frame in the inbox, if it is complete.
    fn front(&self) -> Result<Option<Range<usize>>, SocketError> {
        let Some(length) = self.frame_bytes()? else { return Ok(None) };
        let from = self.start + 4;
        let here = self.end - self.delay.hidden();
        Ok((from + length <= here).then_some(from..from + length))
    }

    /// Discards the first frame.
    pub(super) fn drop_frame(&mut self) {
        if let Ok(Some(length)) = self.frame_bytes() {
            self.start += 4 + length;
            assert!(self.start <= self.end, "only a whole frame is dropped");
        }
    }
}
