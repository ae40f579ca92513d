//! Checks a log directory without changing it, for recovery and for the offline tools.

use std::collections::{BTreeMap, BTreeSet};

use base::io::{Disk, DiskResult};
use base::{CoreId, PartitionKey};

use super::discrepancy::Discrepancy;
use super::format::{ShardInventory, inventory_dir, inventory_file, listed_shards};
use super::replicas::{GuardedReplicas, IncompleteReplicas, ReplicaCheck};
use super::shards::{ShardCheck, version_of};
use crate::shard::startup::recovery::coverage::CheckpointCoverage;
use crate::shard::startup::recovery::error::{LossPolicy, RecoveryError};
use crate::shard::write::checkpoint::newest::{NewestCheckpoint, read_checkpoints};

/// The result of checking the shards of a log directory.
pub(crate) struct DirectoryCheck {
    shards: BTreeMap<CoreId, ShardCheck>,
    /// Shards that still have an inventory file, but may have been removed by an earlier release of Ringlog.
    removed: Vec<CoreId>,
}

impl DirectoryCheck {
    /// Checks every shard that has a directory or an inventory file. Also updates `checkpoints`: it adds the shards
    /// whose directories are missing, and marks each checkpoint that is used because a newer one was lost.
    pub(crate) async fn run<D: Disk>(
        disk: &D,
        checkpoints: &mut BTreeMap<CoreId, NewestCheckpoint>,
    ) -> Result<DirectoryCheck, RecoveryError> {
        let mut inventories = BTreeMap::new();
        for core in listed_shards(disk).await? {
            inventories.extend(ShardInventory::read(disk, core).await?.map(|inventory| (core, inventory)));
        }
        // Shard 0's inventory is outdated if its checkpoint is newer. A missing shard may then have been removed
        // deliberately, because every release checkpoints shard 0 before it removes another shard.
        let is_outdated = checkpoints.get(&CoreId(0)).map(version_of)
            > inventories.get(&CoreId(0)).map(|inventory| inventory.checkpoint);
        let mut check = DirectoryCheck { shards: BTreeMap::new(), removed: Vec::new() };
        for core in inventories.keys().copied().collect::<Vec<_>>() {
            if is_outdated && checkpoints.get(&core).is_none_or(|newest| newest.checkpoint.is_none()) {
                inventories.remove(&core);
                check.removed.push(core);
            } else {
                checkpoints.entry(core).or_default();
            }
        }
        for (&core, newest) in checkpoints {
            let shard = ShardCheck::run(disk, core, newest, inventories.get(&core)).await?;
            newest.may_be_older |= shard.coverage.may_be_older;
            check.shards.insert(core, shard);
        }
        Ok(check)
    }

    /// Returns the lost files that affect a whole shard, meaning that any of the shard's partitions may lack records.
    pub(crate) fn lost_files(&self) -> impl Iterator<Item = (CoreId, &Discrepancy)> {
        self.shards.iter().flat_map(|(core, shard)| shard.lost.iter().map(|lost| (*core, lost)))
    }

    /// Returns the `hosted` replicas whose files lack records, and the partitions that have state entries in a
    /// journal. `policy` decides how journal corruption is handled.
    pub(crate) async fn incomplete_replicas<D: Disk>(
        &self,
        disk: &D,
        checkpoints: &BTreeMap<CoreId, NewestCheckpoint>,
        hosted: &[PartitionKey],
        guarded: &GuardedReplicas,
        policy: LossPolicy,
    ) -> Result<(IncompleteReplicas, BTreeSet<PartitionKey>), RecoveryError> {
        ReplicaCheck::new(disk, checkpoints, &self.shards, guarded).await?.run(hosted, policy).await
    }

    /// Returns whether recovery would drop records of a replica that restoring the files would bring back.
    pub(crate) fn is_at_risk(&self, incomplete: &IncompleteReplicas, key: PartitionKey) -> bool {
        self.lost_files().next().is_some()
            || incomplete.get(&key).is_some_and(|replica| replica.blocks_recovery)
    }

    /// Deletes the inventories of removed shards. Otherwise recovery would expect those shards again once shard 0 has
    /// updated its own inventory.
    pub(crate) async fn forget_removed_shards<D: Disk>(&self, disk: &D) -> DiskResult<()> {
        for &core in &self.removed {
            assert!(
                self.shards.get(&core).is_none_or(|shard| !shard.is_current),
                "deleting the current inventory of shard {}",
                core.0
            );
            ShardInventory::remove(disk, core).await?;
        }
        Ok(())
    }
}

/// Lists the missing, shortened and stale files of a stopped broker's log directory, as a start would find them.
/// `hosted` has the partitions that the metadata assigns to the directory.
///
/// # Errors
/// Fails on a disk error or a newer file format.
pub async fn check_directory<D: Disk>(
    disk: &D,
    hosted: &BTreeSet<PartitionKey>,
) -> Result<Vec<Discrepancy>, RecoveryError> {
    let (policy, hosted) = (LossPolicy::Replicate, Vec::from_iter(hosted.iter().copied()));
    let mut checkpoints = read_checkpoints(disk, policy).await?;
    let check = DirectoryCheck::run(disk, &mut checkpoints).await?;
    let (replicas, _) =
        check.incomplete_replicas(disk, &checkpoints, &hosted, &BTreeMap::new(), policy).await?;
    let mut all: Vec<_> = check.lost_files().map(|(_, lost)| lost.clone()).collect();
    all.extend(replicas.into_values().flat_map(|replica| replica.discrepancies));
    all.sort_by(|a, b| a.file.cmp(&b.file));
    all.dedup();
    Ok(all)
}

/// Replaces each shard's inventory with one that lists only the checkpoints now on disk, and no journal files. The
/// next startup then accepts the loss of any other checkpoint, shard or journal file that it would have replayed.
///
/// # Errors
/// Fails on a disk error, or if a shard's checkpoints are corrupt.
pub async fn reset_inventory<D: Disk>(disk: &D) -> Result<(), RecoveryError> {
    let checkpoints = read_checkpoints(disk, LossPolicy::Refuse).await?;
    for core in listed_shards(disk).await? {
        ShardInventory::remove(disk, core).await?;
    }
    disk.make_dir(&inventory_dir()).await?;
    for (&core, newest) in &checkpoints {
        let Some(checkpoint) = &newest.checkpoint else { continue };
        let covered = CheckpointCoverage::of(checkpoint, false).up_to;
        let inventory = ShardInventory { checkpoint: version_of(newest), covered, journals: Vec::new() };
        disk.replace(&inventory_file(core), inventory.encode(Vec::new())).await?;
    }
    Ok(())
}
