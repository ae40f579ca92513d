//! A partition's role, leader epoch and high watermark.
//!
//! The high watermark moves back only when the log is truncated, and in [`Partition::reset_high_watermark`].

use base::io::Disk;
use base::{LeaderEpoch, Offset};

use super::assignment::Role;
use super::high_watermark::PersistedHighWatermark;
use super::hosted::Partition;
use crate::journal::HighWatermarkEntry;

impl<D: Disk> Partition<D> {
    /// Sets this replica's role and leader epoch. The caller must have rejected a stale epoch.
    pub(crate) fn assume_role(&mut self, role: Role, epoch: LeaderEpoch) {
        let is_new = (self.role, self.leader_epoch) != (role, epoch);
        self.raise_leader_epoch(epoch);
        self.role = role;
        if is_new && role != Role::Follower {
            self.leader_start_offset = self.log_end();
        }
        // A new leader restores the recovered high watermark, so that consumers see what they saw before the restart.
        if is_new && role == Role::Leader {
            self.advance_high_watermark(self.recovered_high_watermark());
        }
        if role == Role::SoleReplica {
            self.advance_high_watermark(self.offsets.durable());
        }
    }

    /// Records the latest known leader epoch. The caller must have rejected a stale one.
    pub(crate) fn raise_leader_epoch(&mut self, epoch: LeaderEpoch) {
        assert!(
            epoch >= self.leader_epoch,
            "{}: leader epoch {} cannot follow {}",
            self.key,
            epoch.0,
            self.leader_epoch.0
        );
        self.leader_epoch = epoch;
    }

    /// Whether the high watermark covers every record that an earlier leader may have exposed.
    pub(crate) fn has_reached_leader_start(&self) -> bool {
        self.offsets.high_watermark() >= self.leader_start_offset
    }

    /// Advances the high watermark towards `to` and updates the last stable offset. Returns whether the high watermark
    /// moved.
    pub(crate) fn advance_high_watermark(&mut self, to: Offset) -> bool {
        let advanced = self.offsets.advance_high_watermark(to);
        self.update_last_stable();
        advanced
    }

    /// Moves the high watermark back to the log start, for use when the progress of the other replicas is unknown.
    pub(crate) fn reset_high_watermark(&mut self) {
        self.producers.unsettle();
        self.offsets.reset_high_watermark();
    }

    pub(super) fn update_last_stable(&mut self) {
        let undecided = self.producers.settle(self.offsets.high_watermark(), self.offsets.written());
        self.offsets.update_last_stable(undecided);
    }

    /// Records that the high watermark or log start offset may have advanced. Returns true if the caller must add the
    /// partition to the queue of unreported changes, because it is not queued yet.
    #[must_use]
    pub(crate) fn mark_unreported(&mut self) -> bool {
        !std::mem::replace(&mut self.has_unreported_change, true)
    }

    /// Returns the high watermark to report for the changes since the last call.
    pub(crate) fn take_unreported(&mut self) -> Offset {
        self.has_unreported_change = false;
        self.offsets.high_watermark()
    }

    /// Records that the high watermark may have advanced. Returns whether the caller must queue the partition for
    /// [`Self::take_high_watermark_to_journal`].
    #[must_use]
    pub(crate) fn mark_high_watermark_dirty(&mut self) -> bool {
        self.role != Role::SoleReplica && !std::mem::replace(&mut self.is_high_watermark_dirty, true)
    }

    /// Returns the entry that the caller must journal, if the high watermark has changed since the last one.
    pub(crate) fn take_high_watermark_to_journal(&mut self) -> Option<HighWatermarkEntry> {
        self.is_high_watermark_dirty = false;
        let watermark = self.hw_to_persist();
        let has_changed = std::mem::replace(&mut self.persisted_hw.journaled, watermark) != watermark;
        if has_changed { self.high_watermark_entry() } else { None }
    }

    /// Returns the high watermark from before the restart, capped at the end of its leader epoch and at the log end
    /// offset.
    pub(crate) fn recovered_high_watermark(&self) -> Offset {
        self.persisted_hw.recovered.valid_end(&self.epochs, self.log_end())
    }

    /// Returns the high watermark to persist: the current one, or the recovered one while that is higher.
    pub(crate) fn hw_to_persist(&self) -> PersistedHighWatermark {
        // Do not persist a high watermark that equals the log start offset. It covers no records, and an unclean
        // election can move the log start offset back.
        let end = Some(self.offsets.high_watermark()).filter(|end| *end > self.offsets.log_start());
        let current = PersistedHighWatermark { epoch: self.leader_epoch, end: end.unwrap_or(Offset::ZERO) };
        let recovered = self.recovered_high_watermark();
        // A sole replica needs no new value, because its high watermark follows from its log end offset.
        if self.role == Role::SoleReplica || current.end < recovered {
            self.persisted_hw.recovered
        } else {
            current
        }
    }

    /// Returns the on-disk form of [`Self::hw_to_persist`], or `None` if there is nothing to persist.
    pub(crate) fn high_watermark_entry(&self) -> Option<HighWatermarkEntry> {
        let PersistedHighWatermark { epoch, end } = self.hw_to_persist();
        (end > Offset::ZERO).then(|| HighWatermarkEntry::new(self.key, epoch, end))
    }

    /// Applies a persisted high watermark that recovery found. The most recent one wins.
    pub(crate) fn recover_high_watermark(&mut self, entry: &HighWatermarkEntry) {
        self.persisted_hw.recovered = self
            .persisted_hw
            .recovered
            .max(PersistedHighWatermark { epoch: entry.epoch(), end: entry.end() });
        self.persisted_hw.journaled = self.persisted_hw.recovered;
    }

    /// Discards a recovered high watermark that predates the unclean election at epoch `unclean`. The election may have
    /// lost records below it.
    pub(crate) fn discard_recovered_hw(&mut self, unclean: LeaderEpoch) {
        if self.persisted_hw.recovered.epoch < unclean {
            self.persisted_hw.recovered = PersistedHighWatermark::default();
        }
    }
}
