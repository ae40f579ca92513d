//! Checks each replica's segments and backlog against its checkpointed state, from file lengths alone.

use std::collections::{BTreeMap, BTreeSet};

use base::io::{Disk, DiskFault, DiskResult, FileName, join_all_boxed};
use base::{CoreId, Offset, PartitionKey};
use rustc_hash::FxHashMap;

use super::discrepancy::{Discrepancy, DiscrepancyKind};
use super::journaled::JournaledChanges;
use super::shards::ShardCheck;
use crate::log::cleaner::{SWAP_BYTES_MAX, Swap};
use crate::log::names::{DELETED_SUFFIX, PARTITION_METADATA, SegmentFile};
use crate::log::segments::Segment;
use crate::partition::stored::PartitionState;
use crate::shard::maintenance::cleaner::swap::swap_file;
use crate::shard::startup::recovery::error::{LossPolicy, RecoveryError};
use crate::shard::write::checkpoint::newest::NewestCheckpoint;

/// The number of files whose lengths one disk operation looks up. It is small enough that concurrent lookups finish
/// before the I/O timeout, even with one seek per file.
const FILES_PER_LOOKUP: usize = 256;

const CONCURRENT_LOOKUPS: usize = 4;

/// The most lost journal files that are reported for one replica. Thousands of replicas may share thousands of files.
const LOST_JOURNALS_PER_REPLICA_MAX: usize = 256;

/// A replica whose files lack records.
#[derive(Debug, Default)]
pub(crate) struct IncompleteReplica {
    /// The files that differ from what was recorded. Never empty.
    pub(crate) discrepancies: Vec<Discrepancy>,
    /// Whether a new checkpoint would drop records, because the journal has batches for the affected files or no
    /// partition state describes those files.
    pub(crate) blocks_recovery: bool,
    /// The core whose journal holds the replica's deferred ranges, if it has any.
    pub(crate) backlog_core: Option<CoreId>,
    /// Whether recovery must discard the replica's state, because compaction may have replaced the files it describes.
    pub(crate) has_outdated_state: bool,
}

pub(crate) type IncompleteReplicas = BTreeMap<PartitionKey, IncompleteReplica>;

/// Decides whether a replica may be replayed if its core has lost both checkpoints.
pub(crate) struct ReplayGuard {
    pub(crate) core: CoreId,
    /// Whether the replica is replayed unless its state or its files show signs of an earlier compaction.
    pub(crate) replays_if_uncompacted: bool,
}

pub(crate) type GuardedReplicas = BTreeMap<PartitionKey, ReplayGuard>;

/// The checkpoints, journal summaries and compaction swaps against which the replicas of one log directory are
/// checked.
pub(super) struct ReplicaCheck<'a, D> {
    disk: &'a D,
    shards: &'a BTreeMap<CoreId, ShardCheck>,
    checkpointed: FxHashMap<PartitionKey, (CoreId, &'a PartitionState)>,
    has_corrupt_checkpoints: bool,
    /// The cores that had a checkpoint, but have no valid one left.
    without_checkpoint: BTreeSet<CoreId>,
    guarded: &'a GuardedReplicas,
    /// Compactions that were committed, and whose file renames recovery will complete.
    swaps: Vec<Swap>,
    journaled: JournaledChanges,
}

