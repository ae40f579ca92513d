//! One direction of a connection.

use std::collections::VecDeque;
use std::task::{Context, Waker};

/// The combined size of the send and receive buffers for one direction of a connection, in bytes. A frame larger than
/// this is accepted only when the buffers are empty.
const HELD_BYTES: usize = 256 * 1024;

/// The size to which Linux grows the buffers of a connection with a long round trip.
const DISTANT_HELD_BYTES: usize = 4 * 1024 * 1024;

const NANO: u64 = 1_000_000_000;

/// An item in flight on a connection.
pub(super) enum PipeItem {
    Frame(Vec<u8>),
    End,
}

/// Whether a pipe can accept a frame.
pub(super) enum SendOutcome {
    Yes,
    /// The buffers are full.
    Later,
    /// The pipe is closed.
    Never,
}

/// One direction of a connection.
pub(super) struct SimPipe {
    pub(super) from: usize,
    pub(super) to: usize,
    /// The items that wait for a slow link, with their latencies. They follow those in `under_way`.
    queued: VecDeque<(u64, PipeItem)>,
    /// The transmitted part of the first queued item, in billionths of a byte.
    transmitted: u64,
    /// The in-flight items with their arrival times.
    under_way: VecDeque<(u64, PipeItem)>,
    arrived: VecDeque<Vec<u8>>,
    /// The total size of the frames that have ever arrived.
    arrived_bytes: u64,
    held: usize,
    /// Whether the end of the stream has reached the receiver.
    has_ended: bool,
    /// Whether the sender has closed the pipe or has learned that the receiver is gone.
    is_closed: bool,
    /// Whether the receiver is gone.
    is_unheard: bool,
    /// Nothing arrives before this time.
    pub(super) stalled_until: u64,
    waiting: Vec<Waker>,
}

impl SimPipe {
    pub(super) fn new(from: usize, to: usize) -> SimPipe {
        SimPipe {
            from,
            to,
            queued: VecDeque::new(),
            transmitted: 0,
            under_way: VecDeque::new(),
            arrived: VecDeque::new(),
            arrived_bytes: 0,
            held: 0,
            has_ended: false,
            is_closed: false,
            is_unheard: false,
            stalled_until: 0,
            waiting: Vec::new(),
        }
    }

    fn wake(&mut self) {
        self.waiting.drain(..).for_each(Waker::wake);
    }

    pub(super) fn wait(&mut self, cx: &Context<'_>) {
        self.waiting.push(cx.waker().clone());
    }

    pub(super) fn is_unheard(&self) -> bool {
        self.is_unheard
    }

    /// Returns whether any frames are in flight.
    pub(super) fn is_busy(&self) -> bool {
        self.under_way.iter().chain(&self.queued).any(|(_, parcel)| matches!(parcel, PipeItem::Frame(..)))
    }

    /// Returns the arrival time of the last in-flight item.
    pub(super) fn last_due(&self) -> u64 {
        self.under_way.back().map_or(0, |(due, _)| *due)
    }

    pub(super) fn takes(&self, bytes: usize, is_distant: bool) -> SendOutcome {
        let held_max = if is_distant { DISTANT_HELD_BYTES } else { HELD_BYTES };
        match (self.is_closed, self.held == 0 || self.held + bytes <= held_max) {
            (true, _) => SendOutcome::Never,
            (_, true) => SendOutcome::Yes,
            _ => SendOutcome::Later,
        }
    }

    /// Sends a frame that arrives at `due`.
    pub(super) fn send(&mut self, due: u64, frame: Vec<u8>) {
        self.held += frame.len();
        self.under_way.push_back((due, PipeItem::Frame(frame)));
    }

    /// Queues a frame for a slow link. It arrives `latency` after the link has transmitted its last byte.
    pub(super) fn queue(&mut self, latency: u64, frame: Vec<u8>) {
        self.held += frame.len();
        self.queued.push_back((latency, PipeItem::Frame(frame)));
    }

