//! The journal's operations for startup, checkpoints, failovers and shutdown. Each operation changes several of the
//! journal's components.

use base::io::{DirEntry, Disk, DiskError, DiskResult};
use base::{Bug, planted};

use super::state::Journal;
use super::ticket::Ticket;
use crate::journal::{Lane, LanePosition};

impl<D: Disk> Journal<D> {
    /// Restarts a lane's numbering while none of its files is in use.
    pub(in crate::shard) fn restart_at(&self, lane: Lane, next_sequence: u64, incarnation: u64) {
        self.progress[lane].restart_at(next_sequence);
        self.frames[lane].reset();
        self.rotator.restart_at(lane, incarnation);
        self.placing_since[lane].set(None);
    }

    /// Takes over a file that an earlier run left in the core's directory, if it belongs to the journal.
    pub(in crate::shard) fn adopt(&self, entry: &DirEntry) {
        self.files.adopt(entry);
    }

    /// Records the journal position at the start of a checkpoint, and returns the frames that it will cover.
    pub(in crate::shard) fn begin_checkpoint(&self) -> Ticket {
        self.files.mark_checkpoint_start();
        self.capacity.reset_extents();
        self.durable()
    }

    /// Returns the position of `lane` to store in a checkpoint that covers the frames up to `covered`.
    pub(in crate::shard) fn position(&self, lane: Lane, covered: Ticket) -> LanePosition {
        LanePosition {
            included: covered.sequence(lane),
            next_sequence: self.progress[lane].sequence(),
            incarnation: self.rotator.incarnation(lane),
        }
    }

    /// The position of the relaxed lane, unless it is unused.
    pub(in crate::shard) fn relaxed_position(&self, covered: Ticket) -> Option<LanePosition> {
        Some(self.position(Lane::Relaxed, covered)).filter(|position| {
            position.next_sequence > 1 || position.incarnation > Lane::Relaxed.incarnation_base()
        })
    }

    /// Frees the files whose frames are all `covered` by a durable checkpoint.
    pub(in crate::shard) fn release_checkpointed(&self, covered: Ticket) {
        // Skip this check during shutdown, which may renumber the relaxed lane while a checkpoint is being written.
        assert!(
            self.durable().covers(covered) || self.health.is_closing() || planted(Bug::TrimTooSoon),
            "released unacknowledged frames: {covered:?}"
        );
        for lane in Lane::ALL {
            self.files.trim(lane, covered.sequence(lane));
            if let Some(file) = self.capacity.surplus_file(lane) {
                self.files.discard_if_free(file);
            }
        }
        self.pacer.borrow_mut().end_cycle(self.env.disk.now());
        self.flusher.wake_lane_changes();
    }

    /// Marks the active journal file as failed, so that no further frame is acknowledged on it.
    pub(in crate::shard) fn mark_journal_failed(&self, lane: Lane, error: &DiskError) {
        if self.progress[lane].fail() && !self.health.has_lost_directory() {
            tracing::error!(
                core = self.env.core.0,
                ?lane,
                %error,
                "journal commit failed; rewriting unacknowledged records to another journal file"
            );
            self.env.stats().journals_failed += 1;
        }
        self.env.signals.committed.notify();
    }

    /// Stops writing to the active file after an I/O error.
    pub(in crate::shard) fn fail_active_file(&self, lane: Lane) -> Option<u32> {
        assert!(self.progress[lane].has_failed(), "began a failover while the lane accepts frames");
        if lane == Lane::Relaxed {
            self.flusher.suspect_unflushed();
        }
        self.files.fail_active_file(lane)
    }

    /// Resumes a lane after its failover.
    pub(in crate::shard) fn clear_failed(&self, lane: Lane) {
        self.progress[lane].resume();
        self.env.signals.flush_wakeup.notify();
    }

    /// Stops acknowledging frames.
    pub(in crate::shard) fn fail_all_lanes(&self) {
        for lane in &self.progress.0 {
            lane.fail();
        }
    }

    /// Whether there are files or checkpoint fields of the relaxed lane.
    pub(in crate::shard) fn has_relaxed_files(&self) -> bool {
        self.files.ring(Lane::Relaxed).files() > 0 || self.relaxed_position(self.durable()).is_some()
    }

    /// Deletes the relaxed lane at shutdown. Both checkpoints must cover all its frames.
    pub(in crate::shard) async fn remove_relaxed_files(&self) -> DiskResult<()> {
        assert!(self.health.is_closing(), "deleted the relaxed lane of a running shard");
        assert!(
            self.files.ring(Lane::Relaxed).covered() >= self.progress[Lane::Relaxed].acknowledged(),
            "deleted relaxed frames that no checkpoint covers"
        );
        self.rotator.remove_relaxed_files().await?;
        self.restart_at(Lane::Relaxed, 1, 0);
        self.flusher.reset();
        Ok(())
    }
}
