//! The in-memory state of one partition replica.

use std::rc::{Rc, Weak};

use base::io::Disk;
use base::record::{BatchHeader, EndMarker};
use base::{Bug, Instant, LeaderEpoch, Now, Offset, PartitionKey, planted};
use metadata::config::TopicSettings;

use super::assignment::{HostedPartition, Role};
use super::cursors::ReadCursors;
use super::deferred::DeferredRanges;
use super::high_watermark::PersistedHighWatermark;
use super::in_flight::InFlightBatches;
use super::log_offsets::LogOffsets;
use super::probes::ProbeBudget;
use super::segment_writer::ActiveSegment;
use super::stored::PartitionState;
use super::tail::{Tail, TailBatch};
use super::tombstones::TombstoneGuard;
use crate::journal::{BatchPlacement, HighWatermarkEntry, Lane};
use crate::log::index::AbortedIndexes;
use crate::log::segments::{AppendPlan, BatchLocation, BatchPlacementError, RollLimits};
use crate::log::{CorruptRanges, LeaderEpochs, ProducerTable, Segments};

/// A partition replica on the core that owns it: its log, producer state and background work.
pub(crate) struct Partition<D: Disk> {
    pub(crate) key: PartitionKey,
    /// The ownership generation. See [`PartitionState::generation`].
    pub(crate) generation: u32,
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) role: Role,
    /// The log end offset when this broker became leader. An earlier leader may have exposed every record below it.
    pub(crate) leader_start_offset: Offset,
    pub(crate) settings: Rc<TopicSettings>,
    pub(crate) offsets: LogOffsets,
    /// The segments up to the log end offset, including unwritten batches. Determines where the next batch goes.
    pub(crate) head: Segments,
    /// The segments up to the written offset. Used by reads, retention and checkpoints.
    pub(crate) written: Segments,
    pub(crate) segment: ActiveSegment<D>,
    pub(crate) tail: Tail<D::Chunk>,
    /// Batches that are not yet durable, kept for replication. Empty if this broker has the only replica.
    pub(crate) in_flight: InFlightBatches<D::Chunk>,
    pub(crate) epochs: LeaderEpochs,
    pub(crate) producers: ProducerTable,
    /// The closed segments that contain abort markers.
    pub(crate) aborted: AbortedIndexes,
    pub(crate) cursors: ReadCursors,
    /// The bytes and records appended since the partition was opened.
    pub(crate) appended_totals: (u64, u64),
    /// The sequence number of the last journal frame that records this partition's log end offset.
    pub(crate) log_end_frame: u64,
    /// For a relaxed topic, the number of records appended since the last append that required a flush.
    pub(crate) relaxed_records: u64,
    /// The high watermark or log start offset has advanced, and the change has not been reported yet.
    pub(crate) has_unreported_change: bool,
    /// The high watermark that an earlier incarnation of the broker persisted. Only for replicated partitions.
    pub(crate) recovered_hw: PersistedHighWatermark,
    /// The high watermark most recently written to the journal.
    pub(crate) journaled_hw: PersistedHighWatermark,
    /// The high watermark may have advanced beyond `journaled_hw`.
    pub(crate) hw_dirty: bool,
    /// The last segment write failed. Appends are rejected until a retry succeeds.
    pub(crate) offline: bool,
    /// A segment flush failed. Data written since the last successful flush must be rewritten.
    pub(crate) flush_failed: bool,
    /// The number of failed segment flushes.
    pub(crate) flush_failures: u64,
    /// After a failed flush, the data read back differed from the data written. Only the journal still has those
    /// records, and a restart restores them from the journal.
    pub(crate) writes_lost: bool,
    /// Recovery found journal corruption that affects this partition. Reads are served and appends are rejected.
    pub(crate) quarantined: bool,
    /// Files were missing or too short at startup. Nothing may change the replica until it is replaced. This is not
    /// stored, so restoring the files is enough.
    pub(crate) incomplete: bool,
    /// A worker is writing this partition's segment.
    pub(crate) writing: bool,
    pub(crate) quiesce: QuiesceState,
    /// The size in bytes of the largest batch that was eligible to be an extent, or 0 if there was none. Segments are
    /// preallocated to fit batches of this size.
    pub(crate) largest_extent_bytes: u32,
    /// The size of the most recently appended batch.
    pub(crate) last_batch_bytes: u32,
    /// The journal lane of the most recent batches.
    pub(crate) lane: Lane,
    /// Until this time, a recent transaction keeps a relaxed partition in the durable lane.
    pub(crate) durable_until: Instant,
    /// The ranges of `written` whose bytes are still in journal files.
    pub(crate) deferred: DeferredRanges,
    /// The holder of the write lock is backfilling, and may therefore be writing to a closed segment.
    pub(crate) backfilling: bool,
    /// The time at which a failed backfill is retried.
    pub(crate) backfill_retry_at: Instant,
    /// The partition is in the queue of partitions with unwritten batches.
    pub(crate) dirty: bool,
    /// The partition is in the queue of partitions to write as soon as a worker is free.
    pub(crate) write_due: bool,
    /// Files that a crash left below the first segment have been deleted.
    pub(crate) orphans_deleted: bool,
    /// The known corrupt ranges of the segments.
    pub(crate) corrupt_ranges: CorruptRanges,
    /// Limits the extra reads that follow a read error.
    pub(crate) probes: ProbeBudget,
    /// The segments may have offset gaps, because the topic is or was compacted.
    pub(crate) gaps: bool,
    /// Records below this offset have been through compaction at least once.
    pub(crate) cleaned: Offset,
    pub(crate) tombstones: TombstoneGuard,
    /// Gives one task, such as retention or compaction, exclusive use of the closed segments.
    pub(crate) maintenance_locked: bool,
    /// Changes when compaction starts or finishes replacing segment files. A read of a closed segment must be discarded
    /// if the revision changed while it ran.
    pub(crate) revision: u64,
    /// The files are being copied to another log directory.
    pub(crate) is_being_copied: bool,
    pub(crate) swap: SwapState,
    /// The time at which a failed compaction is retried.
    pub(crate) compaction_retry_at: Option<Instant>,
    pub(crate) checkpointed: CheckpointedSegments,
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
    pub(crate) fn record(&mut self, generation: u64, active: Offset) {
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

/// The progress of quiescing a partition, which precedes a truncation or a move to another core.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum QuiesceState {
    /// The partition operates normally.
    #[default]
    None,
    /// A quiesce is waiting for the task that holds the closed segments. Compaction stops early so that the quiesce can
    /// proceed.
    Requested,
    /// Appends and changes of the log start offset wait until the partition resumes.
    Quiesced {
        /// When the partition was quiesced.
        since: Instant,
        /// The move to another core was cancelled, so the partition remains on this one.
        move_cancelled: bool,
    },
}

