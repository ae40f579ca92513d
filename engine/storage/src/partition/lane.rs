//! Tracks which journal lane (durable or relaxed) has a partition's latest entries, and when the partition's next
//! batch must be flushed.

use base::Instant;

use crate::journal::Lane;

/// The journal lane (durable or relaxed) that a partition currently writes to, and the partition's last frame in that
/// lane.
#[derive(Debug)]
pub(crate) struct PartitionLane {
    lane: Lane,
    log_end_frame: u64,
    /// For a relaxed topic, the number of records appended since the last append that required a flush.
    relaxed_records: u64,
    /// After a transactional write, a partition of a relaxed topic uses the journal's durable (flushed) lane until
    /// this time.
    durable_until: Instant,
}

impl PartitionLane {
    pub(super) fn new() -> PartitionLane {
        PartitionLane { lane: Lane::Durable, log_end_frame: 0, relaxed_records: 0, durable_until: Instant(0) }
    }

    /// Returns the state to use after a truncation. The count of unflushed records starts at 0, because the
    /// truncation has flushed all earlier records.
    pub(super) fn rebuilt(&self) -> PartitionLane {
        PartitionLane { lane: self.lane, log_end_frame: self.log_end_frame, ..PartitionLane::new() }
    }

    /// The journal lane (durable or relaxed) that has the partition's most recent batches.
    #[inline]
    pub(crate) fn lane(&self) -> Lane {
        self.lane
    }

    /// The sequence number of the last journal frame that records this partition's log end offset.
    #[inline]
    pub(crate) fn log_end_frame(&self) -> u64 {
        self.log_end_frame
    }

    /// Returns whether a partition of a relaxed topic must stay in the journal's durable (flushed) lane because of a
    /// recent transactional write.
    #[inline]
    pub(crate) fn is_kept_durable(&self, now: Instant) -> bool {
        now < self.durable_until
    }

    /// Whether appending `records` more records requires a flush before the acknowledgement.
    #[inline]
    pub(super) fn needs_flush(&self, records: u64, flush_messages: u64) -> bool {
        self.lane == Lane::Durable || self.relaxed_records + records >= flush_messages
    }

    pub(crate) fn keep_durable_until(&mut self, until: Instant) {
        self.durable_until = until;
    }

    /// Switches the partition to the other journal lane, in which it has no frame yet.
    pub(super) fn switch_to(&mut self, lane: Lane) {
        assert!(lane != self.lane, "the partition is already in the {lane:?} lane");
        self.lane = lane;
        self.log_end_frame = 0;
    }

    /// Records that a snapshot of the partition was written to frame `sequence` of the journal's durable lane.
    pub(crate) fn on_state_entry(&mut self, sequence: u64) {
        assert_eq!(self.lane, Lane::Durable, "a state entry was written before the switch to its lane");
        self.log_end_frame = sequence;
    }

    /// Returns whether frame `sequence` of the current lane still lacks this partition's log end offset. If so, the
    /// caller must add that offset to the frame, because later calls assume that it has.
    #[inline]
    #[must_use]
    pub(super) fn claim_log_end(&mut self, sequence: u64) -> bool {
        let is_missing = self.log_end_frame < sequence;
        if is_missing {
            self.log_end_frame = sequence;
        }
        is_missing
    }

    /// Records a batch of `records` records in frame `sequence`.
    #[inline]
    pub(super) fn on_appended(&mut self, sequence: u64, records: u64, needs_flush: bool) {
        self.log_end_frame = sequence;
        self.relaxed_records = if needs_flush { 0 } else { self.relaxed_records + records };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relaxed_lane_flushes_every_flush_messages_records() {
        let mut position = PartitionLane::new();
        assert!(position.needs_flush(1, 5));
        position.switch_to(Lane::Relaxed);
        position.on_appended(1, 3, false);
        assert!(!position.needs_flush(1, 5) && position.needs_flush(2, 5));
        position.on_appended(1, 2, true);
        assert!(!position.needs_flush(4, 5));
    }

    #[test]
    fn log_end_offset_is_journaled_once_per_frame() {
        let mut position = PartitionLane::new();
        position.on_appended(4, 1, true);
        assert!(!position.claim_log_end(4), "the batch implies the log end");
        assert!(position.claim_log_end(5) && !position.claim_log_end(5));
    }
}
