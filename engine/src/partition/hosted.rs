//! The in-memory state of one partition replica.

use std::rc::{Rc, Weak};

use super::assignment::{HostedPartition, Role};
use super::cursors::Cursors;
use super::ends::Ends;
use super::in_flight::InFlight;
use super::probes::Probes;
use super::segment_writer::SegmentWriter;
use super::share::Share;
use super::shown::Shown;
use super::stored::PartitionState;
use super::tail::{Tail, TailBatch};
use super::tombstones::TombstoneGuard;
use crate::base::{Bug, Instant, LeaderEpoch, Now, Offset, PartitionKey, planted};
use crate::config::TopicSettings;
use crate::io::Disk;
use crate::journal::{BatchPlace, ShownTo};
use crate::log::index::AbortedIndexes;
use crate::log::segments::{AppendPlan, Place, PlaceError, RollLimits};
use crate::log::{Damages, LeaderEpochs, ProducerTable, Segments};
use crate::record::{BatchHeader, EndMarker};

/// A partition replica on the core that owns it: its log, producer state and background work.
pub(crate) struct Partition<D: Disk> {
    pub(crate) key: PartitionKey,
    /// The ownership generation. See [`PartitionState::generation`].
    pub(crate) generation: u32,
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) role: Role,
    /// The log end offset when this broker became leader. An earlier leader may have exposed every record below it.
    pub(crate) led_from: Offset,
    pub(crate) settings: Rc<TopicSettings>,
    pub(crate) ends: Ends,
    /// The segments up to the log end offset, including unwritten batches. Determines where the next batch goes.
    pub(crate) head: Segments,
    /// The segments up to the written offset. Used by reads, retention and checkpoints.
    pub(crate) written: Segments,
    pub(crate) segment: SegmentWriter<D>,
    pub(crate) tail: Tail<D::Chunk>,
    /// Batches that are not yet durable, kept for replication. Empty if this broker has the only replica.
    pub(crate) in_flight: InFlight<D::Chunk>,
    pub(crate) epochs: LeaderEpochs,
    pub(crate) producers: ProducerTable,
    /// The closed segments that contain abort markers.
    pub(crate) aborted: AbortedIndexes,
    pub(crate) cursors: Cursors,
    /// The bytes and records appended since the partition was opened.
    pub(crate) taken: (u64, u64),
    /// The sequence number of the last journal frame that records this partition's log end offset.
    pub(crate) told_in: u64,
    /// For a relaxed topic, the number of records appended since the last append that required a flush.
    pub(crate) relaxed_records: u64,
    /// The high watermark or log start offset has advanced, and the change has not been reported yet.
    pub(crate) is_changed: bool,
    /// The high watermark that an earlier incarnation of the broker persisted. Only for replicated partitions.
    pub(crate) shown_before: Shown,
    /// The high watermark most recently written to the journal.
    pub(crate) shown_in_journal: Shown,
    /// The high watermark may have advanced beyond `journaled_hw`.
    pub(crate) shows_more: bool,
    /// The last segment write failed. Appends are rejected until a retry succeeds.
    pub(crate) offline: bool,
    /// A segment flush failed. Data written since the last successful flush must be rewritten.
    pub(crate) suspect: bool,
    /// The number of failed segment flushes.
    pub(crate) doubts: u64,
    /// After a failed flush, the data read back differed from the data written. Only the journal still has those
    /// records, and a restart restores them from it.
    pub(crate) dropped: bool,
    /// Recovery found journal corruption that affects this partition. Reads are served and appends are rejected.
    pub(crate) fenced: bool,
    /// A worker is writing this partition's segment.
    pub(crate) writing: bool,
    pub(crate) rest: Rest,
    /// The size in bytes of the largest batch that was eligible to be an extent, or 0 if there was none. Segments are
    /// preallocated to fit batches of this size.
    pub(crate) extents: u32,
    pub(crate) share: Share,
    /// The partition is in the queue of partitions with unwritten batches.
    pub(crate) dirty: bool,
    /// The partition is in the queue of partitions to write as soon as a worker is free.
    pub(crate) ripe: bool,
    /// Files that a crash left below the first segment have been deleted.
    pub(crate) swept: bool,
    /// The known corrupt ranges of the segments.
    pub(crate) damages: Damages,
    /// Limits the extra reads that follow a read error.
    pub(crate) probes: Probes,
    /// The segments may have offset gaps, because the topic is or was compacted.
    pub(crate) gaps: bool,
    /// Records below this offset have been through compaction at least once.
    pub(crate) cleaned: Offset,
    pub(crate) tombstones: TombstoneGuard,
    /// Gives one task, such as retention or compaction, exclusive use of the closed segments.
    pub(crate) tended: bool,
    /// Changes when compaction starts or finishes replacing segment files. A read of a closed segment must be discarded
    /// if the revision changed while it ran.
    pub(crate) revision: u64,
    pub(crate) swap: SwapState,
    /// The time at which a failed compaction is retried.
    pub(crate) unclean_until: Option<Instant>,
    pub(crate) captured: Captured,
}