    /// Returns the nanoseconds that the rest of the first queued item takes at `rate` bytes per second.
    pub(super) fn time_to_transmit(&self, rate: u64) -> Option<u64> {
        let bytes = match self.queued.front()? {
            (_, PipeItem::Frame(frame)) => frame.len() as u64,
            (_, PipeItem::End) => 0,
        };
        Some((bytes * NANO).saturating_sub(self.transmitted).div_ceil(rate))
    }

    /// Transmits the first queued item for the `nanos` before `now`. Returns its arrival time if that completes it.
    pub(super) fn transmit(&mut self, rate: u64, nanos: u64, now: u64) -> Option<u64> {
        if nanos < self.time_to_transmit(rate)? {
            self.transmitted += rate * nanos;
            return None;
        }

        let (latency, item) = self.queued.pop_front()?;
        let due = self.last_due().max(now + latency);
        self.transmitted = 0;
        self.under_way.push_back((due, item));
        Some(due)
    }

    /// Returns the bytes that have arrived. A partly arrived frame counts only while the pipe is not blocked.
    pub(super) fn arrived_bytes(&self, now: u64, is_blocked: bool) -> u64 {
        self.arrived_bytes + if is_blocked || self.stalled_until > now { 0 } else { self.transmitted / NANO }
    }

    /// Closes the sending side. The end of the stream arrives at `due`.
    pub(super) fn end(&mut self, due: u64) {
        if !self.is_closed {
            self.is_closed = true;
            match self.queued.is_empty() {
                true => self.under_way.push_back((due, PipeItem::End)),
                false => self.queued.push_back((0, PipeItem::End)),
            }
        }
        self.wake();
    }

    /// Closes the receiving side. Returns whether any frames were unread or still in flight.
    pub(super) fn close_receiver(&mut self) -> bool {
        self.is_unheard = true;
        let unread = !self.arrived.is_empty() || self.is_busy();
        self.arrived.clear();
        unread
    }

    /// Notifies the sender that the receiver is gone.
    pub(super) fn close(&mut self) {
        self.is_closed = true;
        self.wake();
    }

    /// Drops all in-flight items except the first `kept`, and all queued ones. Returns the number of lost frames.
    pub(super) fn lose(&mut self, kept: usize) -> u64 {
        self.transmitted = 0;
        let lost = self.under_way.drain(kept.min(self.under_way.len())..).chain(self.queued.drain(..));
        let frames = lost.filter(|(_, parcel)| matches!(parcel, PipeItem::Frame(..))).count();
        frames as u64
    }

    pub(super) fn under_way(&self) -> usize {
        self.under_way.len()
    }

    /// Delivers the items that are due, up to the first frame above `bytes_max`. Returns whether a frame arrived after the
    /// receiver was gone.
    pub(super) fn deliver(&mut self, now: u64, bytes_max: usize) -> bool {
        let arrives = |(due, item): &(u64, PipeItem)| {
            *due <= now && !matches!(item, PipeItem::Frame(frame) if frame.len() > bytes_max)
        };

        let mut unheard = false;
        while self.stalled_until <= now && self.under_way.front().is_some_and(arrives) {
            match self.under_way.pop_front() {
                Some((_, PipeItem::Frame(frame))) if self.is_unheard => {
                    self.held -= frame.len();
                    unheard = true;
                }
                Some((_, PipeItem::Frame(frame))) => {
                    self.arrived_bytes += frame.len() as u64;
                    self.arrived.push_back(frame);
                }
                _ => self.has_ended = true,
            }
            self.wake();
        }
        unheard
    }

    /// Takes the next frame, or returns an error if it exceeds `bytes_max`. Returns `None` if nothing has arrived
    /// yet.
    pub(super) fn receive(&mut self, bytes_max: usize) -> Option<Result<Vec<u8>, ReceiveOutcome>> {
        match self.arrived.front().map(Vec::len) {
            Some(bytes) if bytes > bytes_max => Some(Err(ReceiveOutcome::TooLong(bytes))),
            Some(bytes) => {
                self.held -= bytes;
                self.wake();
                self.arrived.pop_front().map(Ok)
            }
            None => self.has_ended.then_some(Err(ReceiveOutcome::End)),
        }
    }
}

/// The reason that a receive failed.
pub(super) enum ReceiveOutcome {
    End,
    TooLong(usize),
}
