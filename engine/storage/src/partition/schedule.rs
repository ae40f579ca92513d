//! When background work on a partition may run next.

use base::{Instant, Offset};

/// The retry times and one-off tasks of a partition's background work.
pub(crate) struct MaintenanceSchedule {
    backfill_retry_at: Instant,
    compaction_retry_at: Option<Instant>,
    /// A crash or a failed deletion may have left files that belong to no segment.
    may_have_orphans: bool,
    checkpointed: CheckpointedSegments,
}

impl MaintenanceSchedule {
    pub(super) fn new() -> MaintenanceSchedule {
        MaintenanceSchedule {
            backfill_retry_at: Instant(0),
            compaction_retry_at: None,
            may_have_orphans: true,
            checkpointed: CheckpointedSegments::NONE,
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

    pub(crate) fn request_orphan_cleanup(&mut self) {
        self.may_have_orphans = true;
    }

    /// Returns whether the caller must look for orphaned files, once per request.
    #[must_use]
    pub(crate) fn take_orphan_cleanup(&mut self) -> bool {
        std::mem::take(&mut self.may_have_orphans)
    }

    /// Compaction may rewrite only the segments that both checkpoints list as closed.
    pub(crate) fn checkpointed(&self) -> &CheckpointedSegments {
        &self.checkpointed
    }

    /// See [`CheckpointedSegments::record`].
    pub(super) fn on_checkpoint_captured(&mut self, generation: u64, active: Offset) {
        self.checkpointed.record(generation, active);
    }
}

/// Tracks which segments the last two checkpoints of this incarnation list as closed.
///
/// Each entry, newest first, has the generation that the checkpoint gets once it is durable, and the base offset of the
/// segment that was active at its capture.
#[derive(Clone, Copy)]
pub(crate) struct CheckpointedSegments([(u64, Offset); 2]);

impl CheckpointedSegments {
    /// The initial state. The checkpoints found at startup do not count, because one may cover less than the other.
    const NONE: CheckpointedSegments = CheckpointedSegments([(0, Offset::ZERO); 2]);

    /// Records the capture of a checkpoint. A retry after a failure has the same generation and replaces the entry.
    fn record(&mut self, generation: u64, active: Offset) {
        if self.0[0].0 != generation {
            self.0[1] = self.0[0];
        }
        self.0[0] = (generation, active);
    }

    /// Whether both checkpoints on disk list all segments below `end` as closed. `durable_generation` is the generation
    /// of the newer checkpoint.
    pub(crate) fn is_closed_in_both(&self, end: Offset, durable_generation: u64) -> bool {
        let (generation, active) = self.0[1];
        generation < durable_generation && active >= end
    }
}
