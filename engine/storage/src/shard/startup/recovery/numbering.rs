//! Chooses the sequence number and incarnation with which a journal lane continues after recovery.

use base::io::Disk;

use super::replay::ReplayEnd;
use crate::journal::{Lane, LanePosition, PerLane, next_incarnation};
use crate::shard::components::Shard;

/// Sets the sequence number and incarnation with which each journal lane of a shard continues.
pub(super) fn restart_lanes<D: Disk>(shard: &Shard<D>, positions: PerLane<Option<LanePosition>>) {
    for lane in Lane::ALL {
        if let Some(position) = positions[lane] {
            shard.inner.journal.restart_at(lane, position.next_sequence, position.incarnation);
        }
    }
}

/// The sequence numbers and incarnations that one journal lane has used, across all replayed cores.
pub(super) struct LaneNumbering {
    /// Whether the lane needs a position in the new checkpoints.
    is_used: bool,
    sequence_max: u64,
    /// The lowest, over all cores, of the last sequence number replayed in this lane.
    sequence_reached: u64,
    /// The maximum number of frames that fit in one journal file.
    frames_max: u64,
    incarnation_max: u64,
}

impl LaneNumbering {
    /// Starts from the positions that the checkpoints record for `lane`.
    pub(super) fn new(lane: Lane, positions: impl Iterator<Item = LanePosition>) -> LaneNumbering {
        let mut numbering = LaneNumbering {
            is_used: lane == Lane::Durable,
            sequence_max: 0,
            sequence_reached: u64::MAX,
            frames_max: 0,
            incarnation_max: lane.incarnation_base(),
        };
        for position in positions {
            numbering.is_used = true;
            numbering.sequence_max = numbering.sequence_max.max(position.next_sequence.saturating_sub(1));
            numbering.incarnation_max = numbering.incarnation_max.max(position.incarnation);
        }
        numbering
    }

    /// Updates the numbers with the result of replaying this lane on one core.
    pub(super) fn record(&mut self, end: &ReplayEnd) {
        assert!(end.sequence_reached <= end.sequence_max, "a replayed sequence number would be reused");
        self.is_used |= end.frames_max > 0 || end.sequence_max > 0;
        self.sequence_max = self.sequence_max.max(end.sequence_max);
        self.sequence_reached = self.sequence_reached.min(end.sequence_reached);
        self.frames_max = self.frames_max.max(end.frames_max);
        self.incarnation_max = self.incarnation_max.max(end.incarnation_max);
    }

    /// Whether some core's lane will continue after a gap in its sequence numbers.
    pub(super) fn leaves_gap(&self) -> bool {
        self.sequence_reached < self.sequence_max
    }

    /// Returns the position at which the lane continues, or `None` if the lane was never used.
    ///
    /// Frames in a failed file are marked as abandoned only by the header of a later file. At the next startup that
    /// header may be set aside, corrupt or unreadable. With `skips_file`, the lane therefore skips as many sequence
    /// numbers as one file can hold. That passes all abandoned frames, because each is in a file whose first sequence
    /// number is known.
    pub(super) fn restart(&self, skips_file: bool) -> Option<LanePosition> {
        let included = self.sequence_max + if skips_file { self.frames_max } else { 0 };
        assert!(self.is_used || self.sequence_max == 0, "a lane with frames needs a position");
        // Skip one incarnation number, because frames on disk may already use it although their file header was never
        // flushed.
        let incarnation = next_incarnation(self.incarnation_max, 0);
        self.is_used.then_some(LanePosition { included, next_sequence: included + 1, incarnation })
    }
}
