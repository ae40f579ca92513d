//! A connection of the null broker, with its buffers and any delayed fetch.

use std::collections::VecDeque;
use std::io::{self, IoSlice, Read, Write};
use std::net::TcpStream;
use std::time::Instant;

use bytes::Bytes;
use wire::{DecodeError, Segment, Writer};

use super::handlers::RequestOutcome;

/// The initial receive buffer, small because there may be thousands of idle clients.
const INBOX_BYTES_MIN: usize = 1 << 10;

/// Up to this size, the receive buffer doubles whenever reads fill it. Above this size, it grows only for a request
/// that does not fit.
const INBOX_BYTES_BUSY: usize = 256 << 10;

/// Maximum request size.
const FRAME_BYTES_MAX: usize = 512 << 20;

/// Stop reading a client's requests once it has this many bytes of unread responses.
const UNREAD_BYTES_MAX: usize = 64 << 20;

/// Maximum number of slices per vectored write.
const SLICES_MAX: usize = 64;

/// A client connection to the null broker.
#[derive(Debug)]
pub(super) struct Connection {
    stream: TcpStream,
    inbox: Vec<u8>,
    start: usize,
    end: usize,
    outbox: Outbox,
    /// The deadline of the first request in the receive buffer, if that request is a fetch that is waiting for
    /// records.
    waits_until: Option<Instant>,
}

impl Connection {
    pub(super) fn new(stream: TcpStream) -> io::Result<Connection> {
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        Ok(Connection {
            stream,
            inbox: vec![0; INBOX_BYTES_MIN],
            start: 0,
            end: 0,
            outbox: Outbox::default(),
            waits_until: None,
        })
    }

    /// Returns the deadline of the waiting fetch, if any.
    pub(super) fn waits_until(&self) -> Option<Instant> {
        self.waits_until
    }

    /// Reads and handles requests until the socket is empty, a fetch is delayed, or too many responses are unread.
    pub(super) fn serve(
        &mut self,
        out: &mut Writer,
        mut handle: impl FnMut(&[u8], Option<Instant>, &mut Writer) -> Result<RequestOutcome, DecodeError>,
    ) -> io::Result<()> {
        loop {
            while let Some((from, to)) = self.frame()? {
                if self.outbox.bytes > UNREAD_BYTES_MAX {
                    self.outbox.flush(&mut self.stream)?;
                    if self.outbox.bytes > UNREAD_BYTES_MAX {
                        return Ok(());
                    }
                }
                out.clear();
                let outcome = handle(&self.inbox[from..to], self.waits_until, out)
                    .map_err(|e| io::Error::new(io::ErrorKind::InvalidData, e))?;
                match outcome {
                    RequestOutcome::Later(until) => {
                        self.waits_until = Some(until);
                        return self.outbox.flush(&mut self.stream);
                    }
                    RequestOutcome::Now(records) => {
                        self.waits_until = None;
                        self.outbox.push(out, records);
                        self.start = to;
                    }
                }
            }
            self.outbox.flush(&mut self.stream)?;
            if !self.fill()? {
                return Ok(());
            }
        }
    }

    /// Returns the range of the first frame in the inbox, without its length field, if the frame is complete.
    fn frame(&self) -> io::Result<Option<(usize, usize)>> {
        let Some(size) = self.inbox[self.start..self.end].first_chunk::<4>() else { return Ok(None) };
        let size = usize::try_from(i32::from_be_bytes(*size)).ok().filter(|n| *n <= FRAME_BYTES_MAX);
        let from = self.start + 4;
        let to = from + size.ok_or(io::ErrorKind::InvalidData)?;
        Ok((to <= self.end).then_some((from, to)))
    }

    /// Reads from the socket into the inbox. Returns false if no data is available.
    fn fill(&mut self) -> io::Result<bool> {
        let is_busy = self.end == self.inbox.len() && self.end < INBOX_BYTES_BUSY;
        if self.start > 0 {
            self.inbox.copy_within(self.start..self.end, 0);
            (self.start, self.end) = (0, self.end - self.start);
        }
        if is_busy || self.end == self.inbox.len() {
            // Grow by doubling as data arrives, rather than trusting the length field.
            self.inbox.resize(self.inbox.len() * 2, 0);
        }
        match self.stream.read(&mut self.inbox[self.end..]) {
            Ok(0) => Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(n) => {
                self.end += n;
                Ok(true)
            }
            // Pausing and resuming the process interrupts the read.
            Err(e) if e.kind() == io::ErrorKind::Interrupted => self.fill(),
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => Ok(false),
            Err(e) => Err(e),
        }
    }
}

/// Responses that have not been written to the socket yet. The bytes in `pieces` are sent before those in `tail`.
#[derive(Debug, Default)]
struct Outbox {
    pieces: VecDeque<Bytes>,
    tail: Vec<u8>,
    /// Number of bytes of the first piece that have been sent.
    sent: usize,
    /// Total number of unsent bytes.
    bytes: usize,
}

impl Outbox {
    /// Queues an encoded response, and inserts `records` into the gaps that the encoder left for record bytes.
    fn push(&mut self, out: &Writer, mut records: VecDeque<Vec<Bytes>>) {
        self.bytes += out.total_bytes();
        for segment in out.segments() {
            match segment {
                Segment::Head(range) => self.tail.extend_from_slice(&out.head()[range]),
                Segment::Splice { .. } => {
                    if !self.tail.is_empty() {
                        self.pieces.push_back(std::mem::take(&mut self.tail).into());
                    }
                    self.pieces.extend(records.pop_front().unwrap_or_default());
                }
            }
        }
    }

    /// Writes as much as the socket accepts.
    fn flush(&mut self, stream: &mut TcpStream) -> io::Result<()> {
        while self.bytes > 0 {
            let mut slices = [IoSlice::new(&[]); SLICES_MAX];
            let parts = self.pieces.iter().map(|piece| &piece[..]).chain([&self.tail[..]]);
            let mut skip = self.sent;
            let mut used = 0;
            for (slice, part) in slices.iter_mut().zip(parts) {
                *slice = IoSlice::new(&part[skip..]);
                skip = 0;
                used += 1;
            }
            match stream.write_vectored(&slices[..used]) {
                Ok(n) => self.gone(n),
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }

    /// Discards `n` bytes that have been sent.
    fn gone(&mut self, n: usize) {
        self.bytes -= n;
        self.sent += n;
        while let Some(first) = self.pieces.front()
            && self.sent >= first.len()
        {
            self.sent -= first.len();
            self.pieces.pop_front();
        }
        if self.bytes == 0 {
            self.tail.clear();
            self.sent = 0;
        }
    }
}
