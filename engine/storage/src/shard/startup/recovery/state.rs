//! The in-memory state of a recovery: the journals to replay and the shards that receive their entries.

use std::collections::{BTreeMap, BTreeSet};

use base::io::{Disk, FileName};
use base::{Bug, CoreId, Now, Offset, PartitionKey, planted};
use rustc_hash::FxHashMap;

use super::coverage::{CheckpointCoverage, lane_position};
use super::error::{LossPolicy, RecoveryError};
use super::numbering::LaneNumbering;
use super::report::RecoveryReport;
use super::stray_filter::StrayFilter;
use crate::journal::{Lane, PerLane};
use crate::partition::assignment::HostedPartition;
use crate::partition::stored::PartitionState;
use crate::shard::components::Shard;
use crate::shard::context::settings::CoreState;
use crate::shard::maintenance::cleaner::swap::recover_swaps;
use crate::shard::startup::inventory::format::ShardInventory;
use crate::shard::startup::inventory::journaled::JournaledChanges;
use crate::shard::write::checkpoint::format::Checkpoint;
use crate::shard::write::checkpoint::newest::NewestCheckpoint;

/// A recovery in progress, either of one core or of all current and former cores.
pub(super) struct Recovery<D: Disk> {
    pub(super) disk: D,
    /// The shard of each core that is being recovered.
    pub(super) shards: BTreeMap<CoreId, Shard<D>>,
    pub(super) owner: FxHashMap<PartitionKey, CoreId>,
    /// The checkpoint of each core whose journal is replayed.
    pub(super) old_checkpoints: BTreeMap<CoreId, Checkpoint>,
    /// The part of each core's journal that its checkpoint covers, and that is therefore not replayed.
    pub(super) coverage: BTreeMap<CoreId, CheckpointCoverage>,
    /// The core whose checkpoint or journal each partition was found in.
    pub(super) old_owner: FxHashMap<PartitionKey, CoreId>,
    /// Partitions that their previous core still lists because a move was interrupted, each paired with that previous
    /// core.
    pub(super) stale_owners: Vec<(PartitionKey, CoreId)>,
    pub(super) numbering: PerLane<LaneNumbering>,
    /// Whether each lane of the journal being replayed has lost unflushed frames so far.
    pub(super) lost_unflushed: PerLane<bool>,
    /// Whether a failed journal file contains abandoned frames, or a file was set aside unread.
    pub(super) has_abandoned_frames: bool,
    /// Corrupt or partly unreadable journal and swap files, which will be set aside.
    pub(super) corrupt_files: BTreeSet<FileName>,
    /// Cores whose directories already contain files that were set aside.
    pub(super) cores_with_corrupt_files: BTreeSet<CoreId>,
    /// Partitions whose log ends early, at an incompletely written extent or at a lost unflushed batch of a relaxed
    /// topic. The value is the journal lane of that extent or batch.
    pub(super) ended: FxHashMap<PartitionKey, Lane>,
    /// The offset at which each `ended` partition resumes, if its recovered log ends below its log start offset.
    pub(super) resume_offsets: FxHashMap<PartitionKey, Offset>,
    /// The `swap` files of compactions that recovery has resolved. They are deleted after the new checkpoints.
    pub(super) swaps: Vec<FileName>,
    /// Partitions whose state came from a journal. A truncation may have left segment files beyond their log end.
    pub(super) restored_from_journal: Vec<PartitionKey>,
    /// Whether a core's journal has a state entry for a partition whose move to that core never completed.
    pub(super) has_orphaned_states: bool,
    /// For each core that recovered despite lost journal frames or checkpoints, the error that was tolerated. Any
    /// partition of that core may lack records.
    pub(super) losses: BTreeMap<CoreId, RecoveryError>,
    /// Whether missing files keep journaled records from being replayed. The other replicas may have lost the same
    /// files.
    pub(super) has_missing_files: bool,
    pub(super) strays: StrayFilter,
    /// The stray replicas that stay on their cores because their backlog does not fit on the disk.
    pub(super) kept_strays: BTreeMap<PartitionKey, CoreId>,
    /// The length of each segment file that a replayed extent refers to, if it exists.
    pub(super) extent_files: FxHashMap<FileName, Option<u64>>,
    /// A summary of the journals that were read before the replay, to check whether a missing file was deleted
    /// legitimately.
    pub(super) journaled: JournaledChanges,
    pub(super) report: RecoveryReport,
}

