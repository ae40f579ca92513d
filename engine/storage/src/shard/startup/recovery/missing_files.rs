//! Decides how recovery continues when files are missing, shortened or stale.
//!
//! A replica that is the only copy of its partition must stay unchanged, so that restoring the files brings every
//! record back. Recovery therefore fails wherever it would have to write to that replica or release its journal.

use std::collections::{BTreeMap, BTreeSet};

use base::io::{Disk, FileName};
use base::{CoreId, PartitionKey};

use super::error::{LossPolicy, RecoveryError};
use super::state::Recovery;
use super::strays::STRAY_SHARD;
use crate::journal::JournalEntry;
use crate::log::names::SegmentFile;
use crate::partition::assignment::HostedPartition;
use crate::partition::stored::PartitionState;
use crate::shard::startup::inventory::check::DirectoryCheck;
use crate::shard::startup::inventory::discrepancy::{DISCREPANCY_REMEDY, Discrepancy, DiscrepancyKind};
use crate::shard::startup::inventory::replicas::{IncompleteReplicas, ReplayGuard};
use crate::shard::write::checkpoint::newest::NewestCheckpoint;

/// The maximum number of incomplete replicas to log. A lost directory can affect thousands, and `ringlog log verify`
/// lists them all.
const REPLICAS_LOGGED_MAX: usize = 100;

/// Checks the directory for missing, shortened and stale files before recovery changes it, and records each shard's
/// losses in `checkpoints`. Returns the replicas that must stay offline, and the partitions that have state entries
/// in a journal.
pub(super) async fn check_files<D: Disk>(
    disk: &D,
    checkpoints: &mut BTreeMap<CoreId, NewestCheckpoint>,
    hosted: &[HostedPartition],
    has_other_copy: impl Fn(PartitionKey) -> bool,
    are_copies_confirmed: bool,
    policy: LossPolicy,
) -> Result<(IncompleteReplicas, BTreeSet<PartitionKey>), RecoveryError> {
    let is_only_copy = |key| policy == LossPolicy::Refuse || !has_other_copy(key);
    let keys: Vec<_> = hosted.iter().map(|partition| partition.key).collect();
    let check = DirectoryCheck::run(disk, checkpoints).await?;
    if let Some((_, lost)) = check.lost_files().next()
        && (policy == LossPolicy::Refuse || keys.iter().copied().any(is_only_copy))
    {
        return Err(RecoveryError::Incomplete(lost.clone()));
    }

    // An only copy cannot be rebuilt, so it is replayed unless that could overwrite compacted segments.
    let guard = |partition: &HostedPartition| ReplayGuard {
        core: partition.core,
        replays_if_uncompacted: is_only_copy(partition.key) && !partition.settings.cleanup.compacts(),
    };
    let guarded = hosted.iter().map(|partition| (partition.key, guard(partition))).collect();
    let (incomplete, with_states) =
        check.incomplete_replicas(disk, checkpoints, &keys, &guarded, policy).await?;
    let affected = hosted.iter().filter_map(|partition| Some((partition, incomplete.get(&partition.key)?)));
    for (partition, replica) in affected.clone() {
        let needs_journal =
            replica.blocks_recovery || replica.has_outdated_state || replica.backlog_core.is_some();
        // Moving the replica to another core would copy its deferred ranges to the segments, and write zeros in place
        // of the missing records.
        let needs_backfill = replica.backlog_core.is_some_and(|core| core != partition.core);
        if needs_backfill || needs_journal && is_only_copy(partition.key) {
            return Err(RecoveryError::Incomplete(replica.discrepancies[0].clone()));
        }
    }
    if !are_copies_confirmed && let Some(key) = keys.iter().find(|key| check.is_at_risk(&incomplete, **key)) {
        let lost =
            check.lost_files().next().map_or_else(|| &incomplete[key].discrepancies[0], |(_, lost)| lost);
        return Err(RecoveryError::Incomplete(lost.clone()));
    }
    let (offline, replicated): (Vec<_>, Vec<_>) =
        affected.partition(|(partition, _)| is_only_copy(partition.key));
    for (partition, replica) in offline.into_iter().chain(replicated).take(REPLICAS_LOGGED_MAX) {
        let outcome = if is_only_copy(partition.key) {
            "the partition is offline, because this is its only copy"
        } else {
            "the replica leaves the ISR until it is copied from an intact leader. If there is none"
        };
        tracing::error!(
            topic = partition.topic_name,
            partition = partition.key.index,
            incomplete_replicas = incomplete.len(),
            "{}; {outcome}: {DISCREPANCY_REMEDY}",
            replica.discrepancies[0]
        );
    }
    for (core, lost) in check.lost_files() {
        checkpoints
            .entry(core)
            .or_default()
            .loss
            .get_or_insert_with(|| RecoveryError::Incomplete(lost.clone()));
    }
    assert!(
        !keys.iter().any(|&key| check.is_at_risk(&incomplete, key) && is_only_copy(key)),
        "recovery would drop restorable records of an only copy"
    );
    check.forget_removed_shards(disk).await?;
    Ok((incomplete, with_states))
}

