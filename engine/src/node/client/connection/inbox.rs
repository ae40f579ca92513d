//! The receive buffer of a connection.
//!
//! The buffer grows by doubling as bytes arrive, rather than trusting the frame's length prefix. It is allocated at
//! full size only if the client is fast and has sent a frame of that size before. While the connection waits for data,
//! an empty buffer is returned to the pool. So is one with only a short partial frame, which is copied out first.
//!
//! If the buffer cannot grow, the connection stops reading until it has reserved memory for the whole frame. Frames of
//! up to [`UNCHARGED_BYTES`] never wait.

use std::future::poll_fn;
use std::ops::Range;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use base::Instant;
use wire::ApiKey;

use super::buffers::{Buffers, RECEIVE_BYTES_MIN};
use super::memory_share::{ContentionProbe, MemoryGrant};
use super::transfer_rate::TransferRate;

/// A receive buffer doubles whenever a read fills it, up to this size. This lets a busy connection read many frames
/// per system call.
const BUSY_BYTES_MAX: usize = 128 * 1024;

/// How far a read may go past the current frame while frames exceed [`BUSY_BYTES_MAX`]. The next frame rarely fits in
/// the rest of the buffer, so the bytes that are read ahead have to be moved.
const READ_AHEAD_BYTES: usize = 1024;

/// The bytes that a connection may buffer outside the budget. They hold the start of a frame, or a whole heartbeat or
/// typical fetch.
const UNCHARGED_BYTES: usize = 2 * 1024;

/// Under memory pressure, requests up to this size are copied out of the receive buffer, so that the buffer can
/// return to the pool while the requests are processed.
const PACKED_BYTES_MAX: usize = 8 * 1024;

/// The shortest and the longest time between two checks of the socket while a request waits for memory.
const CHECK_INTERVAL: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(500));

/// The position of the API key in a frame, after the length prefix.
const API_KEY: Range<usize> = 4..6;

/// The socket that an inbox is filled from.
#[expect(async_fn_in_trait, reason = "every implementation runs on one thread; no future needs Send")]
pub trait InboxSocket {
    /// Returns the bytes that have arrived but have not been read, or `None` once the connection is closed.
    fn unread_bytes(&self) -> Option<usize>;
    /// Returns the current round-trip time to the client, if it is known.
    fn round_trip_time(&self) -> Option<Duration>;
    /// Returns the monotonic time.
    fn now(&self) -> Instant;
    /// Waits for `time`.
    async fn sleep(&self, time: Duration);
}

/// How an inbox's buffer is accounted for.
enum BufferCharge {
    Uncharged,
    Pooled(#[expect(dead_code, reason = "held for its drop")] MemoryGrant),
    /// The buffer holds exactly one frame.
    Reserved(MemoryGrant),
}

/// The bytes that a connection has received but not yet consumed.
pub struct Inbox<P> {
    buffers: Rc<Buffers<P>>,
    buf: Vec<u8>,
    charge: BufferCharge,
    start: usize,
    end: usize,
    /// The preferred size of the next buffer.
    preferred_bytes: usize,
    /// The size of the largest complete frame received so far.
    largest_frame: usize,
    /// The size of the frame that was consumed last.
    previous_frame: usize,
    /// When the measurement of the incomplete frame began, and how many of its bytes had arrived by then.
    measured_from: Option<(Instant, usize)>,
    rate: TransferRate,
}

impl<P> Inbox<P> {
    /// Creates an inbox that starts with the bytes `received` on another core.
    #[must_use]
    pub fn new(buffers: Rc<Buffers<P>>, received: Vec<u8>) -> Inbox<P> {
        Inbox {
            buffers,
            start: 0,
            end: received.len(),
            buf: received,
            charge: BufferCharge::Uncharged,
            preferred_bytes: RECEIVE_BYTES_MIN,
            largest_frame: 0,
            previous_frame: 0,
            measured_from: None,
            rate: TransferRate::default(),
        }
    }

    /// Returns the unconsumed bytes.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.buf[self.start..self.end]
    }

