//! A shard's in-memory state and the signals that wake its tasks.

use crate::shard::checkpoint::state::CheckpointState;
use crate::shard::health::offline_state::OfflineState;
use crate::shard::health::state::HealthState;
use crate::shard::journal::state::JournalState;
use crate::shard::reads::state::{ActiveLoads, ReadingState};
use crate::shard::segments::state::SegmentsState;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use rustc_hash::FxHashMap;

use super::large::LargeBatch;
use super::settings::{CoreState, ShardSettings};
use super::storage_refusals::StorageRefusals;
use crate::base::{CoreId, Now, PartitionKey, Signal};
use crate::config::CleanerSettings;
use crate::io::Disk;
use crate::journal::FrameBuilder;
use crate::partition::hosted::{Partition, SharedSettings};
use crate::partition::incoming_segment::IncomingSegment;
use crate::partition::stored::PartitionState;
use crate::partition::tail::TailFrames;
use crate::shard::damage::scrub_state::{ScrubLimits, ScrubState};
use crate::shard::health::counters::ShardStats;
use crate::shard::health::shard_clock::ShardClock;

/// One core's partitions, journal and reads. Cloning gives another handle to the same shard.
///
/// Call [`recover`](super::recover), [`Shard::open_transactions`] and [`Shard::start_tasks`] once each, in that order, and
/// [`Shard::close`] at shutdown.
pub struct Shard<D: Disk> {
    pub(super) inner: Rc<Inner<D>>,
}

impl<D: Disk> Clone for Shard<D> {
    fn clone(&self) -> Self {
        Shard { inner: Rc::clone(&self.inner) }
    }
}

pub(crate) struct Inner<D: Disk> {
    pub(super) disk: D,
    pub(super) core: CoreId,
    pub(super) settings: ShardSettings,
    pub(super) state: RefCell<State<D>>,
    /// The sequence number of the last acknowledged frame.
    pub(super) durable: Cell<u64>,
    /// The active journal file failed, so the frames in flight must be rewritten to another file.
    pub(super) journal_failed: Cell<bool>,
    pub(super) offline: OfflineState,
    /// Shutdown has begun and appends are rejected.
    pub(super) draining: Cell<bool>,
    /// Background tasks must exit.
    pub(super) closing: Cell<bool>,
    /// A commit worker holds the exclusive right to seal the open frame or switch journal files.
    pub(super) placing: Cell<bool>,
    /// A checkpoint is being taken.
    pub(super) checkpointing: Cell<bool>,
    /// A flush of segment files is in progress.
    pub(super) flushing: Cell<bool>,
    /// The number of readers that have segment files open.
    pub(super) readers: Cell<usize>,
    /// Notified when a segment reader finishes.
    pub(super) reader_finished: Signal,
    pub(super) now: Cell<Now>,
    pub(super) clock: ShardClock,
    pub(super) producer_expiration_ms: Cell<u64>,
    pub(super) retention_check_interval_ms: Cell<u64>,
    /// Notified when a group commit completes or the shard goes offline.
    pub(super) committed: Signal,
    /// Notified when new batches are available to send to followers.
    pub(super) replication_wakeup: Signal,
    /// Wakes the commit workers: the open frame got its first entry or is large enough to seal, a frame was
    /// acknowledged, or the shard is closing.
    pub(super) commit_wakeup: Signal,
    /// Notified when a commit worker clears `placing`.
    pub(super) placed: Signal,
    /// Wakes the segment writer, the checkpointer and the task that preallocates journal files.
    pub(super) writer_wakeup: Signal,
    /// Notified when buffer memory is freed or the open frame is sealed, so that blocked appends can retry.
    pub(super) capacity_freed: Signal,
    /// Notified when the ring of journal files changes, a partition is unlocked, or a flush or checkpoint ends.
    pub(super) files: Signal,
    /// Notified when a reader requests read-ahead.
    pub(super) read_ahead_wakeup: Signal,
    /// Notified when a page has been read from disk.
    pub(super) loaded: Signal,
    /// Notified on every clock tick and when the shard closes.
    pub(super) ticked: Signal,
    /// Notified when a file is queued for deletion and when the shard closes.
    pub(super) deleted: Signal,
    pub(super) scrub: ScrubState,
    pub(super) cleaner: Cell<CleanerSettings>,
    /// A partition is being compacted.
    pub(super) cleaning: Cell<bool>,
    pub(super) loads: RefCell<ActiveLoads>,
    /// Some partition has, or had, a replica on another broker.
    pub(super) has_replicas: Cell<bool>,
}

pub(crate) struct State<D: Disk> {
    /// Partitions by slot. Slots are never reused, so a frame in flight cannot refer to the wrong partition.
    pub(super) partitions: Vec<Option<Box<Partition<D>>>>,
    pub(super) by_key: FxHashMap<PartitionKey, u32>,
    /// Partitions that moved to another core. Their last state stays in this core's checkpoints until the new core's
    /// checkpoints include them.
    pub(super) moved_away: BTreeMap<PartitionKey, Option<Box<PartitionState>>>,
    /// Closed segments being copied from leaders. The value is `None` while a task has claimed the segment.
    pub(super) segment_copies: FxHashMap<PartitionKey, Option<Box<IncomingSegment<D>>>>,
    pub(super) segment_copy_counter: u64,
    pub(super) frame: FrameBuilder<D::Buf>,
    /// The sequence number that the open frame will get.
    pub(super) sequence: u64,
    pub(super) tails: TailFrames,
    pub(super) stats: ShardStats,
    pub(super) shared: SharedSettings,
    pub(super) changes: PartitionChanges,
    /// The most recent batch that was too large for the buffer pool.
    pub(super) large: Option<LargeBatch>,
    pub(super) journal: JournalState<D>,
    pub(super) segments: SegmentsState<D>,
    pub(super) checkpoints: CheckpointState,
    pub(super) reading: ReadingState<D>,
    pub(super) health: HealthState,
    pub(super) producer_counts: ProducerCounts,
    pub(super) storage_refusals: StorageRefusals,
    /// Some partition is or was corrupt, quarantined or offline. While false, scans for such partitions are skipped.
    pub(super) had_unhealthy_partitions: bool,
}

