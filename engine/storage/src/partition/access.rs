//! Read access to a partition, and the parts of it that other modules may change directly.

use std::rc::Rc;

use base::io::Disk;
use base::{LeaderEpoch, Offset, PartitionKey};
use metadata::config::TopicSettings;

use super::assignment::Role;
use super::cursors::ReadCursors;
use super::deferred::DeferredRanges;
use super::health::ReplicaHealth;
use super::hosted::{AppendHistory, Partition};
use super::in_flight::InFlightBatches;
use super::lane::PartitionLane;
use super::locks::PartitionLocks;
use super::log_offsets::LogOffsets;
use super::probes::ProbeBudget;
use super::quiescence::Quiescence;
use super::revision::FileRevision;
use super::schedule::MaintenanceSchedule;
use super::segment_writer::ActiveSegment;
use super::tail::Tail;
use super::tombstones::TombstoneGuard;
use super::write_queues::WriteQueueMembership;
use crate::log::index::AbortedIndexes;
use crate::log::{CorruptRanges, LeaderEpochs, ProducerTable, Segments};

impl<D: Disk> Partition<D> {
    pub(crate) fn key(&self) -> PartitionKey {
        self.key
    }

    /// The ownership generation, which a truncation or a move to another core raises. See
    /// [`super::PartitionState::generation`].
    pub(crate) fn generation(&self) -> u32 {
        self.generation
    }

    pub(crate) fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    pub(crate) fn role(&self) -> Role {
        self.role
    }

    pub(crate) fn settings(&self) -> &TopicSettings {
        &self.settings
    }

    /// Returns a shared reference to the topic's current settings, for a task that needs them after it has stopped
    /// borrowing the partition.
    pub(crate) fn shared_settings(&self) -> Rc<TopicSettings> {
        Rc::clone(&self.settings)
    }

    pub(crate) fn offsets(&self) -> &LogOffsets {
        &self.offsets
    }

    /// The offset after the last appended record.
    pub(crate) fn log_end(&self) -> Offset {
        self.offsets.log_end()
    }

    /// The segment list including the batches that are not yet written to segment files. It determines where the next
    /// batch goes.
    pub(crate) fn head(&self) -> &Segments {
        &self.head
    }

    /// The segment list including only the batches that are written to segment files. Reads, retention and
    /// checkpoints use it.
    pub(crate) fn written(&self) -> &Segments {
        &self.written
    }

    pub(crate) fn segment(&self) -> &ActiveSegment<D> {
        &self.segment
    }

    pub(crate) fn tail(&self) -> &Tail<D::Chunk> {
        &self.tail
    }

    /// Batches that are not yet durable, kept for replication. Empty if this broker has the only replica.
    pub(crate) fn in_flight(&self) -> &InFlightBatches {
        &self.in_flight
    }

    pub(crate) fn epochs(&self) -> &LeaderEpochs {
        &self.epochs
    }

    pub(crate) fn producers(&self) -> &ProducerTable {
        &self.producers
    }

    /// The closed segments that contain abort markers.
    pub(crate) fn aborted(&self) -> &AbortedIndexes {
        &self.aborted
    }

    /// The byte ranges of segments whose data is still only in journal files, because the copy to the segment file
    /// was deferred.
    pub(crate) fn deferred(&self) -> &DeferredRanges {
        &self.deferred
    }

    /// Whether the segments may have offset gaps, because the topic is or was compacted.
    pub(crate) fn may_have_gaps(&self) -> bool {
        self.gaps
    }

    /// Records below this offset have been through compaction at least once.
    pub(crate) fn cleaned(&self) -> Offset {
        self.cleaned
    }

    pub(crate) fn appends(&self) -> &AppendHistory {
        &self.appends
    }

    /// Returns a number that changes when compaction starts or finishes replacing segment files. A read of a closed
    /// segment must be discarded if this number changed during the read.
    pub(crate) fn revision(&self) -> u64 {
        self.files.number()
    }

