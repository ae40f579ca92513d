//! The part of a core's journal that recovery does not replay.

use std::collections::BTreeSet;

use crate::journal::{Lane, LanePosition, PerLane};
use crate::shard::write::checkpoint::format::Checkpoint;

/// The part of the journal that a core's checkpoint covers.
#[derive(Clone, Debug, Default)]
pub struct CheckpointCoverage {
    /// The sequence number of the last frame that the checkpoint covers, for each journal lane.
    pub up_to: PerLane<u64>,
    /// Whether recovery may be using the older of the core's two checkpoints. If so, the lost newer checkpoint may
    /// have released journal files for reuse.
    pub may_be_older: bool,
    /// The numbers of the files that are retained only for the backlog. Recovery never opens them.
    pub(super) retained: BTreeSet<u32>,
}

impl CheckpointCoverage {
    /// Returns the part of the journal that `checkpoint` covers.
    #[must_use]
    pub fn of(checkpoint: &Checkpoint, may_be_older: bool) -> CheckpointCoverage {
        let up_to = PerLane::from_fn(|lane| lane_position(checkpoint, lane).map_or(0, |at| at.included));
        let retained =
            checkpoint.retained.iter().filter(|file| file.covered).map(|file| file.number).collect();
        CheckpointCoverage { up_to, may_be_older, retained }
    }
}

/// Returns a lane's position in a checkpoint, or `None` if the lane was not in use.
pub(super) fn lane_position(checkpoint: &Checkpoint, lane: Lane) -> Option<LanePosition> {
    let &Checkpoint { included, next_sequence, incarnation, relaxed, .. } = checkpoint;
    match lane {
        Lane::Durable => Some(LanePosition { included, next_sequence, incarnation }),
        Lane::Relaxed => relaxed,
    }
}