    /// Discards the first `n` bytes, which form a complete frame.
    ///
    /// # Panics
    /// If fewer bytes were received.
    pub fn consume(&mut self, n: usize) {
        self.largest_frame = self.largest_frame.max(n);
        self.previous_frame = n;
        self.start += n;
        assert!(self.start <= self.end, "consumed more than was received");
        if self.start == self.end {
            (self.start, self.end) = (0, 0);
            // A connection that is never idle would otherwise keep its memory indefinitely.
            if !matches!(self.charge, BufferCharge::Pooled(_)) || self.buffers.receive.is_short() {
                self.move_to(Vec::new(), BufferCharge::Uncharged);
            }
        }
    }

    /// Returns the space for the next bytes of an incomplete frame whose total size is `need`. On `None`, the caller
    /// must call [`Inbox::reserve`].
    pub fn space(&mut self, need: usize) -> Option<&mut [u8]> {
        let (have, is_charged) = (self.end - self.start, !matches!(self.charge, BufferCharge::Uncharged));
        if !is_charged || self.start + need > self.buf.len() {
            let trusted = if self.rate.is_slow() { 0 } else { self.largest_frame };
            let target = need.min(trusted.max(2 * have)).max(have + 1);
            let grown = (!is_charged || target > self.buf.len())
                .then(|| {
                    self.buffers.take(target.max(self.preferred_bytes)).or_else(|| self.buffers.take(target))
                })
                .flatten();
            if let Some((buf, grant)) = grown {
                self.move_to(buf, BufferCharge::Pooled(grant));
            } else if is_charged && have < self.buf.len() {
                self.buf.copy_within(self.start..self.end, 0);
                (self.start, self.end) = (0, have);
            } else if have < UNCHARGED_BYTES {
                self.move_to(vec![0; UNCHARGED_BYTES], BufferCharge::Uncharged);
            } else {
                return None;
            }
        }

        let space_end = self.space_end(need);
        Some(&mut self.buf[self.end..space_end])
    }

    /// Returns the position in the buffer at which the next read must stop.
    fn space_end(&self, need: usize) -> usize {
        if need.max(self.previous_frame) <= BUSY_BYTES_MAX {
            return self.buf.len();
        }
        self.buf.len().min(self.end.max(self.start + need) + READ_AHEAD_BYTES)
    }

    /// Waits for memory for the whole of an incomplete frame of `need` bytes. Returns false if the connection closes
    /// first.
    pub async fn reserve(&mut self, need: usize, socket: &impl InboxSocket) -> bool {
        let (buffers, have) = (self.buffers.clone(), self.end - self.start);
        let is_produce = self.bytes().get(API_KEY) == Some(&ApiKey::Produce.code().to_be_bytes()[..]);
        let mut waiter = buffers.receive.enqueue(need, is_produce);

        let began = self.measured_from.map_or_else(|| socket.now(), |(since, _)| since);
        let mut checked_at = socket.now();
        let grant = loop {
            let Some(unread) = socket.unread_bytes() else { return false };
            // Assume that the bytes arrived right after the previous check, because a busy core checks late.
            let age = std::mem::replace(&mut checked_at, socket.now()).since(began);
            waiter.observe(have + unread, age, &self.rate, socket.round_trip_time());
            let interval = checked_at.since(began).clamp(CHECK_INTERVAL.0, CHECK_INTERVAL.1);
            let mut timer = pin!(socket.sleep(interval));
            let granted = poll_fn(|cx| match waiter.poll(cx) {
                Poll::Pending => timer.as_mut().poll(cx).map(|()| None),
                granted => granted.map(Some),
            });
            if let Some(grant) = granted.await {
                break grant;
            }
        };
        self.move_to(vec![0; need], BufferCharge::Reserved(grant));
        // The wait was not the client's fault, and the bytes that arrived meanwhile do not show its speed.
        let now = socket.now();
        let early = if now.since(began) < CHECK_INTERVAL.0 { 0 } else { socket.unread_bytes().unwrap_or(0) };
        self.measured_from = Some((now, have + early));
        true
    }

