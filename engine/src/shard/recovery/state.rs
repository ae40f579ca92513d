//! What a recovery has in memory: the journals that it replays, and the shards that it replays them into.

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::{FxHashMap, FxHashSet};

use super::error::{LossPolicy, RecoveryError};
use super::report::RecoveryReport;
use crate::base::{Bug, CoreId, Now, Offset, PartitionKey, planted};
use crate::io::{Disk, FileName};
use crate::partition::assignment::HostedPartition;
use crate::partition::stored::PartitionState;
use crate::shard::checkpoint::format::Checkpoint;
use crate::shard::checkpoint::newest::Newest;
use crate::shard::cleaner::swap::recover_swaps;
use crate::shard::settings::CoreState;
use crate::shard::state::Shard;

/// A recovery: of one core, or of all that ever ran.
pub(super) struct Recovery<D: Disk> {
    pub(super) disk: D,
    /// The shards of the cores that are recovered.
    pub(super) shards: BTreeMap<CoreId, Shard<D>>,
    pub(super) owner: FxHashMap<PartitionKey, CoreId>,
    /// Cores whose journals are replayed, with what their checkpoint says.
    pub(super) old: BTreeMap<CoreId, Checkpoint>,
    /// Those of them whose newer checkpoint may be lost.
    pub(super) older: BTreeSet<CoreId>,
    /// The core whose checkpoint or journal each partition was found in.
    pub(super) old_owner: FxHashMap<PartitionKey, CoreId>,
    /// Partitions that an earlier start moved, and was cut, with cores that they were on before.
    pub(super) leftovers: Vec<(PartitionKey, CoreId)>,
    pub(super) sequence_max: u64,
    /// The last frame that counts, of the core whose journal ends first.
    pub(super) sequence_reached: u64,
    /// Frames that fit a journal file at most.
    pub(super) frames_max: u64,
    /// A journal file that failed holds frames that do not count, or one was kept aside unread.
    pub(super) has_void: bool,
    pub(super) incarnation_max: u64,
    /// Journal and swap files with damage, or that cannot be read in places, which are kept aside.
    pub(super) damaged: BTreeSet<FileName>,
    /// Cores whose directories hold such files already.
    pub(super) keeps_damaged: BTreeSet<CoreId>,
    /// Partitions whose log ended at an extent that was not completely written, or at one of a relaxed
    /// topic's batches that was not flushed.
    pub(super) ended: FxHashSet<PartitionKey>,
    /// Where those of them go on whose end lies below their log start.
    pub(super) starts: FxHashMap<PartitionKey, Offset>,
    /// Files that tell what compaction was at; it is done, and the new checkpoints say so.
    pub(super) swaps: Vec<FileName>,
    /// Partitions whose state came from a journal: a cut may have left files behind their ends.
    pub(super) restated: Vec<PartitionKey>,
    /// A journal has the state of a partition that was to come to its core, and did not.
    pub(super) has_strays: bool,
    /// Why any partition may lack records, for each core whose recovery continued after such an error.
    pub(super) losses: BTreeMap<CoreId, RecoveryError>,
    pub(super) report: RecoveryReport,
}

impl<D: Disk> Recovery<D> {
    /// What a core's journal says of whole partitions replaces what is known of them, where it is newer.
    pub(super) fn restate(&mut self, core: CoreId, states: Vec<PartitionState>) {
        for state in states {
            let key = state.key;
            let Some(owner) = self.owner.get(&key) else {
                self.has_strays = true;
                continue;
            };
            let mut shard = self.shards[owner].inner.state.borrow_mut();
            let Some(slot) = shard.slot(key) else { continue };
            let Some(partition) = shard.partition(slot) else { continue };
            if state.generation <= partition.generation {
                continue;
            }
            let before = self.old_owner.insert(key, core);
            self.leftovers.extend(before.map(|core| (key, core)));
            *partition = partition.renewed(state);
            self.restated.push(key);
            self.report.states += 1;
        }
    }

    /// Goes on from the checkpoints of the cores `old`, and gives each partition to the one of the cores `new` that it
    /// is hosted on.
    pub(super) async fn assemble(
        disk: &D,
        hosted: impl Iterator<Item = HostedPartition>,
        old: BTreeMap<CoreId, Newest>,
        new: impl IntoIterator<Item = CoreId>,
        policy: LossPolicy,
        now: Now,
    ) -> Result<Self, RecoveryError> {
        let (mut checkpoints, mut older, mut passed_over) = (BTreeMap::new(), BTreeSet::new(), 0);
        let mut losses = BTreeMap::new();
        for (core, newest) in old {
            losses.extend(newest.loss.map(|loss| (core, loss)));
            if newest.may_be_older {
                older.insert(core);
            }
            passed_over += u64::from(newest.passed_over);
            checkpoints.insert(core, newest.checkpoint.unwrap_or_default());
        }
        let mut old = checkpoints;
        let mut states: FxHashMap<PartitionKey, (CoreId, PartitionState)> = FxHashMap::default();
        let mut leftovers = Vec::new();
        for (core, checkpoint) in &mut old {
            for state in checkpoint.partitions.drain(..) {
                let key = state.key;
                let newer = states.get(&key).is_none_or(|(_, held)| held.generation < state.generation);
                let older =
                    if newer { states.insert(key, (*core, state)).map(|held| held.0) } else { Some(*core) };
                leftovers.extend(older.map(|core| (key, core)));
            }
        }
        let swaps = recover_swaps(disk, old.keys().copied(), &mut states, policy).await?;
        let numbers = |f: fn(&Checkpoint) -> u64| old.values().map(f).max().unwrap_or(0);
        let sequence_max = numbers(|c| c.next_sequence.max(1) - 1);
        let incarnation_max = numbers(|c| c.incarnation);

        let mut owner = FxHashMap::default();
        let mut old_owner = FxHashMap::default();
        let mut by_core: BTreeMap<CoreId, Vec<(HostedPartition, PartitionState)>> =
            new.into_iter().map(|core| (core, Vec::new())).collect();
        for partition in hosted {
            owner.insert(partition.key, partition.core);
            let state = match states.remove(&partition.key) {
                Some((_, state)) if planted(Bug::ReuseOffsets) && state.segments.bytes() == 0 => {
                    PartitionState::new(partition.key, partition.leader_epoch)
                }
                Some((before, state)) => {
                    old_owner.insert(partition.key, before);
                    state
                }
                None => PartitionState::new(partition.key, partition.leader_epoch),
            };
            let on_core = by_core.get_mut(&partition.core).expect("hosted on a core that is recovered");
            on_core.push((partition, state));
        }
        let shards = by_core.into_iter().map(|(core, partitions)| {
            let state = CoreState {
                core,
                next_sequence: 1,
                incarnation: 0,
                checkpoint_generation: old.get(&core).map_or(0, |c| c.generation),
                partitions,
            };
            (core, Shard::assemble(disk.clone(), state, now))
        });
        Ok(Recovery {
            disk: disk.clone(),
            shards: shards.collect(),
            owner,
            old,
            older,
            old_owner,
            leftovers,
            sequence_max,
            sequence_reached: u64::MAX,
            frames_max: 0,
            has_void: false,
            incarnation_max,
            damaged: swaps.corrupt.into_iter().collect(),
            keeps_damaged: BTreeSet::new(),
            ended: FxHashSet::default(),
            starts: FxHashMap::default(),
            swaps: swaps.finished,
            restated: Vec::new(),
            has_strays: false,
            losses,
            report: RecoveryReport { passed_over, ..RecoveryReport::default() },
        })
    }
}
