//! The state of a shard, and its signals.

use crate::shard::checkpoint::state::CheckpointState;
use crate::shard::health::offline_state::OfflineState;
use crate::shard::health::state::HealthState;
use crate::shard::journal::state::JournalState;
use crate::shard::reads::state::{Loads, ReadingState};
use crate::shard::segments::state::SegmentsState;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use rustc_hash::FxHashMap;

use super::large::Large;
use super::settings::{CoreState, ShardSettings};
use super::storage_refusals::StorageRefusals;
use crate::base::{CoreId, Now, PartitionKey, Signal};
use crate::config::CleanerSettings;
use crate::io::Disk;
use crate::journal::FrameBuilder;
use crate::partition::copied::CopiedSegment;
use crate::partition::hosted::{Partition, SharedSettings};
use crate::partition::stored::PartitionState;
use crate::partition::tail::Tails;
use crate::shard::damage::scrub_state::{ScrubLimits, ScrubState};
use crate::shard::health::counters::ShardStats;
use crate::shard::health::shard_clock::ShardClock;

/// One core's partitions, journal and reads. Cloning gives another handle to the same shard.
///
/// Order: [`recover`](super::recover), [`Shard::open`], then [`Shard::start_jobs`] once, and `close` at the end.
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
    /// Highest frame whose entries are acknowledged.
    pub(super) durable: Cell<u64>,
    /// The active journal file failed: its frames in flight go to another.
    pub(super) broken: Cell<bool>,
    pub(super) offline: OfflineState,
    /// No appends are taken any more.
    pub(super) draining: Cell<bool>,
    /// The jobs end.
    pub(super) closing: Cell<bool>,
    /// A lane of the commit seals the open frame or changes the journal file.
    pub(super) placing: Cell<bool>,
    /// A checkpoint is being taken.
    pub(super) checkpointing: Cell<bool>,
    /// What was written to segments is being flushed.
    pub(super) flushing: Cell<bool>,
    /// Readers that have segment files open.
    pub(super) readers: Cell<usize>,
    /// A reader ended.
    pub(super) read: Signal,
    pub(super) now: Cell<Now>,
    pub(super) clock: ShardClock,
    pub(super) producer_expiration_ms: Cell<u64>,
    pub(super) retention_check_interval_ms: Cell<u64>,
    /// A group commit ended, or the shard failed.
    pub(super) committed: Signal,
    /// Followers may have more.
    pub(super) offered: Signal,
    /// The open frame got its first entry or is large enough, no frame is in flight any more, or the
    /// shard closes.
    pub(super) work: Signal,
    /// No lane seals any more.
    pub(super) placed: Signal,
    /// The writer may have something to do.
    pub(super) written: Signal,
    /// Memory came back, or the open frame was sealed.
    pub(super) room: Signal,
    /// The ring of journal files changed, or a lane let a partition go.
    pub(super) files: Signal,
    /// A reader wants pages read ahead.
    pub(super) ahead: Signal,
    /// A page came from the disk.
    pub(super) loaded: Signal,
    /// The clock moved on, or the shard closes.
    pub(super) ticked: Signal,
    /// A file was deleted, or the shard closes.
    pub(super) deleted: Signal,
    pub(super) scrub: ScrubState,
    pub(super) cleaner: Cell<CleanerSettings>,
    /// Compaction is at work on a partition.
    pub(super) cleaning: Cell<bool>,
    pub(super) loads: RefCell<Loads>,
    /// Some partition has, or had, a replica on another broker.
    pub(super) has_replicas: Cell<bool>,
}

