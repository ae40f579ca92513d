//! The in-memory state of one partition replica.

use std::rc::Rc;

use base::io::Disk;
use base::{Bug, Instant, LeaderEpoch, Now, Offset, PartitionKey, planted};
use metadata::config::TopicSettings;

use super::assignment::{HostedPartition, Role};
use super::cursors::ReadCursors;
use super::deferred::DeferredRanges;
use super::health::ReplicaHealth;
use super::high_watermark::{HighWatermarkPersistence, PersistedHighWatermark};
use super::in_flight::InFlightBatches;
use super::lane::PartitionLane;
use super::locks::PartitionLocks;
use super::log_offsets::LogOffsets;
use super::probes::ProbeBudget;
use super::quiescence::{QuiesceLocks, Quiescence};
use super::revision::FileRevision;
use super::schedule::MaintenanceSchedule;
use super::segment_writer::{ActiveSegment, SegmentResidue};
use super::stored::PartitionState;
use super::tail::Tail;
use super::tombstones::TombstoneGuard;
use super::write_queues::WriteQueueMembership;
use crate::journal::{Lane, LogEnd};
use crate::log::index::AbortedIndexes;
use crate::log::producers::RefusedBatches;
use crate::log::{CorruptRanges, LeaderEpochs, ProducerTable, Segments};

/// A partition replica on the core that owns it: its log, producer state and background work.
///
/// The fields that describe the log must agree with each other, so only this module's methods change them. Fields
/// whose types enforce their own invariants are accessible to other modules; see `access.rs`.
///
/// The fields are laid out in this order, so that a batch touches few cache lines.
#[repr(C, align(64))]
pub(crate) struct Partition<D: Disk> {
    // Used for every batch: first by all steps, then by commits and replication, and then only by the append.
    pub(super) offsets: LogOffsets,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) role: Role,
    /// The high watermark or log start offset has advanced, and the change has not been reported yet.
    pub(super) has_unreported_change: bool,
    /// The partition is queued to have its high watermark journaled.
    pub(super) is_high_watermark_dirty: bool,
    pub(super) write_queues: WriteQueueMembership,
    pub(super) generation: u32,
    pub(super) tail: Tail<D::Chunk>,
    pub(super) in_flight: InFlightBatches,
    pub(super) key: PartitionKey,
    pub(super) epochs: LeaderEpochs,
    pub(super) quiescence: Quiescence,
    pub(super) journal: PartitionLane,
    pub(super) health: ReplicaHealth,
    pub(super) settings: Rc<TopicSettings>,
    pub(super) appends: AppendHistory,
    /// The base offset of a segment that must take no further batch.
    pub(super) segment_to_close: Option<Offset>,
    pub(super) head: Segments,
    pub(super) producers: ProducerTable,

    // Used by leaders, the segment writer and periodic tasks.
    pub(super) tombstones: TombstoneGuard,
    pub(super) persisted_hw: HighWatermarkPersistence,
    pub(super) written: Segments,
    pub(super) segment: ActiveSegment<D>,
    pub(super) schedule: MaintenanceSchedule,

    // Used by reads from disk and by maintenance.
    /// The log end offset when this broker became leader. An earlier leader may already have served every record
    /// below it to consumers.
    pub(super) leader_start_offset: Offset,
    pub(super) aborted: AbortedIndexes,
    pub(super) deferred: DeferredRanges,
    pub(super) gaps: bool,
    pub(super) cleaned: Offset,
    pub(super) locks: PartitionLocks,
    pub(super) files: FileRevision,
    pub(super) corrupt_ranges: CorruptRanges,
    pub(super) cursors: ReadCursors,
    pub(super) probes: ProbeBudget,
    /// Where the log ended when the partition left the other journal lane, until a frame of that lane records it.
    pub(super) other_lane_end: Option<LogEnd>,
}