impl<'a, D: Disk> ReplicaCheck<'a, D> {
    pub(super) async fn new(
        disk: &'a D,
        checkpoints: &'a BTreeMap<CoreId, NewestCheckpoint>,
        shards: &'a BTreeMap<CoreId, ShardCheck>,
        guarded: &'a GuardedReplicas,
    ) -> DiskResult<Self> {
        let (mut checkpointed, mut swaps) = (FxHashMap::default(), Vec::new());
        for (&core, newest) in checkpoints {
            for state in newest.checkpoint.iter().flat_map(|checkpoint| &checkpoint.partitions) {
                let known = checkpointed.entry(state.key).or_insert((core, state));
                if known.1.generation < state.generation {
                    *known = (core, state);
                }
            }
            match disk.read_small(&swap_file(core), SWAP_BYTES_MAX).await {
                // Ignore an unreadable `swap` file here, because recovery reports it.
                Err(error) if matches!(error.fault, DiskFault::Io | DiskFault::TooLarge) => {}
                read => swaps.extend(read?.and_then(|bytes| Swap::decode(&bytes).ok())),
            }
        }
        swaps.retain(|swap| swap.segment.is_some());
        let has_corrupt_checkpoints = checkpoints.values().any(|newest| newest.loss.is_some());

        let has_lost_files = |core: &CoreId| shards.get(core).is_some_and(|shard| !shard.lost.is_empty());
        let without_checkpoint = checkpoints
            .iter()
            .filter(|(_, newest)| newest.checkpoint.is_none())
            .filter(|(core, newest)| newest.loss.is_some() || has_lost_files(core))
            .map(|(core, _)| *core)
            .collect();

        Ok(ReplicaCheck {
            disk,
            shards,
            checkpointed,
            has_corrupt_checkpoints,
            without_checkpoint,
            guarded,
            swaps,
            journaled: JournaledChanges::default(),
        })
    }

    /// Returns the `hosted` replicas whose files lack records, and the partitions that have state entries in a
    /// journal. A journal is read only if it has state entries or may explain a missing or short file.
    pub(super) async fn run(
        mut self,
        hosted: &[PartitionKey],
        policy: LossPolicy,
    ) -> Result<(IncompleteReplicas, BTreeSet<PartitionKey>), RecoveryError> {
        let with_states = self.shards.iter().filter(|(_, shard)| shard.has_states).map(|(core, _)| *core);
        self.read_journals(with_states.collect(), policy).await?;
        let mut incomplete = self.compare(hosted).await?;
        let owners = incomplete.keys().filter_map(|key| Some(self.state(*key)?.0)).collect();
        // Read the journals of the replicas' own cores first, then all journals, because a replica may have moved to
        // another core since its checkpoint.
        for cores in [owners, self.shards.keys().copied().collect()] {
            if !incomplete.is_empty() {
                self.read_journals(cores, policy).await?;
                incomplete = self.compare(&incomplete.into_keys().collect::<Vec<_>>()).await?;
            }
        }
        for (key, replica) in &incomplete {
            assert!(!replica.discrepancies.is_empty(), "{key}: an incomplete replica names no file");
            assert!(
                replica.backlog_core.is_none_or(|core| self.shards.contains_key(&core)),
                "{key}: the backlog is in a shard that was not checked"
            );
        }
        Ok((incomplete, self.journaled.states.into_keys().collect()))
    }

    async fn read_journals(
        &mut self,
        cores: BTreeSet<CoreId>,
        policy: LossPolicy,
    ) -> Result<(), RecoveryError> {
        for core in cores {
            self.journaled.read(self.disk, core, &self.shards[&core].coverage, policy).await?;
        }
        Ok(())
    }

    /// The state from which recovery continues a partition, and the core that stored it.
    fn state(&self, key: PartitionKey) -> Option<(CoreId, &PartitionState)> {
        let journaled = self.journaled.states.get(&key).map(|(core, state)| (*core, state));
        journaled
            .into_iter()
            .chain(self.checkpointed.get(&key).copied())
            .max_by_key(|(_, state)| state.generation)
    }

    /// Returns the replicas whose known state may predate a compaction. Only a core's checkpoints record the new
    /// segments. Without them, the journal or a former core may describe files that have been replaced.
    async fn outdated_replicas(&self, keys: &[PartitionKey]) -> DiskResult<BTreeSet<PartitionKey>> {
        let is_lost = |core: CoreId| self.without_checkpoint.contains(&core);
        let (mut outdated, mut closed) = (BTreeSet::new(), Vec::new());
        for &key in keys {
            let Some(guard) = self.guarded.get(&key) else { continue };
            let (lacks_checkpoint, state) = match self.state(key) {
                Some((stored_by, state)) => (is_lost(guard.core) || is_lost(stored_by), Some(state)),
                None => (is_lost(guard.core) && self.journaled.creates(key), None),
            };
            if !lacks_checkpoint {
                continue;
            }

            let is_swapping = self.swaps.iter().any(|swap| swap.key == key);
            if guard.replays_if_uncompacted && !is_swapping && state.is_none_or(|state| !state.gaps) {
                closed.extend(self.journaled.closed_segments(key, state));
            } else {
                outdated.insert(key);
            }
        }

        // Compaction may have been enabled and disabled again since the state was stored. It then shortened or removed
        // a closed segment. A segment that was not written before a crash looks the same, and salvage handles both.
        for part in closed.chunks(FILES_PER_LOOKUP) {
            outdated.extend(self.lost_segments(part).await?.into_iter().map(|(key, _)| key));
        }
        Ok(outdated)
    }