pub(crate) struct State<D: Disk> {
    /// Slots are never used twice, so a frame in flight cannot name another partition.
    pub(super) partitions: Vec<Option<Box<Partition<D>>>>,
    pub(super) by_key: FxHashMap<PartitionKey, u32>,
    /// Partitions that went to another core, with what this one's checkpoints say of them until the other's do.
    pub(super) left: BTreeMap<PartitionKey, Option<Box<PartitionState>>>,
    /// Segments of leaders on their way in; `None` while somebody is at work on one.
    pub(super) copied: FxHashMap<PartitionKey, Option<Box<CopiedSegment<D>>>>,
    pub(super) copied_so_far: u64,
    pub(super) frame: FrameBuilder<D::Buf>,
    /// The number that the open frame will get.
    pub(super) sequence: u64,
    pub(super) tails: Tails,
    pub(super) stats: ShardStats,
    pub(super) shared: SharedSettings,
    pub(super) changes: Changes,
    /// The last batch that the pool had no room for.
    pub(super) large: Option<Large>,
    pub(super) journal: JournalState<D>,
    pub(super) segments: SegmentsState<D>,
    pub(super) checkpoints: CheckpointState,
    pub(super) reading: ReadingState<D>,
    pub(super) health: HealthState,
    pub(super) remembered: Remembered,
    pub(super) storage_refusals: StorageRefusals,
    /// Some partition is, or was, damaged, fenced or offline: else nobody looks through ten thousand for one.
    pub(super) had_flaws: bool,
}

/// What a core's partitions remember of producers, at most: what was forgotten or has ended since is only counted when there seem to be too
/// many.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Remembered {
    pub(super) producers: usize,
    pub(super) open: usize,
}

impl<D: Disk> Inner<D> {
    /// Whether no frame is in flight.
    pub(super) fn is_settled(&self, state: &State<D>) -> bool {
        self.durable.get() + 1 == state.sequence
    }

    /// Whether nothing is acknowledged for now.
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

    /// Partitions that are damaged, fenced or offline.
    pub(super) fn flawed(&self) -> impl Iterator<Item = &Partition<D>> {
        let among = if self.had_flaws { &self.partitions[..] } else { &[] };
        among.iter().flatten().map(|partition| &**partition).filter(|partition| partition.is_flawed())
    }

    pub(super) fn insert(&mut self, partition: Partition<D>) -> u32 {
        let slot = self.partitions.len() as u32;
        let before = self.by_key.insert(partition.key, slot);
        assert!(before.is_none(), "{} is hosted once", partition.key);
        let (producers, open) = (partition.producers.len(), partition.producers.open_len());
        self.had_flaws |= partition.is_flawed();
        self.partitions.push(Some(Box::new(partition)));
        self.remember_producers(producers, open);
        slot
    }
}

impl<D: Disk> Shard<D> {
    /// The shard without its journal: what recovery replays into. Its settings come with [`Shard::open`].
    pub(super) fn assemble(disk: D, core: CoreState, now: Now) -> Shard<D> {
        let settings = ShardSettings::default();
        let mut state = State {
            partitions: Vec::new(),
            by_key: FxHashMap::default(),
            left: BTreeMap::new(),
            copied: FxHashMap::default(),
            copied_so_far: 0,
            frame: FrameBuilder::new(),
            sequence: core.next_sequence,
            tails: Tails::default(),
            stats: ShardStats::default(),
            shared: SharedSettings::default(),
            changes: Changes::default(),
            large: None,
            journal: JournalState::new(core.next_sequence, core.incarnation),
            segments: SegmentsState::new(disk.files_max()),
            checkpoints: CheckpointState::new(core.checkpoint_generation),
            reading: ReadingState::default(),
            health: HealthState::new(settings.space),
            remembered: Remembered::default(),
            storage_refusals: StorageRefusals::default(),
            had_flaws: false,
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
                broken: Cell::new(false),
                offline: OfflineState::default(),
                draining: Cell::new(false),
                closing: Cell::new(false),
                placing: Cell::new(false),
                checkpointing: Cell::new(false),
                flushing: Cell::new(false),
                readers: Cell::new(0),
                read: Signal::new(),
                now: Cell::new(now),
                clock: ShardClock::new(now),
                committed: Signal::new(),
                offered: Signal::new(),
                has_replicas: Cell::new(false),
                work: Signal::new(),
                placed: Signal::new(),
                written: Signal::new(),
                room: Signal::new(),
                files: Signal::new(),
                ahead: Signal::new(),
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

/// Partitions that changed.
#[derive(Default)]
pub(crate) struct Changes {
    /// Their slots, each once.
    pub(super) slots: Vec<u32>,
    /// Those of which followers may have more, while that is not durable here.
    pub(super) offered: Vec<u32>,
    /// Those that are gone.
    pub(super) gone: Vec<PartitionKey>,
}