/// The sizes of the batches appended to a partition.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct AppendHistory {
    /// The bytes and records appended since the partition was opened.
    pub(crate) totals: (u64, u64),
    /// The size of the most recently appended batch.
    pub(crate) last_batch_bytes: u32,
    /// The size in bytes of the largest batch that was eligible to be written directly to its segment (as an extent),
    /// or 0 if none is expected. Segments are preallocated to fit batches of this size.
    pub(crate) largest_extent_bytes: u32,
    /// The total of appended bytes after the latest batch that was eligible to be an extent.
    pub(crate) bytes_after_extent: u64,
}

/// The in-memory state that moves with a partition to another core, in addition to its persisted [`PartitionState`].
#[derive(Debug)]
pub(crate) struct UnstoredState {
    /// Bytes and records appended since the broker started.
    appended_totals: (u64, u64),
    /// The current high watermark, and the one that was read from disk at startup. `None` if this is the only
    /// replica.
    high_watermarks: Option<(Offset, PersistedHighWatermark)>,
    residue: Option<SegmentResidue>,
}

/// Caches the last topic settings seen. A topic's partitions arrive consecutively, so they share one allocation.
#[derive(Default)]
pub(crate) struct SharedSettings(Option<Rc<TopicSettings>>);

impl SharedSettings {
    pub(crate) fn intern(&mut self, settings: TopicSettings) -> Rc<TopicSettings> {
        match &self.0 {
            Some(last) if **last == settings => Rc::clone(last),
            _ => Rc::clone(self.0.insert(Rc::new(settings))),
        }
    }
}

impl<D: Disk> Partition<D> {
    pub(crate) fn from_state(
        hosted: HostedPartition,
        state: PartitionState,
        shared: &mut SharedSettings,
    ) -> Self {
        assert!(hosted.key == state.key);
        Partition::new(hosted.leader_epoch, shared.intern(hosted.settings), state)
    }

    fn new(leader_epoch: LeaderEpoch, settings: Rc<TopicSettings>, mut state: PartitionState) -> Self {
        state.deferred.clip(&state.segments);
        let end = state.segments.end();
        let gaps = state.gaps || leaves_offset_gaps(&settings);
        let loaded_bytes = state.segments.active().bytes;
        let aligned = u64::from(loaded_bytes) - state.open.len() as u64;
        let mut partition = Partition {
            key: state.key,
            generation: state.generation,
            leader_epoch,
            role: Role::SoleReplica,
            leader_start_offset: Offset::ZERO,
            settings,
            offsets: LogOffsets::from_stored(state.log_start, end),
            head: state.segments.clone(),
            written: state.segments,
            segment: ActiveSegment {
                aligned,
                open: state.open,
                sealed: state.sealed,
                index: state.index,
                flushed: aligned,
                flushing: aligned,
                loaded_bytes,
                ..ActiveSegment::new(end)
            },
            tail: Tail::new(),
            in_flight: InFlightBatches::new(),
            epochs: state.epochs,
            producers: state.producers,
            aborted: state.aborted,
            deferred: state.deferred,
            gaps,
            cleaned: state.cleaned,
            appends: AppendHistory::default(),
            persisted_hw: HighWatermarkPersistence::default(),
            has_unreported_change: false,
            is_high_watermark_dirty: false,
            segment_to_close: None,
            health: ReplicaHealth::from_stored(state.quarantined),
            locks: PartitionLocks::default(),
            quiescence: Quiescence::default(),
            files: FileRevision::default(),
            journal: PartitionLane::new(),
            write_queues: WriteQueueMembership::default(),
            schedule: MaintenanceSchedule::new(end),
            corrupt_ranges: state.corrupt_ranges,
            tombstones: TombstoneGuard::new(end),
            cursors: ReadCursors::default(),
            probes: ProbeBudget::default(),
            other_lane_end: None,
        };
        // The stored producer state may predate the last compaction, and so list aborted transactions that compaction
        // has removed.
        partition.forget_compacted_aborts();
        partition.update_last_stable();
        partition
    }

