//! The changes to a partition over the lifetime of a batch, which is planned, appended, made available to followers,
//! made durable and evicted from memory.

use base::io::{Disk, Slice};
use base::record::{BatchHeader, EndMarker};
use base::{Bug, Now, Offset, planted};

use super::assignment::Role;
use super::hosted::Partition;
use super::in_flight::InFlightBatch;
use super::tail::TailBatch;
use crate::journal::{BatchPlacement, FrameEntry, Lane};
use crate::log::segments::{AppendPlan, BatchLocation, BatchPlacementError, RollLimits};

/// A batch that was added to the open journal frame.
pub(crate) struct JournaledBatch<'a> {
    /// The header, which already has its offset and leader epoch.
    pub(crate) header: &'a BatchHeader,
    /// Set if the batch is a transaction marker.
    pub(crate) marker: Option<EndMarker>,
    pub(crate) place: &'a BatchPlacement,
    pub(crate) bytes: usize,
    /// The sequence number of the frame.
    pub(crate) sequence: u64,
    /// The result of [`Partition::needs_flush`] for this batch.
    pub(crate) needs_flush: bool,
}

impl<D: Disk> Partition<D> {
    pub(crate) fn roll_limits(&self) -> RollLimits {
        RollLimits {
            segment_bytes: self.settings.segment_bytes,
            segment_ms: self.settings.roll_ms(),
            jitter_ms: self.settings.segment_jitter_ms,
            index_bytes: self.settings.segment_index_bytes,
            index_interval_bytes: self.settings.index_interval_bytes,
        }
    }

    /// Makes the next batch start a new segment, if the one at `base` is still active then.
    pub(crate) fn request_roll(&mut self, base: Offset) {
        self.segment_to_close = Some(base);
    }

    /// Chooses the segment and position for a batch, without changing any state.
    pub(crate) fn plan(
        &self,
        bytes: usize,
        header: &BatchHeader,
        now: Now,
    ) -> Result<AppendPlan, BatchPlacementError> {
        let plan = self.head.plan(header, bytes, now, &self.roll_limits())?;
        if plan.place.position > 0 && self.segment_to_close == Some(plan.place.segment) {
            let place = BatchLocation { segment: plan.base_offset, position: 0 };
            return Ok(AppendPlan { place, roll: true, ..plan });
        }
        Ok(plan)
    }

    /// Whether appending `records` more records requires a flush before the acknowledgement.
    pub(crate) fn needs_flush(&self, records: u64) -> bool {
        self.journal.needs_flush(records, self.settings.flush_messages)
    }

    /// Records that batches of `bytes` bytes may be written directly to the segment (as extents), so that the segment
    /// writer preallocates enough space.
    pub(crate) fn expect_extents_of(&mut self, bytes: u32) {
        self.appends.largest_extent_bytes = self.appends.largest_extent_bytes.max(bytes);
        self.appends.bytes_after_extent = self.appends.totals.0 + u64::from(bytes);
    }

    /// Records that a batch was rejected, so that the producer's later batches cannot overtake its retry.
    pub(crate) fn on_rejected(&mut self, header: &BatchHeader) {
        self.producers.refuse(header);
    }

    /// Returns true once if a replacement of the log may have caused a gap in this producer's sequence.
    pub(crate) fn take_interruption(&mut self, producer: i64) -> bool {
        self.producers.refused.take_interruption(producer)
    }

    /// Updates the log state for a batch that was added to the open journal frame.
    #[inline]
    pub(crate) fn on_appended(&mut self, batch: JournaledBatch<'_>, now: Now) {
        let JournaledBatch { header, marker, place, bytes, sequence, needs_flush } = batch;
        let interval = self.settings.index_interval_bytes;
        let at = BatchLocation { segment: place.segment, position: place.position as u32 };
        let applied = self.head.apply(header, at, now, interval);
        assert!(applied.is_ok(), "{}: {applied:?}", self.key);
        self.offsets.append_to(self.head.end());
        if self.role != Role::Follower || !planted(Bug::FollowWithoutProducers) {
            self.producers.apply_with(header, marker);
        }
        self.epochs.assign(place.leader_epoch, place.base_offset);
        if header.is_compacted() {
            self.tombstones.note_removed(header.next_offset());
        }
        let records = u64::from(header.record_count().unsigned_abs());
        self.journal.on_appended(sequence, records, needs_flush);
        self.appends.last_batch_bytes = bytes as u32;
        self.count_appended(bytes as u64, records);
    }

    /// Adds to the appended byte and record totals in the metrics. [`Self::on_appended`] already calls this for each
    /// batch that it is given.
    pub(crate) fn count_appended(&mut self, bytes: u64, records: u64) {
        self.appends.totals.0 += bytes;
        self.appends.totals.1 += records;
    }

    /// Makes a batch of the open frame available for replication.
    pub(crate) fn on_in_flight(&mut self, entry: &FrameEntry, lane: Lane, sequence: u64) {
        let FrameEntry { start, bytes, stored, .. } = *entry;
        let (end, position) = (entry.last_offset.plus(1), entry.position as u32);
        self.in_flight
            .push(entry.base_offset, InFlightBatch { end, lane, sequence, position, start, bytes, stored });
    }

    /// Adds a batch that has become durable to the newest batches kept in memory. With a single replica, this also
    /// advances the high watermark.
    #[inline]
    pub(crate) fn on_durable(&mut self, batch: TailBatch<D::Chunk>) {
        assert!(batch.base_offset == self.offsets.durable(), "{}: gap before a durable batch", self.key);
        self.offsets.make_durable_to(batch.last_offset.plus(1));
        self.in_flight.remove(batch.base_offset, batch.last_offset.plus(1));
        if self.role == Role::SoleReplica {
            self.advance_high_watermark(batch.last_offset.plus(1));
        }
        self.tail.push(batch);
    }

    /// See [`Tail::replace_unwritten`](super::tail::Tail::replace_unwritten).
    pub(crate) fn replace_unwritten(&mut self, after: u64, last: u64, copies: &[Slice<D::Chunk>]) {
        self.tail.replace_unwritten(after, last, copies);
    }

    /// Evicts the batches of the journal frames up to `sequence` from memory. Returns false if one of them must stay
    /// because it has not been written to its segment yet.
    pub(crate) fn evict_tail(&mut self, sequence: u64) -> bool {
        self.tail.evict(sequence)
    }
}
