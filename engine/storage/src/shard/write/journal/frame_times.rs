//! Commit timestamps of recent journal frames, measured with the disk's clock.
//!
//! Request handlers use them to break latency down by stage. They are kept in a fixed-size ring, so recording never
//! allocates and old entries are overwritten.

use base::Instant;

/// The number of recent frames whose timestamps are kept. It is far more than can be in flight.
pub const FRAMES_KEPT: usize = 64;

/// The commit timestamps of one journal frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct FrameTimes {
    /// The frame's sequence number, which is never 0.
    pub ticket: u64,
    /// When the frame stopped accepting batches.
    pub sealed: Instant,
    /// When the journal write completed. Extent writes may still have been in flight.
    pub written: Instant,
    /// When this frame and all earlier ones were ready to be acknowledged.
    pub durable: Instant,
    /// The frame's size on disk.
    pub bytes: u64,
    /// Whether the frame was flushed. Relaxed frames are acknowledged without a flush.
    pub flushed: bool,
}

/// A ring of the most recent frames' timestamps, indexed by sequence number.
#[derive(Debug)]
pub(crate) struct RecentFrames(pub(crate) [FrameTimes; FRAMES_KEPT]);

impl Default for RecentFrames {
    fn default() -> RecentFrames {
        RecentFrames([FrameTimes::default(); FRAMES_KEPT])
    }
}

impl RecentFrames {
    pub(crate) fn get(&self, sequence: u64) -> Option<FrameTimes> {
        Some(self.0[(sequence % FRAMES_KEPT as u64) as usize]).filter(|times| times.ticket == sequence)
    }

    pub(crate) fn note(&mut self, times: FrameTimes) {
        self.0[(times.ticket % FRAMES_KEPT as u64) as usize] = times;
    }
}