    /// Notes that the connection starts or continues to wait for the rest of a frame.
    pub fn expect_more(&mut self, now: Instant) {
        if self.start < self.end {
            self.measured_from.get_or_insert((now, self.end - self.start));
        }
    }

    /// Adds `n` bytes that were written to the [space](Inbox::space) for a frame of `need` bytes. Returns whether they
    /// filled that space.
    pub fn add_received(&mut self, n: usize, need: usize, now: Instant) -> bool {
        let has_filled_space = self.end + n == self.space_end(need);
        self.end += n;
        if self.end - self.start >= need
            && let Some((since, before)) = self.measured_from.take()
        {
            self.rate.record(need.saturating_sub(before), now.since(since));
        }

        if matches!(self.charge, BufferCharge::Pooled(_)) {
            if self.end == self.buf.len() {
                self.preferred_bytes = (self.preferred_bytes * 2).min(BUSY_BYTES_MAX);
            } else if n < self.buf.len() / 8 {
                self.preferred_bytes = (self.preferred_bytes / 2).max(RECEIVE_BYTES_MIN);
            }
        }
        has_filled_space
    }

    /// Returns a probe of the memory that is reserved for the incomplete frame, if any.
    #[must_use]
    pub fn reservation(&self) -> Option<ContentionProbe> {
        if let BufferCharge::Reserved(grant) = &self.charge { Some(grant.probe()) } else { None }
    }

    /// Releases the receive buffer while the connection waits for data, if it holds only the start of a frame.
    pub fn park(&mut self) {
        if self.end - self.start < UNCHARGED_BYTES {
            self.move_to(vec![0; self.end - self.start], BufferCharge::Uncharged);
        }
    }

    /// Releases the receive buffer before a request is processed, if memory is short. A fetch can wait for a long
    /// time, so a thousand waiting fetches would otherwise hold all receive memory.
    pub fn pack_if_short(&mut self) {
        let (have, is_charged) = (self.end - self.start, !matches!(self.charge, BufferCharge::Uncharged));
        if is_charged && have <= PACKED_BYTES_MAX && self.buffers.receive.is_short() {
            self.move_to(vec![0; have], BufferCharge::Uncharged);
        }
    }

    /// Moves the unconsumed bytes to `buf`, and releases the current buffer.
    fn move_to(&mut self, mut buf: Vec<u8>, charge: BufferCharge) {
        let have = self.end - self.start;
        buf[..have].copy_from_slice(self.bytes());
        (self.start, self.end) = (0, have);
        let old = std::mem::replace(&mut self.buf, buf);
        if let BufferCharge::Pooled(_) = std::mem::replace(&mut self.charge, charge) {
            self.buffers.recycle(old);
        }
    }
}

impl<P> Drop for Inbox<P> {
    fn drop(&mut self) {
        self.start = self.end;
        self.move_to(Vec::new(), BufferCharge::Uncharged);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the bytes moved and the reads for 100 frames from a socket that always has data, after one more frame.
    fn receive_frames(frame_bytes: usize) -> (usize, usize) {
        let mut inbox = Inbox::new(Rc::new(Buffers::<Vec<u8>>::new(64 << 20)), Vec::new());
        let (mut moved, mut reads) = (0, 0);
        for nth in 0..=100 {
            while inbox.bytes().len() < frame_bytes {
                let (have, address) = (inbox.bytes().len(), inbox.bytes().as_ptr());
                let need = if have < 4 { 4 } else { frame_bytes };
                let space = inbox.space(need).unwrap().len();
                assert!(inbox.add_received(space, need, Instant(0)));

                if nth > 0 {
                    moved += if inbox.bytes().as_ptr() == address { 0 } else { have };
                    reads += 1;
                }
            }
            inbox.consume(frame_bytes);
        }
        (moved, reads)
    }

    #[test]
    fn large_frames_are_received_in_place_and_small_frames_share_reads() {
        for frame_bytes in [150_000, 600_000] {
            assert_eq!(receive_frames(frame_bytes), (100 * READ_AHEAD_BYTES, 100));
        }
        assert!(receive_frames(1_000).1 <= 7);
    }
}