    async fn compare(&self, keys: &[PartitionKey]) -> DiskResult<IncompleteReplicas> {
        let outdated = self.outdated_replicas(keys).await?;
        let (mut found, mut expected, mut unlisted) = (Vec::new(), Vec::new(), outdated.clone());
        for &key in keys {
            match self.state(key) {
                // An empty, quarantined state is the result of a lost checkpoint and describes no files, so treat it
                // like a missing state.
                Some((core, state)) if !state.quarantined || state.segments.end() > Offset::ZERO => {
                    let needed = state.segments.iter().filter(|segment| self.is_needed(state, segment.base));
                    expected.extend(needed.filter_map(|s| Some((key, s.base, minimum_length(state, s)?))));
                    found.extend(self.lost_backlog(core, state).map(|lost| (key, lost.clone())));
                }
                None if self.journaled.creates(key) => {}
                _ => unlisted.extend([key]),
            }
        }
        for group in expected.chunks(FILES_PER_LOOKUP * CONCURRENT_LOOKUPS) {
            for lost in
                join_all_boxed(group.chunks(FILES_PER_LOOKUP).map(|part| self.lost_segments(part))).await
            {
                found.extend(lost?);
            }
        }
        found.extend(self.unlisted_segments(&unlisted).await?);

        let mut incomplete = IncompleteReplicas::new();
        for (key, discrepancy) in found {
            let replica =
                incomplete.entry(key).or_insert_with(|| self.describe(key, outdated.contains(&key)));
            if replica.has_outdated_state && discrepancy.kind == DiscrepancyKind::Unlisted {
                // Report this cause first, because it also explains files that seem to be missing or too short.
                let cause = Discrepancy { kind: DiscrepancyKind::MaybeCompacted, ..discrepancy };
                replica.discrepancies.insert(0, cause);
            } else {
                replica.discrepancies.push(discrepancy);
            }
        }
        Ok(incomplete)
    }

    fn describe(&self, key: PartitionKey, has_outdated_state: bool) -> IncompleteReplica {
        let Some((core, state)) = self.state(key).filter(|_| !has_outdated_state) else {
            // If a checkpoint is corrupt, recovery can proceed, because it quarantines the replica itself and keeps
            // the old files.
            return IncompleteReplica {
                blocks_recovery: !self.has_corrupt_checkpoints,
                has_outdated_state,
                ..Default::default()
            };
        };
        IncompleteReplica {
            discrepancies: Vec::new(),
            blocks_recovery: !state.quarantined && self.journaled.extends(state),
            backlog_core: (!state.deferred.is_empty()).then_some(core),
            has_outdated_state,
        }
    }

    /// Whether the segment at `base` must still exist, because neither retention nor compaction can have removed it.
    fn is_needed(&self, state: &PartitionState, base: Offset) -> bool {
        let end = state.segments.end_of(base);
        end > state.log_start
            && !self.journaled.is_deleted(state.key, state.generation, (base, end))
            && !self.swaps.iter().any(|swap| swap.key == state.key && (swap.base..swap.end).contains(&base))
    }

    fn lost_backlog(&self, core: CoreId, state: &PartitionState) -> impl Iterator<Item = &Discrepancy> {
        let lost = &self.shards[&core].lost_backlog;
        let ranges = state.deferred.as_slice().iter();
        let needed = ranges.filter(|range| !lost.is_empty() && self.is_needed(state, range.segment));
        let spanned = needed.flat_map(|range| lost.range(range.first.incarnation..=range.last.incarnation));
        spanned.take(LOST_JOURNALS_PER_REPLICA_MAX).collect::<BTreeMap<_, _>>().into_values()
    }

