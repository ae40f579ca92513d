//! The [`PartitionTable`] type, its state and its invariants.

use std::cell::{Ref, RefCell, RefMut};
use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::rc::Rc;

use base::io::{Disk, FileName};
use base::{LeaderEpoch, PartitionKey};
use rustc_hash::FxHashMap;

use super::observers::ObservedLogs;
use super::producer_budget::ProducerBudget;
use crate::journal::{Lane, LogEnd};
use crate::log::names::SegmentFile;
use crate::log::producers::ProducerTally;
use crate::partition::assignment::Role;
use crate::partition::hosted::{Partition, SharedSettings};
use crate::partition::incoming_segment::IncomingSegment;
use crate::partition::locks::PartitionLocks;
use crate::partition::stored::PartitionState;
use crate::shard::context::counters::LogStats;
use crate::shard::context::env::ShardEnv;
use crate::shard::read::fetched::{FetchError, LogBounds};

/// Partition changes that have not been reported yet.
#[derive(Default)]
pub(crate) struct PartitionChanges {
    /// The slots of changed partitions, without duplicates.
    pub(super) slots: Vec<u32>,
    /// The slots of replicated partitions whose high watermark may need to be journaled, without duplicates.
    pub(super) high_watermarks: Vec<u32>,
    /// Partitions that were removed from the shard.
    pub(super) removed: Vec<PartitionKey>,
}

pub(crate) fn accepts_segment_copy<D: Disk>(partition: &Partition<D>, epoch: LeaderEpoch) -> bool {
    partition.role() == Role::Follower && partition.leader_epoch() == epoch && !partition.lacks_records()
}

/// Holds the partitions of one core, indexed by key and by slot.
pub struct PartitionTable<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) state: RefCell<Partitions<D>>,
}

/// The mutable state of the [`PartitionTable`].
pub(crate) struct Partitions<D: Disk> {
    /// Partitions by slot. Slots are never reused, so a frame in flight cannot refer to the wrong partition.
    pub(super) partitions: Vec<Option<Box<Partition<D>>>>,
    pub(super) observed: ObservedLogs,
    pub(super) by_key: FxHashMap<PartitionKey, u32>,
    /// Partitions that moved to another core. Their last state stays in this core's checkpoints until the new core's
    /// checkpoints include them.
    pub(super) moved_away: BTreeMap<PartitionKey, MovedPartition>,
    pub(super) shared: SharedSettings,
    pub(super) changes: PartitionChanges,
    pub(super) producer_budget: ProducerBudget,
    /// Whether any partition is or was corrupt, quarantined or offline. While this is false, scans for such
    /// partitions are skipped.
    pub(super) had_unhealthy_partitions: bool,
    /// The slots and locks of partitions that were removed while locked. Entries whose locks have been released are
    /// dropped when the next partition is removed.
    pub(super) removed_locks: Vec<(u32, PartitionLocks)>,
}

/// A mutable borrow of the partitions, which reports their changes when it ends.
pub(in crate::shard) struct PartitionsMut<'a, D: Disk>(RefMut<'a, Partitions<D>>);

impl<D: Disk> Deref for PartitionsMut<'_, D> {
    type Target = Partitions<D>;

    fn deref(&self) -> &Partitions<D> {
        &self.0
    }
}

impl<D: Disk> DerefMut for PartitionsMut<'_, D> {
    fn deref_mut(&mut self) -> &mut Partitions<D> {
        &mut self.0
    }
}

impl<D: Disk> Drop for PartitionsMut<'_, D> {
    #[inline]
    fn drop(&mut self) {
        if self.observed.has_touched() {
            let table = &mut *self.0;
            table.observed.report_touched(&table.partitions);
        }
    }
}

impl<D: Disk> PartitionTable<D> {
    pub(in crate::shard) fn new(env: &Rc<ShardEnv<D>>) -> Rc<Self> {
        Rc::new(PartitionTable { env: Rc::clone(env), state: RefCell::new(Partitions::new()) })
    }

