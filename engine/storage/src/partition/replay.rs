//! How recovery changes a partition before it serves requests.
//!
//! The arguments come from disk, so a batch that does not continue the log is an error and not a bug.

use base::io::Disk;
use base::record::{BatchHeader, EndMarker};
use base::{Bug, Now, Offset, planted};

use super::deferred::DeferredRanges;
use super::hosted::Partition;
use super::segment_writer::ActiveSegment;
use super::stored::PartitionState;
use super::tombstones::TombstoneGuard;
use crate::journal::BatchPlacement;
use crate::log::segments::{Applied, BatchLocation, BatchPlacementError};

impl<D: Disk> Partition<D> {
    /// Replaces the checkpoint's state with a newer one from the journal.
    pub(crate) fn replay_state(&mut self, state: PartitionState) {
        self.rebuild(state);
    }

    /// Adds a batch from the journal to the end of the log, unless the log already contains the batch. If the batch
    /// is new, the caller must then call [`Self::replay_producer_and_epoch`] and [`Self::on_durable`].
    pub(crate) fn replay_batch(
        &mut self,
        header: &BatchHeader,
        at: BatchLocation,
        now: Now,
    ) -> Result<Applied, BatchPlacementError> {
        let applied = self.head.apply(header, at, now, self.settings.index_interval_bytes)?;
        if !matches!(applied, Applied::Already) {
            self.offsets.append_to(self.head.end());
        }
        Ok(applied)
    }

    /// Updates the producer state and the leader epochs for a batch that extended the log.
    pub(crate) fn replay_producer_and_epoch(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndMarker>,
        place: &BatchPlacement,
    ) {
        if !planted(Bug::ReplayWithoutProducers) {
            self.producers.apply_with(header, marker);
        }
        if !planted(Bug::ReplayWithoutEpochs) {
            self.epochs.assign(place.leader_epoch, place.base_offset);
        }
    }

    /// Restarts the log empty at `start`, which is beyond the log end offset. Recovery calls this if a crash lost
    /// unflushed records that had already been deleted.
    pub(crate) fn skip_to(&mut self, start: Offset, now: Now) {
        self.offsets.reset_to(start);
        self.head.skip_to(start, now);
        self.written.skip_to(start, now);
        self.segment = ActiveSegment::new(start);
    }

    /// Starts a new segment if all records are deleted, and trims the deferred ranges to the segments that remain.
    pub(crate) fn roll_if_emptied(&mut self, now: Now) {
        let end = self.written.end();
        let emptied = self.offsets.log_start() == end && self.head.end() == end;
        if emptied && !self.health.is_quarantined() && self.written.active().bytes > 0 {
            self.head.roll(now);
            self.written.roll(now);
            let base = self.written.active().base;
            self.head.drop_before(base);
            self.written.drop_before(base);
            self.segment = ActiveSegment::new(base);
        }
        self.deferred.clip(&self.written);
    }

    /// Drops the deferred ranges of a partition that changes cores. Recovery instead copies those ranges to the
    /// segments from the old core's journal.
    pub(crate) fn give_up_deferred_ranges(&mut self) {
        self.deferred = DeferredRanges::default();
    }

    /// Prepares for appends after recovery has written all records to the segments.
    pub(crate) fn finish_recovery(&mut self) {
        self.head = self.written.clone();
        self.tombstones = TombstoneGuard::new(self.log_end());
        self.check();
    }
}
