//! One partition on its core.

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

/// A partition's log and everything that decides about it.
pub(crate) struct Partition<D: Disk> {
    pub(crate) key: PartitionKey,
    pub(crate) generation: u32,
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) role: Role,
    /// Where its log ended when this broker began to lead it: readers may have seen all below, by an earlier leader.
    pub(crate) led_from: Offset,
    pub(crate) settings: Rc<TopicSettings>,
    pub(crate) ends: Ends,
    /// Segments up to the log's end: where the next batch goes.
    pub(crate) head: Segments,
    /// Segments up to the written end: what reads, retention and checkpoints go by.
    pub(crate) written: Segments,
    pub(crate) segment: SegmentWriter<D>,
    pub(crate) tail: Tail<D::Chunk>,
    /// Empty where no other broker has a replica.
    pub(crate) in_flight: InFlight<D::Chunk>,
    pub(crate) epochs: LeaderEpochs,
    pub(crate) producers: ProducerTable,
    /// Which of its closed segments hold the ends of transactions that were aborted.
    pub(crate) aborted: AbortedIndexes,
    pub(crate) cursors: Cursors,
    /// Bytes and records appended since it was opened.
    pub(crate) taken: (u64, u64),
    /// The last journal frame that tells where its log ends.
    pub(crate) told_in: u64,
    /// Records of a relaxed topic since the last append that asked for a flush.
    pub(crate) relaxed_records: u64,
    /// Its high watermark or log start rose, and nobody was told yet.
    pub(crate) is_changed: bool,
    /// What an earlier life has shown of it, where others have replicas.
    pub(crate) shown_before: Shown,
    /// What the journal has of what is shown.
    pub(crate) shown_in_journal: Shown,
    /// That may be less than there is to say.
    pub(crate) shows_more: bool,
    /// Its last write to a segment failed: appends are refused until a later try succeeds.
    pub(crate) offline: bool,
    /// A flush of its segment failed: what was written since the last good one is written again.
    pub(crate) suspect: bool,
    /// How often that happened.
    pub(crate) doubts: u64,
    /// The disk gave back something else than what was written before such a flush: only the journal has
    /// it still, and a restart brings it back from there.
    pub(crate) dropped: bool,
    /// Damage was found in its journal: it is read and never appended to.
    pub(crate) fenced: bool,
    /// A lane writes it now.
    pub(crate) writing: bool,
    /// Whether somebody wants it to stand still.
    pub(crate) rest: Rest,
    /// Bytes of the largest batch that came and could have been an extent: segments are made ready for such. 0 is
    /// none.
    pub(crate) extents: u32,
    pub(crate) share: Share,
    pub(crate) dirty: bool,
    pub(crate) ripe: bool,
    /// Files that a crash left below its first segment are gone.
    pub(crate) swept: bool,
    /// What does not hold of its segments.
    pub(crate) damages: Damages,
    /// Reads because of others that failed.
    pub(crate) probes: Probes,
    /// Offsets may be missing from its segments: it is compacted, or once was.
    pub(crate) gaps: bool,
    /// Everything below was in a round of compaction.
    pub(crate) cleaned: Offset,
    pub(crate) tombstones: TombstoneGuard,
    /// Retention or compaction is at work on its closed segments: one at a time.
    pub(crate) tended: bool,
    /// Changes when compaction begins and ends to put files in the place of others: what was read of a
    /// closed segment across a change does not count.
    pub(crate) revision: u64,
    pub(crate) swap: SwapState,
    /// Compaction failed, and tries again then.
    pub(crate) unclean_until: Option<Instant>,
    pub(crate) captured: Captured,
}

/// Which checkpoints of this life hold which of a partition's segments as closed: the two that were captured last,
/// newest first. Each is a generation, once that stands, and the base of the segment that was open.
#[derive(Clone, Copy)]
pub(crate) struct Captured([(u64, Offset); 2]);

impl Captured {
    /// None of this life: of the two that a start finds one may say less than the other.
    const NONE: Captured = Captured([(0, Offset::ZERO); 2]);