    /// Returns a partition's log statistics, or `None` if the shard does not host it.
    #[must_use]
    pub fn log_stats(&self, key: PartitionKey) -> Option<LogStats> {
        let table = self.state.borrow();
        let partition = table.by_key(key)?;
        let (bytes_in, records_in) = partition.appends().totals;
        Some(LogStats {
            start: partition.offsets().log_start(),
            end: partition.offsets().high_watermark(),
            bytes: partition.head().bytes(),
            bytes_in,
            records_in,
        })
    }

    /// The size of a partition's log in bytes, including batches not yet written to segments. `None` if the shard does
    /// not host the partition.
    #[must_use]
    pub fn log_bytes(&self, key: PartitionKey) -> Option<u64> {
        self.state.borrow().by_key(key).map(|p| p.head().bytes())
    }

    /// Borrows a partition hosted by this shard.
    ///
    /// # Errors
    /// [`FetchError::UnknownPartition`].
    #[inline]
    pub(in crate::shard) fn hosted(&self, key: PartitionKey) -> Result<Ref<'_, Partition<D>>, FetchError> {
        let hosted = Ref::filter_map(self.state.borrow(), |table| table.by_key(key));
        hosted.map_err(|_| FetchError::UnknownPartition)
    }

    /// Returns the offsets that currently limit reads of the partition.
    ///
    /// # Errors
    /// The shard does not host the partition. A core that cannot write its journal still serves reads.
    pub fn bounds(&self, key: PartitionKey) -> Result<LogBounds, FetchError> {
        self.state.borrow().bounds(key)
    }

    /// The latest known leader epoch of a partition.
    #[must_use]
    pub fn leader_epoch(&self, key: PartitionKey) -> Option<LeaderEpoch> {
        self.state.borrow().by_key(key).map(|partition| partition.leader_epoch())
    }

    /// The journal lane that holds a partition's latest entries.
    #[must_use]
    #[inline]
    pub fn lane(&self, key: PartitionKey) -> Lane {
        self.state.borrow().by_key(key).map_or(Lane::Durable, |partition| partition.journal().lane())
    }

    /// Borrows the partitions. The borrow must end before the next await.
    pub(in crate::shard) fn borrow(&self) -> Ref<'_, Partitions<D>> {
        self.state.borrow()
    }

    /// Borrows the partitions mutably. The borrow must end before the next await.
    pub(in crate::shard) fn borrow_mut(&self) -> PartitionsMut<'_, D> {
        PartitionsMut(self.state.borrow_mut())
    }

    /// Asserts the invariants that hold at every await point.
    pub(in crate::shard) fn check(&self) {
        let state = self.state.borrow();
        assert!(state.by_key.len() <= state.partitions.len(), "every partition must have a slot");
    }

    /// Asserts the invariants that this component maintains for a partition.
    pub(in crate::shard) fn check_partition(&self, partition: &Partition<D>) {
        partition.check();
        self.state.borrow().check_observed(partition);
        assert!(
            self.state.borrow().had_unhealthy_partitions || !partition.is_unhealthy(),
            "{} is unhealthy, but the shard-wide flag is not set",
            partition.key()
        );
    }
}

impl<D: Disk> Partitions<D> {
    fn new() -> Self {
        Partitions {
            partitions: Vec::new(),
            observed: ObservedLogs::default(),
            by_key: FxHashMap::default(),
            moved_away: BTreeMap::new(),
            shared: SharedSettings::default(),
            changes: PartitionChanges::default(),
            producer_budget: ProducerBudget::for_recovery(),
            had_unhealthy_partitions: false,
            removed_locks: Vec::new(),
        }
    }

    /// Iterates over the partitions, from `slot` on, that must be written to their segments before a checkpoint can
    /// cover the journal frames up to `included`.
    pub(in crate::shard) fn unwritten_partitions(
        &self,
        slot: usize,
        included: u64,
    ) -> impl Iterator<Item = (usize, &Partition<D>)> {
        let rest = self.partitions.iter().enumerate().skip(slot);
        rest.filter_map(move |(slot, p)| {
            Some((slot, p.as_deref().filter(|p| p.blocks_checkpoint(included))?))
        })
    }

