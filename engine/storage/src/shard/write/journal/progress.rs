//! Tracks which of a lane's frames are sealed, acknowledged and flushed.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use base::Instant;

use super::frame_times::{FrameTimes, RecentFrames};
use crate::journal::Lane;

/// The sequence numbers of one lane. A frame is open, then in flight once it is sealed, and finally acknowledged.
/// Frames take each step in sequence order.
pub(crate) struct LaneProgress {
    lane: Lane,
    sequence: Cell<u64>,
    acknowledged: Cell<u64>,
    flush_mark: Cell<u64>,
    /// The active journal file failed, so the frames in flight must be rewritten to another file.
    failed: Cell<bool>,
    /// The seal time of each in-flight frame, oldest first.
    sealed: RefCell<VecDeque<Instant>>,
    last_sealed: Cell<Instant>,
    recent: RefCell<RecentFrames>,
}

impl LaneProgress {
    /// A lane whose frames before `next_sequence` are all acknowledged and flushed.
    pub(super) fn new(lane: Lane, next_sequence: u64) -> LaneProgress {
        LaneProgress {
            lane,
            sequence: Cell::new(next_sequence),
            acknowledged: Cell::new(next_sequence - 1),
            flush_mark: Cell::new(next_sequence - 1),
            failed: Cell::new(false),
            sealed: RefCell::default(),
            last_sealed: Cell::default(),
            recent: RefCell::default(),
        }
    }

    /// The sequence number that the open frame will get.
    pub(in crate::shard) fn sequence(&self) -> u64 {
        self.sequence.get()
    }

    /// The sequence number of the last acknowledged frame.
    pub(in crate::shard) fn acknowledged(&self) -> u64 {
        self.acknowledged.get()
    }

    /// The sequence number of the last frame known to be flushed.
    pub(in crate::shard) fn flush_mark(&self) -> u64 {
        self.flush_mark.get()
    }

    /// The number of frames that are sealed but not acknowledged.
    pub(in crate::shard) fn in_flight(&self) -> u64 {
        self.sequence() - 1 - self.acknowledged()
    }

    /// Whether the active file has failed and no other file has replaced it yet.
    pub(in crate::shard) fn has_failed(&self) -> bool {
        self.failed.get()
    }

    /// When the oldest frame in flight was sealed.
    pub(super) fn oldest_sealed(&self) -> Option<Instant> {
        self.sealed.borrow().front().copied()
    }

    /// When the newest frame was sealed.
    pub(super) fn last_sealed(&self) -> Instant {
        self.last_sealed.get()
    }

    /// The commit timestamps of a recently acknowledged frame.
    pub(super) fn times(&self, sequence: u64) -> Option<FrameTimes> {
        self.recent.borrow().get(sequence)
    }

    /// Records that the open frame was sealed and is now in flight.
    pub(super) fn seal(&self, now: Instant) {
        assert!(!self.has_failed(), "sealed a frame in a failed journal file");
        self.sequence.set(self.sequence() + 1);
        self.sealed.borrow_mut().push_back(now);
        self.last_sealed.set(now);
        self.check();
    }

    /// Acknowledges the oldest frame in flight.
    pub(super) fn acknowledge(&self, times: &FrameTimes) {
        let sequence = times.ticket;
        assert!(sequence < self.sequence(), "acknowledged frame {sequence} before it was sealed");
        assert_eq!(sequence, self.acknowledged() + 1, "frames are acknowledged in sequence order");
        assert!(self.flush_mark() <= sequence, "the flush mark has passed unacknowledged frame {sequence}");
        if times.flushed {
            self.flush_mark.set(sequence);
        }
        self.recent.borrow_mut().note(*times);
        self.sealed.borrow_mut().pop_front();
        self.acknowledged.set(sequence);
        self.check();
    }

    /// Records that a background flush has covered the frames up to `sequence`.
    pub(super) fn raise_flush_mark(&self, sequence: u64) {
        assert!(!self.has_failed(), "a flush of a failed journal file proves nothing");
        self.flush_mark.set(self.flush_mark().max(sequence));
        self.check();
    }

    /// Stops the lane until [`LaneProgress::resume`]. Returns false if it had already failed.
    pub(super) fn fail(&self) -> bool {
        !self.failed.replace(true)
    }

    /// Ends a failover.
    pub(super) fn resume(&self) {
        assert!(self.has_failed(), "resumed a lane that has not failed");
        assert_eq!(self.in_flight(), 0, "a failover must rewrite every frame in flight");
        self.failed.set(false);
    }

    /// Continues the numbering at `next_sequence`.
    pub(super) fn restart_at(&self, next_sequence: u64) {
        assert_eq!(self.in_flight(), 0, "renumbered a lane with frames in flight");
        self.sequence.set(next_sequence);
        self.acknowledged.set(next_sequence - 1);
        self.flush_mark.set(next_sequence - 1);
        self.sealed.take();
        self.recent.take();
    }

    /// Asserts the invariants that hold between calls.
    pub(super) fn check(&self) {
        let (acknowledged, flushed, next) = (self.acknowledged(), self.flush_mark(), self.sequence());
        assert!(acknowledged < next, "acknowledged frame {acknowledged} must precede open frame {next}");
        assert!(flushed < next, "flushed frame {flushed} must precede open frame {next}");
        assert!(
            self.lane == Lane::Relaxed || flushed == acknowledged,
            "durable frame {acknowledged} is not flushed"
        );
        assert_eq!(self.sealed.borrow().len() as u64, self.in_flight(), "lost track of a frame in flight");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(ticket: u64, flushed: bool) -> FrameTimes {
        FrameTimes { ticket, flushed, ..FrameTimes::default() }
    }

    /// A lane with frames 10 and 11 in flight.
    fn two_in_flight(lane: Lane) -> LaneProgress {
        let progress = LaneProgress::new(lane, 10);
        progress.seal(Instant(1));
        progress.seal(Instant(2));
        progress
    }

    #[test]
    fn acknowledging_a_durable_frame_advances_the_flush_mark() {
        let progress = two_in_flight(Lane::Durable);
        assert_eq!((progress.in_flight(), progress.oldest_sealed()), (2, Some(Instant(1))));
        progress.acknowledge(&times(10, true));
        assert_eq!((progress.acknowledged(), progress.flush_mark(), progress.sequence()), (10, 10, 12));
        assert_eq!((progress.in_flight(), progress.oldest_sealed()), (1, Some(Instant(2))));
        assert_eq!((progress.times(10), progress.times(11)), (Some(times(10, true)), None));
    }

    #[test]
    fn relaxed_flush_mark_advances_only_with_a_flush() {
        let progress = two_in_flight(Lane::Relaxed);
        progress.acknowledge(&times(10, false));
        assert_eq!((progress.acknowledged(), progress.flush_mark()), (10, 9));
        progress.raise_flush_mark(11);
        progress.raise_flush_mark(10);
        assert_eq!(progress.flush_mark(), 11);
    }

    #[test]
    fn failing_a_lane_returns_true_only_the_first_time() {
        let progress = LaneProgress::new(Lane::Durable, 1);
        assert!(progress.fail() && !progress.fail());
        progress.resume();
        assert!(!progress.has_failed());
    }

    #[test]
    #[should_panic(expected = "sequence order")]
    fn acknowledging_out_of_order_panics() {
        two_in_flight(Lane::Durable).acknowledge(&times(11, true));
    }

    #[test]
    #[should_panic(expected = "is not flushed")]
    fn acknowledging_an_unflushed_durable_frame_panics() {
        two_in_flight(Lane::Durable).acknowledge(&times(10, false));
    }
}