/// Tracks which segments the last two checkpoints of this incarnation list as closed.
///
/// Each entry, newest first, has the generation that the checkpoint gets once it is durable, and the base offset of the
/// segment that was active at its capture.
#[derive(Clone, Copy)]
pub(crate) struct Captured([(u64, Offset); 2]);

impl Captured {
    /// The initial state. The checkpoints found at startup do not count, because one may cover less than the other.
    const NONE: Captured = Captured([(0, Offset::ZERO); 2]);

    /// Records the capture of a checkpoint. A retry after a failure has the same generation and replaces the entry.
    pub(crate) fn note(&mut self, generation: u64, active: Offset) {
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
    pub(crate) fn of(&mut self, settings: TopicSettings) -> Rc<TopicSettings> {
        match &self.0 {
            Some(last) if **last == settings => Rc::clone(last),
            _ => Rc::clone(self.0.insert(Rc::new(settings))),
        }
    }
}

/// The progress of quiescing a partition, which precedes a truncation or a move to another core.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Rest {
    /// The partition operates normally.
    #[default]
    None,
    /// A quiesce is waiting for the task that holds the closed segments. Compaction yields to it.
    Wanted,
    /// Appends and changes of the log start offset wait until the partition resumes.
    Begun {
        /// When the partition was quiesced.
        since: Instant,
        /// The move to another core was cancelled, so the partition remains on this one.
        stays: bool,
    },
}

/// The progress of renaming files to replace closed segments.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum SwapState {
    /// The files on disk match the segment list.
    #[default]
    Settled,
    /// Files are being renamed. Reads wait briefly.
    UnderWay,
    /// A rename failed. Reads return a storage error until a retry succeeds.
    Stuck,
}

impl<D: Disk> Partition<D> {
    pub(crate) fn from_state(
        hosted: HostedPartition,
        state: PartitionState,
        shared: &mut SharedSettings,
    ) -> Self {
        assert!(hosted.key == state.key);
        Partition::new(hosted.leader_epoch, shared.of(hosted.settings), state)
    }

    fn new(leader_epoch: LeaderEpoch, settings: Rc<TopicSettings>, state: PartitionState) -> Self {
        let end = state.segments.end();
        let gaps = state.gaps || takes_records_out(&settings);
        let aligned = u64::from(state.segments.active().bytes) - state.open.len() as u64;
        let mut partition = Partition {
            key: state.key,
            generation: state.generation,
            leader_epoch,
            role: Role::Alone,
            led_from: Offset::ZERO,
            settings,
            ends: Ends::of_stored(state.log_start, end),
            head: state.segments.clone(),
            written: state.segments,
            segment: SegmentWriter {
                aligned,
                open: state.open,
                sealed: state.sealed,
                index: state.index,
                file: Weak::new(),
                opened: false,
                allocated: 0,
                reserved: 0,
                used_before: 0,
                named: false,
                flushed: aligned,
                flushing: aligned,
            },
            tail: Tail::new(),
            in_flight: InFlight::new(),
            epochs: state.epochs,
            producers: state.producers,
            aborted: state.aborted,
            cursors: Cursors::default(),
            taken: (0, 0),
            told_in: 0,
            relaxed_records: 0,
            is_changed: false,
            shown_before: Shown::default(),
            shown_in_journal: Shown::default(),
            shows_more: false,
            offline: false,
            suspect: false,
            doubts: 0,
            dropped: false,
            fenced: state.fenced,
            writing: false,
            rest: Rest::None,
            extents: 0,
            share: Share::default(),
            dirty: false,
            ripe: false,
            swept: false,
            damages: state.damages,
            probes: Probes::default(),
            gaps,
            cleaned: state.cleaned,
            tombstones: TombstoneGuard::new(end),
            tended: false,
            revision: 0,
            swap: SwapState::Settled,
            unclean_until: None,
            captured: Captured::NONE,
        };
        // The producer state may be older than the last compaction.
        partition.forget_compacted_aborts();
        partition.settle();
        partition
    }