    /// Returns the error for a partition that this shard does not host.
    pub(in crate::shard) fn not_hosted_error(&self, key: PartitionKey) -> FetchError {
        if self.moved_away.contains_key(&key) { FetchError::Moved } else { FetchError::UnknownPartition }
    }

    pub(in crate::shard) fn bounds(&self, key: PartitionKey) -> Result<LogBounds, FetchError> {
        self.by_key(key).map(LogBounds::of).ok_or_else(|| self.not_hosted_error(key))
    }

    /// Returns the partition that a segment copied from the leader belongs to, if the copy is still valid and starts
    /// at that partition's log end offset.
    pub(in crate::shard) fn segment_copy_target(&self, copied: &IncomingSegment<D>) -> Option<&Partition<D>> {
        let (slot, generation, epoch) = copied.started_under;
        let partition = self.partitions.get(slot as usize)?.as_deref()?;
        let is_contiguous =
            partition.log_end() == copied.index.base() && partition.head().active().bytes == 0;
        (is_contiguous && partition.generation() == generation && accepts_segment_copy(partition, epoch))
            .then_some(partition)
    }

    pub(in crate::shard) fn schedule_orphan_cleanup(&mut self, key: PartitionKey) {
        if let Some(partition) = self.slot(key).and_then(|slot| self.partition(slot)) {
            partition.schedule_mut().request_orphan_cleanup();
        }
    }

    /// A segment file whose contents are uncertain after a failed flush, if there is one.
    pub(in crate::shard) fn suspect_segment(&self) -> Option<FileName> {
        let mut suspects = self.partitions.iter().flatten().filter(|p| p.health().needs_rewrite());
        suspects.next().map(|p| p.segment_file(SegmentFile::Log))
    }

    /// The key of the partition in `slot`, if it is still hosted.
    pub(in crate::shard) fn key_of(&self, slot: u32) -> Option<PartitionKey> {
        self.partitions.get(slot as usize)?.as_deref().map(|p| p.key())
    }

    #[inline]
    pub(in crate::shard) fn slot(&self, key: PartitionKey) -> Option<u32> {
        self.by_key.get(&key).copied()
    }

    /// Calls `load` for the partitions in `slots`, in a loop that is short enough for their cache misses to overlap.
    #[inline]
    pub(in crate::shard) fn prefetch(
        &self,
        slots: impl IntoIterator<Item = u32>,
        load: impl Fn(&Partition<D>),
    ) {
        for slot in slots {
            if let Some(Some(partition)) = self.partitions.get(slot as usize) {
                load(partition);
            }
        }
    }

    /// Calls [`Partition::evict_tail`] if the partition is still hosted. Eviction changes nothing that observers see, so
    /// they are not checked.
    pub(in crate::shard) fn evict_tail(&mut self, slot: u32, sequence: u64) -> bool {
        self.partitions[slot as usize].as_deref_mut().is_none_or(|p| p.evict_tail(sequence))
    }

    /// Returns the partition's log end if frame `sequence` still lacks it; the caller must then add it to the frame. This
    /// changes nothing that observers see.
    pub(in crate::shard) fn claim_log_end(&mut self, slot: u32, lane: Lane, sequence: u64) -> Option<LogEnd> {
        self.partitions.get_mut(slot as usize)?.as_deref_mut()?.claim_log_end(lane, sequence)
    }

    pub(in crate::shard) fn partition(&mut self, slot: u32) -> Option<&mut Partition<D>> {
        self.observed.touch(slot);
        self.partitions.get_mut(slot as usize)?.as_deref_mut()
    }

    pub(in crate::shard) fn by_key(&self, key: PartitionKey) -> Option<&Partition<D>> {
        self.partitions.get(*self.by_key.get(&key)? as usize)?.as_deref()
    }

    /// Partitions that are corrupt, quarantined or offline.
    pub(in crate::shard) fn unhealthy_partitions(&self) -> impl Iterator<Item = &Partition<D>> {
        let candidates = if self.had_unhealthy_partitions { &self.partitions[..] } else { &[] };
        candidates.iter().flatten().map(|partition| &**partition).filter(|partition| partition.is_unhealthy())
    }

