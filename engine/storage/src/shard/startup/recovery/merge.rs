//! Merges the frames of a core's durable and relaxed journal lanes, so that each partition's entries are read in
//! order.
//!
//! Each durable frame stores a *relaxed mark*: the last relaxed frame that was acknowledged before the durable frame
//! was sealed. The durable frame is replayed after the relaxed frames up to that mark, and before all later relaxed
//! frames.

use base::CoreId;
use base::io::Disk;

use super::coverage::CheckpointCoverage;
use super::error::{LossPolicy, RecoveryError};
use super::read_frame::{ReadFrame, ScanStep};
use super::replay::{FrameReader, ReplayEnd};
use crate::journal::{Lane, PerLane};
use crate::partition::stored::PartitionState;

/// Reads the frames of a core's journal that its checkpoint does not cover.
pub struct JournalReader<D: Disk> {
    pub(super) lanes: PerLane<FrameReader<D>>,
    /// The next frame of each lane, once it has been read.
    pending: PerLane<Option<ScanStep>>,
}

impl<D: Disk> JournalReader<D> {
    /// Opens both lanes of the journal of `core`.
    ///
    /// # Errors
    /// See [`RecoveryError`].
    pub async fn open(
        disk: &D,
        core: CoreId,
        coverage: &CheckpointCoverage,
        policy: LossPolicy,
    ) -> Result<JournalReader<D>, RecoveryError> {
        let durable = FrameReader::open(disk, core, Lane::Durable, coverage, policy).await?;
        let relaxed = FrameReader::open(disk, core, Lane::Relaxed, coverage, policy).await?;
        Ok(JournalReader { lanes: PerLane([durable, relaxed]), pending: PerLane([None, None]) })
    }

    /// Returns each partition's newest state entry after the checkpoint. Call it before [`JournalReader::next`].
    ///
    /// # Errors
    /// See [`RecoveryError`].
    pub async fn states(&self) -> Result<Vec<PartitionState>, RecoveryError> {
        self.lanes[Lane::Durable].states().await
    }

    /// Returns the next frame, which may be corrupt or lost, or `None` at the end of both lanes.
    ///
    /// # Errors
    /// See [`RecoveryError`].
    pub async fn next(&mut self) -> Result<Option<(Lane, ReadFrame<'_>)>, RecoveryError> {
        for lane in Lane::ALL {
            if self.pending[lane].is_none() {
                self.pending[lane] = self.lanes[lane].advance_past_checkpoint().await?;
            }
        }
        let mark = match self.pending[Lane::Durable] {
            Some(ScanStep::Frame(_)) => Some(self.lanes[Lane::Durable].relaxed_mark()),
            Some(_) => Some(0),
            None => None,
        };
        if let (None, Some(mark)) = (&self.pending[Lane::Relaxed], mark) {
            self.pending[Lane::Relaxed] = self.lanes[Lane::Relaxed].lost_up_to(mark);
        }
        let lane = match &self.pending[Lane::Relaxed] {
            Some(step) if mark.is_none_or(|mark| step.sequence() <= mark) => Lane::Relaxed,
            _ => Lane::Durable,
        };
        let Some(step) = self.pending[lane].take() else {
            assert!(self.pending.0.iter().all(Option::is_none), "replay ended before the last frame");
            return Ok(None);
        };
        Ok(Some((lane, self.lanes[lane].frame_of(step).await?)))
    }

    /// Returns the summary of each lane. Call it after [`JournalReader::next`] has returned `None`.
    #[must_use]
    pub fn end(self) -> PerLane<ReplayEnd> {
        PerLane(self.lanes.0.map(|reader| reader.end))
    }
}
