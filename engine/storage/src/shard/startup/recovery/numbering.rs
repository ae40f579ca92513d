//! Chooses the sequence number and incarnation with which a journal lane continues after recovery.

use base::io::Disk;

use super::replay::ReplayEnd;
use crate::journal::{Lane, LanePosition, PerLane, next_incarnation};
use crate::shard::components::Shard;

/// Makes the lanes of a shard continue at `positions`.
pub(super) fn restart_lanes<D: Disk>(shard: &Shard<D>, positions: PerLane<Option<LanePosition>>) {
    for lane in Lane::ALL {
        if let Some(position) = positions[lane] {
            shard.inner.journal.restart_at(lane, position.next_sequence, position.incarnation);
        }
    }
}

/// The numbers that one lane has used, across all replayed cores.
pub(super) struct LaneNumbering {
    /// Whether the lane needs a position in the new checkpoints.
    is_used: bool,
    sequence_max: u64,
    /// The last replayed sequence number of the core whose lane ends first.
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

    /// Accounts for the replay of one core's lane.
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

    /// Where the lane continues, or `None` if it was never used.
    ///
    /// The header that marks frames as abandoned may be set aside, fail or be unreadable at the next start. So with
    /// `skips_file`, enough sequence numbers are skipped to cover all such frames: each is in a file whose first
    /// sequence number is known.
    pub(super) fn restart(&self, skips_file: bool) -> Option<LanePosition> {
        let included = self.sequence_max + if skips_file { self.frames_max } else { 0 };
        assert!(self.is_used || self.sequence_max == 0, "a lane with frames needs a position");
        // Skip one incarnation, because frames whose file header was never flushed may still carry it.
        let incarnation = next_incarnation(self.incarnation_max, 0);
        self.is_used.then_some(LanePosition { included, next_sequence: included + 1, incarnation })
    }
}