/// Upper bounds on the producers and open transactions in all of a core's partitions. Removals are not tracked; the
/// exact numbers are recounted only when a bound reaches its limit.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct ProducerCounts {
    pub(super) producers: usize,
    pub(super) open_transactions: usize,
}

impl<D: Disk> Inner<D> {
    /// Whether no frame is in flight.
    pub(super) fn has_no_frames_in_flight(&self, state: &State<D>) -> bool {
        self.durable.get() + 1 == state.sequence
    }

    /// Whether the shard is currently unable to acknowledge appends.
    pub(super) fn is_offline(&self) -> bool {
        self.offline.is_offline()
    }
}

impl<D: Disk> State<D> {
    pub(super) fn slot(&self, key: PartitionKey) -> Option<u32> {
        self.by_key.get(&key).copied()
    }

    pub(super) fn partition(&mut self, slot: u32) -> Option<&mut Partition<D>> {
        self.partitions.get_mut(slot as usize)?.as_deref_mut()
    }

    pub(super) fn by_key(&self, key: PartitionKey) -> Option<&Partition<D>> {
        self.partitions.get(self.slot(key)? as usize)?.as_deref()
    }

    /// Partitions that are corrupt, quarantined or offline.
    pub(super) fn unhealthy_partitions(&self) -> impl Iterator<Item = &Partition<D>> {
        let candidates = if self.had_unhealthy_partitions { &self.partitions[..] } else { &[] };
        candidates.iter().flatten().map(|partition| &**partition).filter(|partition| partition.is_unhealthy())
    }

    pub(super) fn insert(&mut self, partition: Partition<D>) -> u32 {
        let slot = self.partitions.len() as u32;
        let before = self.by_key.insert(partition.key, slot);
        assert!(before.is_none(), "partition {} is already hosted", partition.key);
        let (producers, open) = (partition.producers.len(), partition.producers.open_len());
        self.had_unhealthy_partitions |= partition.is_unhealthy();
        self.partitions.push(Some(Box::new(partition)));
        self.track_new_producers(producers, open);
        slot
    }
}

impl<D: Disk> Shard<D> {
    /// Builds a shard without journal files, for recovery to replay into. [`Shard::open_transactions`] applies the settings later.
    pub(super) fn assemble(disk: D, core: CoreState, now: Now) -> Shard<D> {
        let settings = ShardSettings::default();
        let mut state = State {
            partitions: Vec::new(),
            by_key: FxHashMap::default(),
            moved_away: BTreeMap::new(),
            segment_copies: FxHashMap::default(),
            segment_copy_counter: 0,
            frame: FrameBuilder::new(),
            sequence: core.next_sequence,
            tails: TailFrames::default(),
            stats: ShardStats::default(),
            shared: SharedSettings::default(),
            changes: PartitionChanges::default(),
            large: None,
            journal: JournalState::new(core.next_sequence, core.incarnation),
            segments: SegmentsState::new(disk.files_max()),
            checkpoints: CheckpointState::new(core.checkpoint_generation),
            reading: ReadingState::default(),
            health: HealthState::new(settings.space),
            producer_counts: ProducerCounts::default(),
            storage_refusals: StorageRefusals::default(),
            had_unhealthy_partitions: false,
        };
        for (hosted, partition) in core.partitions {
            let partition = Partition::from_state(hosted, partition, &mut state.shared);
            state.insert(partition);
        }
        Shard {
            inner: Rc::new(Inner {
                disk,
                core: core.core,
                producer_expiration_ms: Cell::new(settings.producer_expiration_ms),
                retention_check_interval_ms: Cell::new(settings.retention_check_interval_ms),
                settings,
                durable: Cell::new(core.next_sequence - 1),
                state: RefCell::new(state),
                journal_failed: Cell::new(false),
                offline: OfflineState::default(),
                draining: Cell::new(false),
                closing: Cell::new(false),
                placing: Cell::new(false),
                checkpointing: Cell::new(false),
                flushing: Cell::new(false),
                readers: Cell::new(0),
                reader_finished: Signal::new(),
                now: Cell::new(now),
                clock: ShardClock::new(now),
                committed: Signal::new(),
                replication_wakeup: Signal::new(),
                has_replicas: Cell::new(false),
                commit_wakeup: Signal::new(),
                placed: Signal::new(),
                writer_wakeup: Signal::new(),
                capacity_freed: Signal::new(),
                files: Signal::new(),
                read_ahead_wakeup: Signal::new(),
                loaded: Signal::new(),
                ticked: Signal::new(),
                deleted: Signal::new(),
                scrub: ScrubState::new(ScrubLimits::default()),
                cleaner: Cell::new(CleanerSettings::default()),
                cleaning: Cell::new(false),
                loads: RefCell::default(),
            }),
        }
    }
}

/// Partition changes that have not been reported yet.
#[derive(Default)]
pub(crate) struct PartitionChanges {
    /// The slots of changed partitions, without duplicates.
    pub(super) slots: Vec<u32>,
    /// The slots of partitions with new batches for followers that are not yet durable locally.
    pub(super) replicable: Vec<u32>,
    /// Partitions that were removed from the shard.
    pub(super) removed: Vec<PartitionKey>,
}