impl<D: Disk> Recovery<D> {
    /// Marks the replicas whose files lack records. Call it after the journal's state entries are applied, and before
    /// any batch is replayed.
    pub(super) fn mark_incomplete(&mut self, incomplete: &IncompleteReplicas) {
        for (&key, replica) in incomplete {
            if replica.has_outdated_state {
                self.discard_state(key);
            }
            if replica.blocks_recovery || replica.has_outdated_state {
                self.quarantine(key);
            }

            let Some(owner) = self.owner.get(&key) else { continue };
            let mut table = self.shards[owner].inner.table.borrow_mut();
            if let Some(partition) = table.slot(key).and_then(|slot| table.partition(slot)) {
                partition.health_mut().on_files_missing();
            }
        }
    }

    /// Empties a replica's state and leaves its files in place. Once it is quarantined, every later start also finds
    /// the files unlisted, until the replica has been rebuilt.
    fn discard_state(&self, key: PartitionKey) {
        let Some(owner) = self.owner.get(&key) else { return };
        let mut table = self.shards[owner].inner.table.borrow_mut();
        let Some(partition) = table.slot(key).and_then(|slot| table.partition(slot)) else { return };

        let empty = PartitionState {
            generation: partition.generation(),
            quarantined: partition.health().is_quarantined(),
            ..PartitionState::new(key, partition.leader_epoch())
        };
        partition.replay_state(empty);
    }

    /// Checks that the segment file of a journaled extent exists, because no checkpoint lists that extent yet. The
    /// file's directory entry was durable before the extent was written. If `is_flushed` is true, the file must also
    /// be long enough to hold the extent.
    pub(super) async fn check_extent_file(
        &mut self,
        core: CoreId,
        entry: &JournalEntry<'_>,
        is_flushed: bool,
        policy: LossPolicy,
    ) -> Result<(), RecoveryError> {
        let place = &entry.place;
        let Some(extent) = entry.extent().filter(|_| self.continues_log(core, place)) else { return Ok(()) };
        // Skip replicas that the metadata no longer assigns to this directory. The previous run may have deleted
        // their files or set them aside.
        if self.owner[&place.key] == STRAY_SHARD {
            return Ok(());
        }
        let file = FileName::partition_dir(place.key).join(SegmentFile::Log.name(place.segment));
        if !self.extent_files.contains_key(&file) {
            let length = self.disk.lengths(vec![file.clone()]).await?.pop().flatten();
            self.extent_files.insert(file.clone(), length);
        }
        let expected = if is_flushed { extent.at + extent.middle as u64 } else { 0 };
        let Some(kind) = DiscrepancyKind::of_length(self.extent_files[&file], expected) else {
            return Ok(());
        };
        self.journaled.read(&self.disk, core, &self.coverage[&core], policy).await?;
        if self.journaled.is_deleted(place.key, place.generation, (place.segment, place.last_offset)) {
            return Ok(());
        }
        let lost = Discrepancy { file, kind };
        if policy != LossPolicy::Replicate {
            return Err(RecoveryError::Incomplete(lost));
        }
        tracing::error!("{lost}; the replica leaves the ISR until it has caught up with the leader");
        self.quarantine(place.key);
        Ok(())
    }

    fn quarantine(&mut self, key: PartitionKey) {
        let Some(owner) = self.owner.get(&key) else { return };
        let mut table = self.shards[owner].inner.table.borrow_mut();
        if let Some(partition) = table.slot(key).and_then(|slot| table.partition(slot))
            && partition.health_mut().quarantine()
        {
            self.report.partitions_quarantined.push(key);
            self.has_missing_files = true;
        }
    }
}