    /// A checkpoint of this generation is being captured; after one that failed, again.
    pub(crate) fn note(&mut self, generation: u64, active: Offset) {
        if self.0[0].0 != generation {
            self.0[1] = self.0[0];
        }
        self.0[0] = (generation, active);
    }

    /// Whether both checkpoints hold everything below `end` as closed, where `standing` is the newer one.
    pub(crate) fn is_closed_in_both(&self, end: Offset, standing: u64) -> bool {
        let (generation, active) = self.0[1];
        generation < standing && active >= end
    }
}

/// The settings that came last: partitions of one topic come one after the other and share them.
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

/// Whether somebody wants a partition to stand still, to cut its log or to bring it to another core.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Rest {
    /// Nobody does.
    #[default]
    None,
    /// Somebody waits for who is at work on its closed segments: compaction gives way.
    Wanted,
    /// It takes no appends, and its log start stays: who comes waits.
    Begun {
        /// Since then.
        since: Instant,
        /// Another core was to have it, and does not get it now.
        stays: bool,
    },
}

/// Whether files of closed segments change their names.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum SwapState {
    /// Every file is the one that its segment says.
    #[default]
    Settled,
    /// They do, for a moment: readers wait.
    UnderWay,
    /// A name could not be changed: until it is, readers are told that the disk fails.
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

    /// The same partition, of which another state is known: its log was cut. Nothing that was read of it before counts.
    pub(crate) fn renewed(&self, state: PartitionState) -> Self {
        let mut renewed = Partition {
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
            renewed.hide();
            renewed.show_to(self.ends.high_watermark());
        }
        renewed
    }

    /// Recovery has put everything into its segments: appends go on where those end.
    pub(crate) fn begin(&mut self) {
        self.head = self.written.clone();
        self.tombstones = TombstoneGuard::new(self.log_end());
        self.check();
    }

    /// The state that its segment files and the open block vouch for, to be checkpointed.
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
            // One that clients raised above the written end is in a frame behind those of the records that
            // it hides, and no checkpoint covers it before them.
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

    /// Acts on changed settings from now on.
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

    /// Where a batch goes.
    pub(crate) fn plan(
        &self,
        bytes: usize,
        header: &BatchHeader,
        now: Now,
    ) -> Result<AppendPlan, PlaceError> {
        self.head.plan(header, bytes, now, &self.roll_limits())
    }

    /// Whether a batch of `records` more must be flushed before its acknowledgement.
    pub(crate) fn needs_flush(&self, records: u64) -> bool {
        !self.settings.is_relaxed() || self.relaxed_records + records >= self.settings.flush_messages
    }

    /// Whether it is quarantined until a leader says where its log ends. Its files may hold records that recovery lost track of, so
    /// they must not be trimmed or deleted.
    pub(crate) fn is_quarantined_follower(&self) -> bool {
        self.fenced && self.role == Role::Follows
    }

    /// Whether it is damaged, fenced or offline.
    pub(crate) fn is_flawed(&self) -> bool {
        self.fenced || self.offline || !self.damages.is_empty()
    }

    /// A batch is in the open frame at `place`; `header` is stamped. `end` is what it says if it ends a transaction.
    pub(crate) fn appended(
        &mut self,
        (header, end): (&BatchHeader, Option<EndMarker>),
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
            self.producers.apply_with(header, end);
        }
        self.epochs.assign(place.leader_epoch, place.base_offset);
        if header.is_compacted() {
            self.tombstones.note_removed(header.next_offset());
        }
        self.relaxed_records =
            if flush { 0 } else { self.relaxed_records + u64::from(header.record_count().unsigned_abs()) };
    }

    /// A batch is durable: it becomes visible, unless other replicas have to have it too.
    pub(crate) fn show(&mut self, batch: TailBatch<D::Chunk>) {
        assert!(batch.base_offset == self.ends.durable(), "{}: no gap becomes visible", self.key);
        self.ends.make_durable_to(batch.last_offset.plus(1));
        self.in_flight.landed(batch.last_offset.plus(1));
        if self.role == Role::Alone {
            self.show_to(batch.last_offset.plus(1));
        }
        self.tail.push(batch);
    }

    /// What a start shall know: the high watermark, or what an earlier life has shown while that is more.
    pub(crate) fn shown(&self) -> Shown {
        // A high watermark at the log start adds nothing, and after an unclean election the log start can move back.
        let end = Some(self.ends.high_watermark()).filter(|end| *end > self.ends.log_start());
        let now = Shown { epoch: self.leader_epoch, end: end.unwrap_or(Offset::ZERO) };
        let before = self.shown_before.within(&self.epochs, self.log_end());
        // Where this broker has the only replica the end of the log says as much.
        if self.role == Role::Alone || now.end < before { self.shown_before } else { now }
    }

    /// The same for the disk; `None` if there is nothing to say.
    pub(crate) fn shown_to(&self) -> Option<ShownTo> {
        let Shown { epoch, end } = self.shown();
        (end > Offset::ZERO).then(|| ShownTo::new(self.key, epoch, end))
    }

    /// A start finds that.
    pub(crate) fn recall_shown(&mut self, found: &ShownTo) {
        self.shown_before = self.shown_before.max(Shown { epoch: found.epoch(), end: found.end() });
        self.shown_in_journal = self.shown_before;
    }

    /// It leads from now on: readers see what they saw before.
    pub(crate) fn show_again(&mut self) {
        let before = self.shown_before.within(&self.epochs, self.log_end());
        self.show_to(before);
    }

    /// An unclean election under this epoch: what was shown before may be gone.
    pub(crate) fn forget_shown(&mut self, unclean: LeaderEpoch) {
        if self.shown_before.epoch < unclean {
            self.shown_before = Shown::default();
        }
    }

    /// Every in-sync replica has what is below `to`. True if readers see more than before.
    pub(crate) fn show_to(&mut self, to: Offset) -> bool {
        let is_more = self.ends.show_to(to);
        self.settle();
        is_more
    }

    /// Nobody knows any more how far other replicas are.
    pub(crate) fn hide(&mut self) {
        self.producers.unsettle();
        self.ends.hide();
    }

    /// Who reads committed records gets on as far as transactions let him.
    fn settle(&mut self) {
        let undecided = self.producers.settle(self.ends.high_watermark(), self.written.end());
        self.ends.settle(undecided);
    }

    /// Drops cached aborts whose segment has lost its transaction index to compaction. Their records are gone and their markers
    /// will follow. A consumer that is sent an abort without its marker skips the producer's committed records too.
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

    /// Its active segment is at its end on the disk, and another one begins at `next`.
    pub(crate) fn leave_segment(&mut self, next: Offset) {
        let index = &self.segment.index;
        if !planted(Bug::ForgetAborted) {
            self.aborted.close(index.base(), index.aborted.whole());
        }
        self.segment = SegmentWriter::new(next);
    }

    /// Whether it stands still.
    pub(crate) fn rests(&self) -> bool {
        matches!(self.rest, Rest::Begun { .. })
    }

    /// A flush of its segment failed.
    pub(crate) fn suspect(&mut self) {
        self.suspect = true;
        self.doubts += 1;
    }

    /// Whether a checkpoint that holds every frame up to `included` must wait for it.
    pub(crate) fn is_behind(&self, included: u64) -> bool {
        self.suspect || self.tail.oldest_unwritten().is_some_and(|oldest| oldest <= included)
    }

    /// What must always hold of it.
    pub(crate) fn check(&self) {
        assert!(
            self.ends.log_end() == self.head.end(),
            "{}: {}, and its head ends at {}",
            self.key,
            self.ends,
            self.head.end()
        );
        assert!(self.written.end() <= self.ends.durable(), "{}: {}", self.key, self.ends);
        assert!(u64::from(self.written.active().bytes) >= self.segment.open.len() as u64);
    }
}

/// Whether cleaning under these settings leaves gaps between offsets.
fn takes_records_out(settings: &TopicSettings) -> bool {
    settings.cleanup.compacts()
}