/// The progress of renaming files to replace closed segments.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum SwapState {
    /// The files on disk match the segment list.
    #[default]
    Idle,
    /// Files are being renamed. Reads wait briefly.
    InProgress,
    /// A rename failed. Reads return a storage error until a retry succeeds.
    Failed,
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
        let aligned = u64::from(state.segments.active().bytes) - state.open.len() as u64;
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
                file: Weak::new(),
                opened: false,
                allocated: 0,
                reserved: 0,
                recycled_bytes: 0,
                directory_synced: false,
                flushed: aligned,
                flushing: aligned,
                deferred_to: 0,
            },
            tail: Tail::new(),
            in_flight: InFlightBatches::new(),
            epochs: state.epochs,
            producers: state.producers,
            aborted: state.aborted,
            cursors: ReadCursors::default(),
            appended_totals: (0, 0),
            log_end_frame: 0,
            relaxed_records: 0,
            has_unreported_change: false,
            recovered_hw: PersistedHighWatermark::default(),
            journaled_hw: PersistedHighWatermark::default(),
            hw_dirty: false,
            offline: false,
            flush_failed: false,
            flush_failures: 0,
            writes_lost: false,
            quarantined: state.quarantined,
            incomplete: false,
            writing: false,
            quiesce: QuiesceState::None,
            largest_extent_bytes: 0,
            last_batch_bytes: 0,
            lane: Lane::Durable,
            durable_until: Instant(0),
            deferred: state.deferred,
            backfilling: false,
            backfill_retry_at: Instant(0),
            dirty: false,
            write_due: false,
            orphans_deleted: false,
            corrupt_ranges: state.corrupt_ranges,
            probes: ProbeBudget::default(),
            gaps,
            cleaned: state.cleaned,
            tombstones: TombstoneGuard::new(end),
            maintenance_locked: false,
            revision: 0,
            is_being_copied: false,
            swap: SwapState::Idle,
            compaction_retry_at: None,
            checkpointed: CheckpointedSegments::NONE,
        };
        // The producer state may be older than the last compaction.
        partition.forget_compacted_aborts();
        partition.update_last_stable();
        partition
    }

    /// Rebuilds the partition from a new `state`, as after a truncation. The new revision invalidates reads in flight.
    pub(crate) fn rebuilt_from(&self, state: PartitionState) -> Self {
        let mut rebuilt = Partition {
            role: self.role,
            leader_start_offset: self.leader_start_offset,
            appended_totals: self.appended_totals,
            log_end_frame: self.log_end_frame,
            has_unreported_change: self.has_unreported_change,
            recovered_hw: self.recovered_hw,
            journaled_hw: self.journaled_hw,
            hw_dirty: self.hw_dirty,
            flush_failures: self.flush_failures,
            writing: self.writing,
            largest_extent_bytes: self.largest_extent_bytes,
            dirty: self.dirty,
            lane: self.lane,
            write_due: self.write_due,
            probes: self.probes,
            maintenance_locked: self.maintenance_locked,
            revision: self.revision + 1,
            quiesce: self.quiesce,
            tombstones: self.tombstones.moved(self.log_end(), state.segments.end()),
            ..Partition::new(self.leader_epoch, self.settings.clone(), state)
        };
        if self.role != Role::SoleReplica {
            rebuilt.reset_high_watermark();
            rebuilt.advance_high_watermark(self.offsets.high_watermark());
        }
        rebuilt
    }

    /// Prepares for appends after recovery has written all records to the segments.
    pub(crate) fn finish_recovery(&mut self) {
        self.head = self.written.clone();
        self.tombstones = TombstoneGuard::new(self.log_end());
        self.check();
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
            // DeleteRecords can raise the log start above the written offset. Capping the log start loses nothing: the
            // log start entry follows the deleted records in the journal, so no checkpoint covers that entry before
            // those records are written to segments.
            log_start: self.offsets.log_start().min(end),
            segments: self.written.clone(),
            open,
            sealed: self.segment.sealed,
            quarantined: self.quarantined,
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

    /// The offset after the last appended record.
    pub(crate) fn log_end(&self) -> Offset {
        self.offsets.log_end()
    }

    pub(crate) fn roll_limits(&self) -> RollLimits {
        RollLimits {
            segment_bytes: self.settings.segment_bytes,
            segment_ms: self.settings.roll_ms(),
            jitter_ms: self.settings.segment_jitter_ms,
            index_bytes: self.settings.segment_index_bytes,
            index_interval_bytes: self.settings.index_interval_bytes,
        }
    }

    /// Chooses the segment and position for a batch, without changing any state.
    pub(crate) fn plan(
        &self,
        bytes: usize,
        header: &BatchHeader,
        now: Now,
    ) -> Result<AppendPlan, BatchPlacementError> {
        self.head.plan(header, bytes, now, &self.roll_limits())
    }

    /// Whether appending `records` more records requires a flush before the acknowledgement.
    pub(crate) fn needs_flush(&self, records: u64) -> bool {
        self.lane == Lane::Durable || self.relaxed_records + records >= self.settings.flush_messages
    }

    /// Whether this follower is quarantined until a leader determines its log end. Its files may hold records that
    /// recovery lost track of, so they must not be trimmed or deleted.
    pub(crate) fn is_quarantined_follower(&self) -> bool {
        self.quarantined && self.role == Role::Follower
    }

    /// Whether recovery found that records may be missing, so that the partition rejects appends.
    pub(crate) fn lacks_records(&self) -> bool {
        self.quarantined || self.incomplete
    }

    /// Whether the partition is quarantined, is offline or has corrupt segments.
    pub(crate) fn is_unhealthy(&self) -> bool {
        self.lacks_records() || self.offline || !self.corrupt_ranges.is_empty()
    }

    /// Updates the log state for a batch that was added to the open journal frame. `header` already has its offset and
    /// leader epoch. `marker` is set if the batch is a transaction marker.
    pub(crate) fn on_appended(
        &mut self,
        (header, marker): (&BatchHeader, Option<EndMarker>),
        place: &BatchPlacement,
        flush: bool,
        now: Now,
    ) {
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
        self.relaxed_records =
            if flush { 0 } else { self.relaxed_records + u64::from(header.record_count().unsigned_abs()) };
    }

    /// Moves a batch that became durable into the tail. With a single replica, this also advances the high watermark.
    pub(crate) fn on_durable(&mut self, batch: TailBatch<D::Chunk>) {
        assert!(batch.base_offset == self.offsets.durable(), "{}: gap before a durable batch", self.key);
        self.offsets.make_durable_to(batch.last_offset.plus(1));
        self.in_flight.remove_below(batch.last_offset.plus(1));
        if self.role == Role::SoleReplica {
            self.advance_high_watermark(batch.last_offset.plus(1));
        }
        self.tail.push(batch);
    }

    /// Returns the high watermark to persist: the current one, or the recovered one while that is higher.
    pub(crate) fn hw_to_persist(&self) -> PersistedHighWatermark {
        // A high watermark at the log start adds nothing, and after an unclean election the log start can move back.
        let end = Some(self.offsets.high_watermark()).filter(|end| *end > self.offsets.log_start());
        let current = PersistedHighWatermark { epoch: self.leader_epoch, end: end.unwrap_or(Offset::ZERO) };
        let recovered = self.recovered_hw.valid_end(&self.epochs, self.log_end());
        // With a single replica, the log end offset implies the high watermark.
        if self.role == Role::SoleReplica || current.end < recovered { self.recovered_hw } else { current }
    }

    /// Returns the on-disk form of [`Self::hw_to_persist`], or `None` if there is nothing to persist.
    pub(crate) fn high_watermark_entry(&self) -> Option<HighWatermarkEntry> {
        let PersistedHighWatermark { epoch, end } = self.hw_to_persist();
        (end > Offset::ZERO).then(|| HighWatermarkEntry::new(self.key, epoch, end))
    }

    /// Applies a persisted high watermark that recovery found. The most recent one wins.
    pub(crate) fn recover_high_watermark(&mut self, entry: &HighWatermarkEntry) {
        self.recovered_hw =
            self.recovered_hw.max(PersistedHighWatermark { epoch: entry.epoch(), end: entry.end() });
        self.journaled_hw = self.recovered_hw;
    }

    /// Restores the recovered high watermark on becoming leader, so that consumers see what they saw before the
    /// restart.
    pub(crate) fn restore_high_watermark(&mut self) {
        let recovered = self.recovered_hw.valid_end(&self.epochs, self.log_end());
        self.advance_high_watermark(recovered);
    }

    /// Discards a recovered high watermark that predates the unclean election at epoch `unclean`. The election may have
    /// lost records below it.
    pub(crate) fn discard_recovered_hw(&mut self, unclean: LeaderEpoch) {
        if self.recovered_hw.epoch < unclean {
            self.recovered_hw = PersistedHighWatermark::default();
        }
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

    fn update_last_stable(&mut self) {
        let undecided = self.producers.settle(self.offsets.high_watermark(), self.written.end());
        self.offsets.update_last_stable(undecided);
    }

    /// Drops cached aborts whose segment has lost its transaction index to compaction. Their records are gone and their
    /// markers will follow. A consumer that is sent an abort without its marker skips the producer's committed records
    /// too.
    pub(crate) fn forget_compacted_aborts(&mut self) {
        if planted(Bug::RememberCompactedAborts) {
            return;
        }
        let active = self.segment.index.base();
        self.producers.forget_aborts(|marker| {
            let closed = self.written.find(marker).filter(|segment| segment.base < active);
            closed.is_some_and(|segment| self.aborted.of(segment.base).is_none())
        });
    }

    /// Starts a new active segment at `next`. The current one must be completely written.
    pub(crate) fn roll_segment(&mut self, next: Offset) {
        let index = &self.segment.index;
        if !planted(Bug::ForgetAborted) {
            self.aborted.close(index.base(), index.aborted.whole());
        }
        self.segment = ActiveSegment::new(next);
    }

    /// Whether compaction must give way to a quiesce or to a copy of the files.
    pub(crate) fn pauses_compaction(&self) -> bool {
        self.quiesce != QuiesceState::None || self.is_being_copied
    }

    pub(crate) fn is_quiesced(&self) -> bool {
        matches!(self.quiesce, QuiesceState::Quiesced { .. })
    }

    /// Records a failed flush of the active segment.
    pub(crate) fn on_flush_failed(&mut self) {
        self.flush_failed = true;
        self.flush_failures += 1;
    }

    /// Whether a checkpoint that covers the journal frames up to `included` must wait for this partition to be written.
    pub(crate) fn blocks_checkpoint(&self, included: u64) -> bool {
        self.flush_failed || self.tail.oldest_unwritten().is_some_and(|oldest| oldest <= included)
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
        assert!(self.written.end() <= self.offsets.durable(), "{}: {}", self.key, self.offsets);
        assert!(u64::from(self.written.active().bytes) >= self.segment.open.len() as u64);
    }
}

/// Whether the cleanup policy leaves gaps between offsets.
fn leaves_offset_gaps(settings: &TopicSettings) -> bool {
    settings.cleanup.compacts()
}