impl<D: Disk> Recovery<D> {
    /// Replaces partition states with the state entries from a core's journal, where those are newer.
    pub(super) fn apply_states(&mut self, core: CoreId, states: Vec<PartitionState>) {
        for state in states {
            let key = state.key;
            let Some(owner) = self.owner.get(&key) else {
                self.has_orphaned_states = true;
                continue;
            };
            let mut table = self.shards[owner].inner.table.borrow_mut();
            let Some(slot) = table.slot(key) else { continue };
            let Some(partition) = table.partition(slot) else { continue };
            if state.generation <= partition.generation() {
                continue;
            }
            let before = self.old_owner.insert(key, core);
            self.stale_owners.extend(before.map(|core| (key, core)));
            partition.replay_state(state);
            self.restored_from_journal.push(key);
            self.report.states += 1;
        }
    }

    /// Builds shards for the `new` cores from the checkpoints of the `old` cores, placing each partition on the core
    /// that now hosts it.
    pub(super) async fn assemble(
        disk: &D,
        hosted: impl Iterator<Item = HostedPartition>,
        strays: StrayFilter,
        old: BTreeMap<CoreId, NewestCheckpoint>,
        new: impl IntoIterator<Item = CoreId>,
        policy: LossPolicy,
        now: Now,
    ) -> Result<Self, RecoveryError> {
        let (mut checkpoints, mut coverage, mut passed_over) = (BTreeMap::new(), BTreeMap::new(), 0);
        let (mut losses, mut inventories) = (BTreeMap::new(), BTreeMap::new());
        for (core, newest) in old {
            assert!(newest.is_durable(), "recovering core {} from an unflushed checkpoint", core.0);
            inventories.extend(ShardInventory::read(disk, core).await?.map(|inventory| (core, inventory)));
            losses.extend(newest.loss.map(|loss| (core, loss)));
            passed_over += u64::from(newest.other_unreadable);
            let checkpoint = newest.checkpoint.unwrap_or_default();
            coverage.insert(core, CheckpointCoverage::of(&checkpoint, newest.may_be_older));
            checkpoints.insert(core, checkpoint);
        }
        let mut old = checkpoints;
        let mut states: FxHashMap<PartitionKey, (CoreId, PartitionState)> = FxHashMap::default();
        let mut leftovers = Vec::new();
        for (core, checkpoint) in &mut old {
            for state in checkpoint.partitions.drain(..) {
                let key = state.key;
                let newer = states.get(&key).is_none_or(|(_, known)| known.generation < state.generation);
                let older =
                    if newer { states.insert(key, (*core, state)).map(|known| known.0) } else { Some(*core) };
                leftovers.extend(older.map(|core| (key, core)));
            }
        }
        let hosted: Vec<HostedPartition> = hosted.collect();
        let lacks_checkpoint = |core| losses.contains_key(&core);
        let swaps =
            recover_swaps(disk, old.keys().copied(), lacks_checkpoint, &mut states, policy, &hosted).await?;
        let numbering = PerLane::from_fn(|lane| {
            // Continue above the sequence numbers and incarnations of lost journal files, because those files may be
            // restored later.
            let lost = losses.keys().filter_map(|core| inventories.get(core)?.lane_limit(lane));
            LaneNumbering::new(
                lane,
                old.values().filter_map(|checkpoint| lane_position(checkpoint, lane)).chain(lost),
            )
        });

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
            let on_core = by_core.get_mut(&partition.core).expect("the partition's core is being recovered");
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
            let shard = Shard::assemble(disk.clone(), state, now);
            shard.inner.journal.inventory.restore(inventories.remove(&core).unwrap_or_default().journals);
            (core, shard)
        });
        let mut recovery = Recovery {
            disk: disk.clone(),
            shards: shards.collect(),
            owner,
            old_checkpoints: old,
            coverage,
            old_owner,
            stale_owners: leftovers,
            numbering,
            lost_unflushed: PerLane::default(),
            has_abandoned_frames: false,
            corrupt_files: swaps.corrupt.into_iter().collect(),
            cores_with_corrupt_files: BTreeSet::new(),
            ended: FxHashMap::default(),
            resume_offsets: FxHashMap::default(),
            swaps: swaps.finished,
            restored_from_journal: Vec::new(),
            has_orphaned_states: false,
            has_missing_files: losses.values().any(|loss| matches!(loss, RecoveryError::Incomplete(_))),
            losses,
            strays,
            kept_strays: BTreeMap::new(),
            extent_files: FxHashMap::default(),
            journaled: JournaledChanges::default(),
            report: RecoveryReport { unreadable_skipped: passed_over, ..RecoveryReport::default() },
        };
        for (core, state) in BTreeMap::from_iter(states).values() {
            recovery.adopt_stray(*core, state).await?;
        }
        Ok(recovery)
    }
}