    /// Finds the segment files that are missing or too short. `expected` has the partition, base offset and minimum
    /// length of each segment.
    async fn lost_segments(
        &self,
        expected: &[(PartitionKey, Offset, u64)],
    ) -> DiskResult<Vec<(PartitionKey, Discrepancy)>> {
        let name = |key, base| FileName::partition_dir(key).join(SegmentFile::Log.name(base));
        let lengths =
            self.disk.lengths(expected.iter().map(|&(key, base, _)| name(key, base)).collect()).await?;
        let lost = expected.iter().zip(lengths).filter_map(|(&(key, base, bytes), found)| {
            let kind = DiscrepancyKind::of_length(found, bytes)?;
            Some((key, Discrepancy { file: name(key, base), kind }))
        });
        Ok(lost.collect())
    }

    /// Finds the first segment of each partition that has files but no state.
    async fn unlisted_segments(
        &self,
        keys: &BTreeSet<PartitionKey>,
    ) -> DiskResult<Vec<(PartitionKey, Discrepancy)>> {
        let (mut found, may_be_new) = (Vec::new(), self.may_have_new_partitions());
        for topic in keys.iter().map(|key| key.topic).collect::<BTreeSet<_>>() {
            for dir in self.disk.list(&FileName::topic_dir(topic)).await? {
                let key = dir.name.base().parse().ok().map(|index| PartitionKey { topic, index });
                let Some(key) = key.filter(|key| dir.is_dir && keys.contains(key)) else { continue };
                let entries = self.disk.list(&dir.name).await?;
                // Only a clean shutdown writes `partition.metadata`, so a partition that has this file is not new.
                let was_closed = entries.iter().any(|entry| entry.name.base() == PARTITION_METADATA);
                if may_be_new && !was_closed && self.state(key).is_none() {
                    continue;
                }
                let first = entries.into_iter().find(|entry| {
                    // During a compaction swap, the only segment with data may have a temporary name.
                    let name = entry.name.base().trim_end_matches(DELETED_SUFFIX);
                    entry.len > 0 && matches!(SegmentFile::parse(name), Some((_, SegmentFile::Log)))
                });
                found.extend(
                    first.map(|entry| {
                        (key, Discrepancy { file: entry.name, kind: DiscrepancyKind::Unlisted })
                    }),
                );
            }
        }
        Ok(found)
    }

    /// Whether a crash can explain why a partition has files but is in no checkpoint. That is the case if the
    /// journals are known to be complete, or if the partition's first frames may have been unflushed or corrupt.
    fn may_have_new_partitions(&self) -> bool {
        let shards = || self.shards.values();
        let is_complete = shards().all(|shard| shard.is_current) && shards().any(|shard| shard.has_frames);
        let may_lack_frames =
            shards().any(|shard| shard.has_relaxed_lane) || !self.journaled.corrupt.is_empty();
        !self.has_corrupt_checkpoints
            && shards().all(|shard| shard.lost.is_empty())
            && (is_complete || may_lack_frames)
    }
}

/// Returns the minimum length of a segment's file, or `None` if the file need not exist. The file need not exist if
/// the checkpoint holds all of the segment's bytes, or if the segment's end is already quarantined as corrupt.
fn minimum_length(state: &PartitionState, segment: &Segment) -> Option<u64> {
    let is_active = segment.base == state.segments.active().base;
    let bytes = u64::from(segment.bytes) - if is_active { state.open.len() as u64 } else { 0 };
    let mut corrupt = state.corrupt_ranges.as_slice().iter().filter(|range| range.segment == segment.base);
    if bytes == 0 || corrupt.any(|range| u64::from(range.end_position) >= bytes) {
        return None;
    }
    Some(state.deferred.written_parts(segment.base, 0..bytes).last().map_or(0, |part| part.end))
}