    /// Creates a partition that another core has handed over. It stays quiesced while the returned locks are held.
    pub(crate) fn moved_in(
        hosted: HostedPartition,
        (state, unstored): (PartitionState, UnstoredState),
        shared: &mut SharedSettings,
        now: Instant,
    ) -> (Self, QuiesceLocks) {
        let mut partition = Partition::from_state(hosted, state, shared);
        partition.appends.totals = unstored.appended_totals;
        partition.segment.residue = unstored.residue;
        partition.files = FileRevision::moved_in(partition.generation);
        if let Some((current, recovered)) = unstored.high_watermarks {
            // Start as a follower. The metadata assigns the actual role once the move is committed.
            (partition.role, partition.persisted_hw.recovered) = (Role::Follower, recovered);
            partition.reset_high_watermark();
            partition.advance_high_watermark(current);
        }
        let locks = QuiesceLocks {
            maintenance: partition.locks.try_lock_maintenance().expect("a new partition is not locked"),
            write: partition.locks.try_lock_writes().expect("a new partition is not locked"),
            pause: partition.quiescence.pause(now),
        };
        (partition, locks)
    }

    /// Returns what [`Self::moved_in`] needs in addition to [`Self::to_state`].
    pub(crate) fn to_unstored_state(&self) -> UnstoredState {
        UnstoredState {
            appended_totals: self.appends.totals,
            high_watermarks: (self.role != Role::SoleReplica)
                .then(|| (self.offsets.high_watermark(), self.persisted_hw.recovered)),
            residue: self.segment.residue,
        }
    }

    /// Adds the batches that the partition's previous core has rejected.
    pub(crate) fn inherit_refused(&mut self, refused: &RefusedBatches) {
        self.producers.refused.merge(refused);
    }

    /// Raises the partition's ownership generation, so that recovery ignores the partition's older state in another
    /// core's journal.
    pub(crate) fn begin_generation(&mut self, generation: u32) {
        self.generation = generation;
    }

    /// Moves the partition to journal lane `lane`, unless it is already there.
    pub(crate) fn switch_lane(&mut self, lane: Lane) {
        if lane != self.journal.lane() {
            self.other_lane_end = Some(self.journal_log_end());
            self.journal.switch_to(lane);
        }
    }

    /// Returns the log end that frame `sequence` of `lane` still lacks. The caller must add it to that frame.
    ///
    /// A lane that the partition has left gets the log end at the time of the switch, because later batches may be
    /// replayed after this frame.
    #[inline]
    pub(crate) fn claim_log_end(&mut self, lane: Lane, sequence: u64) -> Option<LogEnd> {
        if lane != self.journal.lane() {
            return self.other_lane_end.take();
        }

        self.journal.claim_log_end(sequence).then(|| self.journal_log_end())
    }

    #[inline]
    fn journal_log_end(&self) -> LogEnd {
        LogEnd::new(self.key, self.generation, self.log_end())
    }

    /// Replaces the log of a quiesced partition, as after a truncation.
    pub(crate) fn replace_log(&mut self, mut state: PartitionState, now: Now) {
        assert!(
            self.is_quiesced() && self.locks.is_write_locked(),
            "{}: the log can be replaced only while it is quiesced",
            self.key
        );

        let skips_records =
            state.segments.end() > self.log_end() || state.log_start > self.offsets.log_start();
        state.producers.succeed(&self.producers, self.offsets.high_watermark(), skips_records);

        let keeps_file = state.segments.active().base == self.written.active().base;
        let residue = self.segment.residue.filter(|_| keeps_file && state.segments.active().bytes > 0);
        self.rebuild(state);
        self.segment.residue = residue;

        // Roll, so that new batches go to a new file where a delayed write to the truncated segment cannot hit them.
        self.head.roll(now);
    }

