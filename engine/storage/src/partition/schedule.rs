//! When background work on a partition may run next.

use base::{Instant, Offset};

/// The retry times and one-off tasks of a partition's background work.
pub(crate) struct MaintenanceSchedule {
    backfill_retry_at: Instant,
    compaction_retry_at: Option<Instant>,
    /// The latest compaction round that has ended was interrupted.
    was_compaction_interrupted: bool,
    /// A crash or a failed deletion may have left files that belong to no segment.
    may_have_orphans: bool,
    has_truncated_files: bool,
    checkpointed: CheckpointedSegments,
}

impl MaintenanceSchedule {
    /// `stored_end` is the log end offset of the stored state that the partition starts from.
    pub(super) fn new(stored_end: Offset) -> MaintenanceSchedule {
        MaintenanceSchedule {
            backfill_retry_at: Instant(0),
            compaction_retry_at: None,
            was_compaction_interrupted: false,
            may_have_orphans: true,
            has_truncated_files: false,
            checkpointed: CheckpointedSegments::new(stored_end),
        }
    }

    pub(crate) fn may_backfill(&self, now: Instant) -> bool {
        self.backfill_retry_at <= now
    }

    pub(crate) fn retry_backfill_at(&mut self, at: Instant) {
        self.backfill_retry_at = at;
    }

    pub(crate) fn may_compact(&self, now: Instant) -> bool {
        self.compaction_retry_at.is_none_or(|at| at <= now)
    }

    pub(crate) fn retry_compaction_at(&mut self, at: Instant) {
        self.compaction_retry_at = Some(at);
    }

    pub(crate) fn end_compaction_backoff(&mut self) {
        self.compaction_retry_at = None;
    }

    pub(crate) fn on_compaction_ended(&mut self, was_interrupted: bool) {
        self.was_compaction_interrupted = was_interrupted;
    }

    pub(crate) fn was_compaction_interrupted(&self) -> bool {
        self.was_compaction_interrupted
    }

    pub(crate) fn request_orphan_cleanup(&mut self) {
        self.may_have_orphans = true;
    }

    /// Whether the partition's directory may have orphaned files, or segments that a truncation failed to delete.
    pub(crate) fn may_have_leftovers(&self) -> bool {
        self.may_have_orphans || self.has_truncated_files()
    }

    /// Returns true once after each request to clean up orphaned files. The caller must then search for those files.
    #[must_use]
    pub(crate) fn take_orphan_cleanup(&mut self) -> bool {
        std::mem::take(&mut self.may_have_orphans)
    }

    /// Whether a truncation has failed to delete files, which retention must then delete.
    pub(crate) fn has_truncated_files(&self) -> bool {
        self.has_truncated_files
    }

    pub(crate) fn set_truncated_files(&mut self, remain: bool) {
        self.has_truncated_files = remain;
    }

    /// Returns the record of which segments both checkpoints list as closed. Compaction may rewrite only those
    /// segments.
    pub(crate) fn checkpointed(&self) -> &CheckpointedSegments {
        &self.checkpointed
    }

    /// See [`CheckpointedSegments::record`].
    pub(super) fn on_checkpoint_captured(&mut self, generation: u64, active: Offset, end: Offset) {
        self.checkpointed.record(generation, active, end);
    }
}

/// Tracks which segments are listed as closed by the last two checkpoints taken since the broker started.
///
/// There is one entry per checkpoint, newest first. An entry holds the generation that the checkpoint gets once it is
/// durable, and the base and end offsets of the segment that was active when the checkpoint was captured.
#[derive(Clone, Copy)]
pub(crate) struct CheckpointedSegments([(u64, Offset, Offset); 2]);

impl CheckpointedSegments {
    /// The initial state, in which no segment counts as closed. The two checkpoints found at startup are ignored,
    /// because one may list fewer closed segments than the other.
    fn new(stored_end: Offset) -> CheckpointedSegments {
        CheckpointedSegments([(0, Offset::ZERO, stored_end); 2])
    }

    /// Records that a checkpoint has captured the partition's state. The retry of a failed checkpoint has the same
    /// generation, so it replaces that checkpoint's entry.
    fn record(&mut self, generation: u64, active: Offset, end: Offset) {
        if self.0[0].0 != generation {
            self.0[1] = self.0[0];
        }
        self.0[0] = (generation, active, end);
    }

    /// An offset that the partition's durable state has reached. The newer entry's checkpoint may still be in flight.
    pub(crate) fn durable_end(&self) -> Offset {
        self.0[1].2
    }

    /// Whether both checkpoints on disk list all segments below `end` as closed. `durable_generation` is the generation
    /// of the newer checkpoint.
    pub(crate) fn is_closed_in_both(&self, end: Offset, durable_generation: u64) -> bool {
        let (generation, active, _) = self.0[1];
        generation < durable_generation && active >= end
    }
}