    /// Whether this follower is quarantined until a leader determines its log end. Its files may hold records that
    /// recovery lost track of, so they must not be trimmed or deleted.
    pub(crate) fn is_quarantined_follower(&self) -> bool {
        self.health.is_quarantined() && self.role == Role::Follower
    }

    /// Whether this is a quarantined only replica. It serves the records that remain, but acknowledged records may
    /// have followed them.
    pub(crate) fn is_end_lost(&self) -> bool {
        self.health.is_quarantined() && self.role == Role::SoleReplica
    }

    /// Whether recovery found that records may be missing, so that the partition rejects appends.
    pub(crate) fn lacks_records(&self) -> bool {
        self.health.is_quarantined() || self.health.is_incomplete()
    }

    /// Whether the partition is quarantined, is offline or has corrupt segments.
    pub(crate) fn is_unhealthy(&self) -> bool {
        self.lacks_records() || self.health.is_offline() || !self.corrupt_ranges.is_empty()
    }

    pub(crate) fn is_quiesced(&self) -> bool {
        self.quiescence.since().is_some()
    }

    /// Returns whether compaction must pause, because the partition is being quiesced or its files are being copied.
    pub(crate) fn pauses_compaction(&self) -> bool {
        !self.quiescence.is_active() || self.files.is_being_copied()
    }

    /// Returns whether this partition's batches must be written to its segments before a checkpoint can cover the
    /// journal frames up to sequence number `included`.
    pub(crate) fn blocks_checkpoint(&self, included: u64) -> bool {
        self.health.needs_rewrite() || self.tail.oldest_unwritten().is_some_and(|oldest| oldest <= included)
    }
}

/// Accessors for the fields whose types enforce their own invariants, so that other modules may change them directly.
impl<D: Disk> Partition<D> {
    pub(crate) fn locks(&self) -> &PartitionLocks {
        &self.locks
    }

    pub(crate) fn quiescence(&self) -> &Quiescence {
        &self.quiescence
    }

    pub(crate) fn health(&self) -> &ReplicaHealth {
        &self.health
    }

    pub(crate) fn health_mut(&mut self) -> &mut ReplicaHealth {
        &mut self.health
    }

    pub(crate) fn files(&self) -> &FileRevision {
        &self.files
    }

    pub(crate) fn files_mut(&mut self) -> &mut FileRevision {
        &mut self.files
    }

    pub(crate) fn journal(&self) -> &PartitionLane {
        &self.journal
    }

    pub(crate) fn journal_mut(&mut self) -> &mut PartitionLane {
        &mut self.journal
    }

    pub(crate) fn schedule(&self) -> &MaintenanceSchedule {
        &self.schedule
    }

    pub(crate) fn schedule_mut(&mut self) -> &mut MaintenanceSchedule {
        &mut self.schedule
    }

    /// The known corrupt ranges of the segments.
    pub(crate) fn corrupt_ranges(&self) -> &CorruptRanges {
        &self.corrupt_ranges
    }

    pub(crate) fn corrupt_ranges_mut(&mut self) -> &mut CorruptRanges {
        &mut self.corrupt_ranges
    }

    pub(crate) fn tombstones(&self) -> &TombstoneGuard {
        &self.tombstones
    }

    pub(crate) fn tombstones_mut(&mut self) -> &mut TombstoneGuard {
        &mut self.tombstones
    }

    pub(crate) fn cursors(&self) -> &ReadCursors {
        &self.cursors
    }

    pub(crate) fn cursors_mut(&mut self) -> &mut ReadCursors {
        &mut self.cursors
    }

    pub(crate) fn write_queues_mut(&mut self) -> &mut WriteQueueMembership {
        &mut self.write_queues
    }

    /// Returns the rate limiter for the extra disk reads that follow a read error.
    pub(crate) fn probes_mut(&mut self) -> &mut ProbeBudget {
        &mut self.probes
    }
}
