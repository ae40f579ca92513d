//! One direction of a connection.

use std::collections::VecDeque;
use std::task::{Context, Waker};

/// What a kernel holds of one direction, at both ends together, in bytes. A larger frame goes alone.
const HELD_BYTES: usize = 256 * 1024;

/// What travels.
pub(super) enum PipeItem {
    Frame(Vec<u8>),
    End,
}

/// What became of a frame that somebody sends.
pub(super) enum SendOutcome {
    Yes,
    /// There is no room now.
    Later,
    /// Nobody takes any more.
    Never,
}

/// One direction.
pub(super) struct SimPipe {
    pub(super) from: usize,
    pub(super) to: usize,
    /// With the time at which each arrives.
    under_way: VecDeque<(u64, PipeItem)>,
    arrived: VecDeque<Vec<u8>>,
    held: usize,
    /// Its end has arrived.
    has_ended: bool,
    /// Its sender sends no more, or knows that nobody receives.
    is_closed: bool,
    /// Its receiver is gone.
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
            under_way: VecDeque::new(),
            arrived: VecDeque::new(),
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

    /// Whether it still has frames to deliver.
    pub(super) fn is_busy(&self) -> bool {
        self.under_way.iter().any(|(_, parcel)| matches!(parcel, PipeItem::Frame(_)))
    }

    /// When the last that is under way arrives.
    pub(super) fn last_due(&self) -> u64 {
        self.under_way.back().map_or(0, |(due, _)| *due)
    }

    pub(super) fn takes(&self, bytes: usize) -> SendOutcome {
        match (self.is_closed, self.held == 0 || self.held + bytes <= HELD_BYTES) {
            (true, _) => SendOutcome::Never,
            (_, true) => SendOutcome::Yes,
            _ => SendOutcome::Later,
        }
    }

    pub(super) fn send(&mut self, due: u64, frame: Vec<u8>) {
        self.held += frame.len();
        self.under_way.push_back((due, PipeItem::Frame(frame)));
    }

    /// Its sender sends no more.
    pub(super) fn end(&mut self, due: u64) {
        if !self.is_closed {
            self.is_closed = true;
            self.under_way.push_back((due, PipeItem::End));
        }
        self.wake();
    }

    /// Its receiver goes. Whether frames came that it did not take.
    pub(super) fn leave_unheard(&mut self) -> bool {
        self.is_unheard = true;
        let unread = !self.arrived.is_empty() || self.is_busy();
        self.arrived.clear();
        unread
    }

    /// Its sender learns that nobody receives.
    pub(super) fn close(&mut self) {
        self.is_closed = true;
        self.wake();
    }

    /// Loses what is under way behind the first `kept`: how many frames.
    pub(super) fn lose(&mut self, kept: usize) -> u64 {
        let lost = self.under_way.drain(kept.min(self.under_way.len())..);
        let frames = lost.filter(|(_, parcel)| matches!(parcel, PipeItem::Frame(_))).count();
        frames as u64
    }

    pub(super) fn under_way(&self) -> usize {
        self.under_way.len()
    }

    /// Lets arrive what is due. Whether a frame came that nobody takes.
    pub(super) fn deliver(&mut self, now: u64) -> bool {
        let mut unheard = false;
        while self.stalled_until <= now && self.under_way.front().is_some_and(|(due, _)| *due <= now) {
            match self.under_way.pop_front() {
                Some((_, PipeItem::Frame(frame))) if self.is_unheard => {
                    self.held -= frame.len();
                    unheard = true;
                }
                Some((_, PipeItem::Frame(frame))) => self.arrived.push_back(frame),
                _ => self.has_ended = true,
            }
            self.wake();
        }
        unheard
    }

    /// The next frame, unless it is too long; `None` while there is none.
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

/// Why nothing was received.
pub(super) enum ReceiveOutcome {
    End,
    TooLong(usize),
}
