//! The summary of a recovery.

use base::PartitionKey;

/// Counts of the work done and the problems found during recovery.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// Journal files read.
    pub journals: u64,
    /// Frames replayed because no checkpoint covered them.
    pub frames: u64,
    /// Batches that were not in their segments yet.
    pub batches: u64,
    /// Journal bytes of the replayed batches.
    pub bytes: u64,
    /// Partitions that were truncated, or moved from another core, since the last checkpoint.
    pub states: u64,
    /// Replayed batches whose full blocks had been written directly to their segments.
    pub extents: u64,
    /// Extents in frames that were not known to be flushed, whose blocks were therefore read back and verified.
    pub extents_read: u64,
    /// Extents that failed verification. The partition's log ends before such an extent.
    pub extents_torn: u64,
    /// Frames that were durable and are now corrupt.
    pub frames_corrupt: u64,
    /// Journal files that earlier starts set aside because of corrupt frames or unreadable blocks.
    pub journals_set_aside: u64,
    /// Partitions quarantined because records may be missing. Their data is kept.
    pub partitions_quarantined: Vec<PartitionKey>,
    /// Whether a frame was found beyond the point where replay ended. Such a frame was never acknowledged as flushed.
    pub torn: bool,
    /// Gaps where unflushed frames of relaxed topics were lost. The affected logs end before the gap.
    pub frames_unflushed: u64,
    /// Unreadable parts of journal files and checkpoints that were not needed. Such journal files are set aside.
    pub unreadable_skipped: u64,
}