    /// Rebuilds the partition from a new `state`. The partition's locks stay held, and reads that are in flight are
    /// invalidated.
    pub(super) fn rebuild(&mut self, state: PartitionState) {
        let high_watermark = self.offsets.high_watermark();
        let mut rebuilt = Partition {
            role: self.role,
            leader_start_offset: self.leader_start_offset,
            appends: AppendHistory { last_batch_bytes: 0, ..self.appends },
            persisted_hw: self.persisted_hw,
            has_unreported_change: self.has_unreported_change,
            is_high_watermark_dirty: self.is_high_watermark_dirty,
            locks: self.locks.clone(),
            quiescence: self.quiescence.clone(),
            files: self.files.rebuilt(),
            journal: self.journal.rebuilt(),
            write_queues: self.write_queues,
            tombstones: self.tombstones.moved(self.log_end(), state.segments.end()),
            probes: self.probes,
            other_lane_end: self.other_lane_end,
            ..Partition::new(self.leader_epoch, self.settings.clone(), state)
        };
        rebuilt.schedule.set_truncated_files(self.schedule.has_truncated_files());
        rebuilt.health.succeed(&self.health);
        if self.role != Role::SoleReplica {
            rebuilt.reset_high_watermark();
            rebuilt.advance_high_watermark(high_watermark);
        }
        assert!(
            rebuilt.offsets.high_watermark() >= high_watermark.min(rebuilt.log_end()),
            "{}: the high watermark fell from {high_watermark} to below the new log end: {}",
            self.key,
            rebuilt.offsets
        );
        *self = rebuilt;
    }

    /// Returns the partition snapshot that a checkpoint stores. The snapshot covers only the records in the segment
    /// files and the partial last block.
    pub(crate) fn to_state(&self) -> PartitionState {
        self.check();
        let end = self.written.end();
        let mut epochs = self.epochs.clone();
        epochs.truncate_from_end(end);
        let mut producers = self.producers.snapshot_below(end);
        if planted(Bug::ForgetProducers) {
            producers = ProducerTable::new();
        }
        if planted(Bug::ForgetOpenTransactions) {
            producers.forget_open();
        }
        let mut aborted = self.aborted.clone();
        aborted.forget(Offset::ZERO, self.written.iter().next().map_or(end, |first| first.base));
        let mut open = self.segment.open.clone();
        if planted(Bug::ForgetOpenBlock) {
            open.fill(0);
        }
        PartitionState {
            key: self.key,
            generation: self.generation,
            // DeleteRecords can raise the log start offset above the end of the written segments, so cap it. The
            // deletion is not lost: its journal entry follows the deleted records, so no checkpoint covers that entry
            // until those records are written to segments.
            log_start: self.offsets.log_start().min(end),
            segments: self.written.clone(),
            open,
            sealed: self.segment.sealed,
            quarantined: self.health.is_quarantined(),
            gaps: self.gaps,
            corrupt_ranges: self.corrupt_ranges.clone(),
            index: self.segment.index.clone(),
            cleaned: self.cleaned,
            epochs,
            producers,
            aborted,
            deferred: if planted(Bug::ForgetDeferredRanges) {
                DeferredRanges::default()
            } else {
                self.deferred.clone()
            },
        }
    }

    /// Applies changed topic settings.
    pub(crate) fn update_settings(&mut self, settings: Rc<TopicSettings>) {
        self.gaps |= leaves_offset_gaps(&settings);
        self.settings = settings;
    }

    /// Asserts the partition's invariants.
    pub(crate) fn check(&self) {
        assert!(
            self.offsets.log_end() == self.head.end(),
            "{}: {}, but the segment list ends at {}",
            self.key,
            self.offsets,
            self.head.end()
        );
        // The order of the offsets is not checked here. `LogOffsets` asserts it, including that the written offset
        // does not exceed the durable offset.
        assert!(
            self.offsets.written() == self.written.end(),
            "{}: {}, but the written segments end at {}",
            self.key,
            self.offsets,
            self.written.end()
        );
        assert!(
            u64::from(self.written.active().bytes) >= self.segment.open.len() as u64,
            "{}: the partial last block is larger than the active segment",
            self.key
        );
    }
}

/// Whether the cleanup policy leaves gaps between offsets.
fn leaves_offset_gaps(settings: &TopicSettings) -> bool {
    settings.cleanup.compacts()
}