    pub(in crate::shard) fn insert(&mut self, partition: Partition<D>) -> u32 {
        let slot = self.partitions.len() as u32;
        let before = self.by_key.insert(partition.key(), slot);
        assert!(before.is_none(), "partition {} is already hosted", partition.key());
        self.had_unhealthy_partitions |= partition.is_unhealthy();
        self.partitions.push(Some(Box::new(partition)));
        self.track_producers(slot, ProducerTally::default());
        slot
    }

    /// Prepares the recovered partitions for serving.
    pub(in crate::shard) fn finish_recovery(&mut self) {
        for partition in self.partitions.iter_mut().flatten() {
            partition.finish_recovery();
            self.had_unhealthy_partitions |= partition.is_unhealthy();
        }
    }

    /// All slots in order. The slot of a removed partition is `None`.
    pub(in crate::shard) fn slots(&self) -> &[Option<Box<Partition<D>>>] {
        &self.partitions
    }

    pub(in crate::shard) fn iter(&self) -> impl Iterator<Item = &Partition<D>> {
        self.partitions.iter().filter_map(Option::as_deref)
    }

    pub(in crate::shard) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Partition<D>> {
        self.observed.touch_all();
        self.partitions.iter_mut().filter_map(Option::as_deref_mut)
    }

    pub(in crate::shard) fn keys(&self) -> impl Iterator<Item = PartitionKey> {
        self.by_key.keys().copied()
    }

    /// The number of hosted partitions.
    pub(in crate::shard) fn count(&self) -> usize {
        self.by_key.len()
    }

    /// Removes a partition. Its slot stays locked until the tasks that hold its locks release them.
    pub(in crate::shard) fn remove(&mut self, key: PartitionKey) -> Option<(u32, Box<Partition<D>>)> {
        let slot = self.by_key.remove(&key)?;
        self.observed.touch(slot);
        let partition =
            self.partitions[slot as usize].take().expect("by_key contains only hosted partitions");
        self.removed_locks.retain(|(_, locks)| locks.is_any_held());
        if partition.locks().is_any_held() {
            self.removed_locks.push((slot, partition.locks().clone()));
        }
        self.note_removed(key);
        Some((slot, partition))
    }

    pub(in crate::shard) fn shared_settings(&mut self) -> &mut SharedSettings {
        &mut self.shared
    }

    /// Must be called when a partition becomes corrupt, quarantined or offline.
    pub(in crate::shard) fn note_unhealthy(&mut self) {
        self.had_unhealthy_partitions = true;
    }

    /// Whether the partition has moved to another core.
    pub(in crate::shard) fn has_moved(&self, key: PartitionKey) -> bool {
        self.moved_away.contains_key(&key)
    }

    /// Whether the partition has moved to another core after its whole log was committed.
    pub(in crate::shard) fn has_moved_committed(&self, key: PartitionKey) -> bool {
        self.moved_away.get(&key).is_some_and(|moved| moved.is_committed)
    }

    /// Records that a partition has moved to another core. If `last` is given, it is the partition's final state on
    /// this core, and this core's checkpoints continue to include that state.
    pub(in crate::shard) fn note_moved(
        &mut self,
        key: PartitionKey,
        last: Option<Box<PartitionState>>,
        is_committed: bool,
    ) {
        self.moved_away.insert(key, MovedPartition { last, is_committed });
    }

    pub(in crate::shard) fn clear_moved(&mut self, key: PartitionKey) {
        self.moved_away.remove(&key);
    }

    /// The last states of moved partitions that checkpoints must still include.
    pub(in crate::shard) fn moved_states(&self) -> impl Iterator<Item = &PartitionState> {
        self.moved_away.values().filter_map(|moved| moved.last.as_deref())
    }

    pub(in crate::shard) fn drop_moved_states(&mut self) {
        self.moved_away.values_mut().for_each(|moved| moved.last = None);
    }
}

/// The remains of a partition on a core that it has left.
pub(super) struct MovedPartition {
    last: Option<Box<PartitionState>>,
    /// Whether the whole log was committed when the partition left. That is certain only for a sole replica.
    is_committed: bool,
}