    /// Rebuilds the partition from a new `state`, as after a truncation. The new revision invalidates reads in flight.
    pub(crate) fn renewed(&self, state: PartitionState) -> Self {
        let mut rebuilt = Partition {
            role: self.role,
            led_from: self.led_from,
            taken: self.taken,
            told_in: self.told_in,
            is_changed: self.is_changed,
            shown_before: self.shown_before,
            shown_in_journal: self.shown_in_journal,
            shows_more: self.shows_more,
            doubts: self.doubts,
            writing: self.writing,
            extents: self.extents,
            dirty: self.dirty,
            ripe: self.ripe,
            probes: self.probes,
            tended: self.tended,
            revision: self.revision + 1,
            rest: self.rest,
            tombstones: self.tombstones.moved(self.log_end(), state.segments.end()),
            ..Partition::new(self.leader_epoch, self.settings.clone(), state)
        };
        if self.role != Role::Alone {
            rebuilt.hide();
            rebuilt.show_to(self.ends.high_watermark());
        }
        rebuilt
    }

    /// Prepares for appends after recovery has written all records to the segments.
    pub(crate) fn begin(&mut self) {
        self.head = self.written.clone();
        self.tombstones = TombstoneGuard::new(self.log_end());
        self.check();
    }

    /// Returns the state to checkpoint. It covers only the records in the segment files and the partial last block.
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
            // DeleteRecords can raise the log start above the written offset. Capping it loses nothing: its journal
            // entry follows those of the deleted records, so no checkpoint covers it before they are written.
            log_start: self.ends.log_start().min(end),
            segments: self.written.clone(),
            open,
            sealed: self.segment.sealed,
            fenced: self.fenced,
            gaps: self.gaps,
            damages: self.damages.clone(),
            index: self.segment.index.clone(),
            cleaned: self.cleaned,
            epochs,
            producers,
            aborted,
        }
    }

    /// Applies changed topic settings.
    pub(crate) fn follow(&mut self, settings: Rc<TopicSettings>) {
        self.gaps |= takes_records_out(&settings);
        self.settings = settings;
    }

    /// The offset after the last appended record.
    pub(crate) fn log_end(&self) -> Offset {
        self.ends.log_end()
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
    ) -> Result<AppendPlan, PlaceError> {
        self.head.plan(header, bytes, now, &self.roll_limits())
    }

    /// Whether appending `records` more records requires a flush before the acknowledgement.
    pub(crate) fn needs_flush(&self, records: u64) -> bool {
        !self.settings.is_relaxed() || self.relaxed_records + records >= self.settings.flush_messages
    }

    /// Whether this follower is quarantined until a leader determines its log end. Its files may hold records that
    /// recovery lost track of, so they must not be trimmed or deleted.
    pub(crate) fn is_quarantined_follower(&self) -> bool {
        self.fenced && self.role == Role::Follows
    }

    /// Whether the partition is quarantined, is offline or has corrupt segments.
    pub(crate) fn is_flawed(&self) -> bool {
        self.fenced || self.offline || !self.damages.is_empty()
    }

    /// Updates the log state for a batch that was added to the open journal frame. `header` already has its offset and
    /// leader epoch. `marker` is set if the batch is a transaction marker.
    pub(crate) fn appended(
        &mut self,
        (header, marker): (&BatchHeader, Option<EndMarker>),
        place: &BatchPlace,
        flush: bool,
        now: Now,
    ) {
        let interval = self.settings.index_interval_bytes;
        let at = Place { segment: place.segment, position: place.position as u32 };
        let applied = self.head.apply(header, at, now, interval);
        assert!(applied.is_ok(), "{}: {applied:?}", self.key);
        self.ends.append_to(self.head.end());
        if self.role != Role::Follows || !planted(Bug::FollowWithoutProducers) {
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
    pub(crate) fn show(&mut self, batch: TailBatch<D::Chunk>) {
        assert!(batch.base_offset == self.ends.durable(), "{}: gap before a durable batch", self.key);
        self.ends.make_durable_to(batch.last_offset.plus(1));
        self.in_flight.landed(batch.last_offset.plus(1));
        if self.role == Role::Alone {
            self.show_to(batch.last_offset.plus(1));
        }
        self.tail.push(batch);
    }

    /// Returns the high watermark to persist: the current one, or the recovered one while that is higher.
    pub(crate) fn shown(&self) -> Shown {
        // A high watermark at the log start adds nothing, and after an unclean election the log start can move back.
        let end = Some(self.ends.high_watermark()).filter(|end| *end > self.ends.log_start());
        let current = Shown { epoch: self.leader_epoch, end: end.unwrap_or(Offset::ZERO) };
        let recovered = self.shown_before.within(&self.epochs, self.log_end());
        // With a single replica, the log end offset implies the high watermark.
        if self.role == Role::Alone || current.end < recovered { self.shown_before } else { current }
    }

    /// Returns the on-disk form of [`Self::hw_to_persist`], or `None` if there is nothing to persist.
    pub(crate) fn shown_to(&self) -> Option<ShownTo> {
        let Shown { epoch, end } = self.shown();
        (end > Offset::ZERO).then(|| ShownTo::new(self.key, epoch, end))
    }

    /// Applies a persisted high watermark that recovery found. The most recent one wins.
    pub(crate) fn recall_shown(&mut self, entry: &ShownTo) {
        self.shown_before = self.shown_before.max(Shown { epoch: entry.epoch(), end: entry.end() });
        self.shown_in_journal = self.shown_before;
    }

    /// Restores the recovered high watermark on becoming leader, so that consumers see what they saw before the
    /// restart.
    pub(crate) fn show_again(&mut self) {
        let recovered = self.shown_before.within(&self.epochs, self.log_end());
        self.show_to(recovered);
    }

    /// Discards a recovered high watermark that predates the unclean election at epoch `unclean`. The election may have
    /// lost records below it.
    pub(crate) fn forget_shown(&mut self, unclean: LeaderEpoch) {
        if self.shown_before.epoch < unclean {
            self.shown_before = Shown::default();
        }
    }

    /// Advances the high watermark towards `to` and updates the last stable offset. Returns whether the high watermark
    /// moved.
    pub(crate) fn show_to(&mut self, to: Offset) -> bool {
        let advanced = self.ends.show_to(to);
        self.settle();
        advanced
    }

    /// Moves the high watermark back to the log start, for use when the progress of the other replicas is unknown.
    pub(crate) fn hide(&mut self) {
        self.producers.unsettle();
        self.ends.hide();
    }

    fn settle(&mut self) {
        let undecided = self.producers.settle(self.ends.high_watermark(), self.written.end());
        self.ends.settle(undecided);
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
    pub(crate) fn leave_segment(&mut self, next: Offset) {
        let index = &self.segment.index;
        if !planted(Bug::ForgetAborted) {
            self.aborted.close(index.base(), index.aborted.whole());
        }
        self.segment = SegmentWriter::new(next);
    }

    pub(crate) fn rests(&self) -> bool {
        matches!(self.rest, Rest::Begun { .. })
    }

    /// Records a failed flush of the active segment.
    pub(crate) fn suspect(&mut self) {
        self.suspect = true;
        self.doubts += 1;
    }

    /// Whether a checkpoint that covers the journal frames up to `included` must wait for this partition to be written.
    pub(crate) fn is_behind(&self, included: u64) -> bool {
        self.suspect || self.tail.oldest_unwritten().is_some_and(|oldest| oldest <= included)
    }

    /// Asserts the partition's invariants.
    pub(crate) fn check(&self) {
        assert!(
            self.ends.log_end() == self.head.end(),
            "{}: {}, but the segment list ends at {}",
            self.key,
            self.ends,
            self.head.end()
        );
        assert!(self.written.end() <= self.ends.durable(), "{}: {}", self.key, self.ends);
        assert!(u64::from(self.written.active().bytes) >= self.segment.open.len() as u64);
    }
}

/// Whether the cleanup policy leaves gaps between offsets.
fn takes_records_out(settings: &TopicSettings) -> bool {
    settings.cleanup.compacts()
}
