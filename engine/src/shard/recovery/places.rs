//! Whether every partition lies with the core that owns it.
//!
//! What is not in the segments of a partition yet is in one journal: that of the core that took it. Each start takes a
//! checkpoint of every core before anybody is served, and it names all partitions of that core, empty ones too. So a
//! partition is found by the checkpoints, or it was created since: then its core is the one that it was created
//! on, unless the metadata has moved it meanwhile.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use super::error::{LossPolicy, RecoveryError};
use crate::base::{CoreId, PartitionKey};
use crate::io::{Disk, FileName};
use crate::partition::assignment::HostedPartition;
use crate::shard::checkpoint::newest::{Newest, newest};

/// The checkpoints that count, of every core that has a directory.
///
/// # Errors
/// See [`RecoveryError`].
pub(super) async fn checkpoints<D: Disk>(
    disk: &D,
    policy: LossPolicy,
) -> Result<BTreeMap<CoreId, Newest>, RecoveryError> {
    let mut found = BTreeMap::new();
    for entry in disk.list(&FileName::new("cores")).await? {
        if let Ok(number) = entry.name.base().parse()
            && entry.is_dir
        {
            found.insert(CoreId(number), newest(disk, CoreId(number), policy).await?);
        }
    }
    Ok(found)
}

/// Whether each of the `cores` cores finds all of its partitions in its own checkpoint and journal, and nobody else's
/// are there. `stayed` says whether a partition was never moved.
pub(super) fn is_in_place(
    checkpoints: &BTreeMap<CoreId, Newest>,
    hosted: &[HostedPartition],
    cores: u16,
    stayed: impl Fn(PartitionKey) -> bool,
) -> bool {
    // The first start.
    if checkpoints.is_empty() {
        return true;
    }
    if !checkpoints.keys().copied().eq((0..cores).map(CoreId)) {
        return false;
    }
    let mut named: FxHashMap<PartitionKey, CoreId> = FxHashMap::default();
    for (&core, newest) in checkpoints {
        // An older one may name partitions that have moved since.
        let Some(checkpoint) = newest.checkpoint.as_ref().filter(|_| !newest.may_be_older) else {
            return false;
        };
        for partition in &checkpoint.partitions {
            if named.insert(partition.key, core).is_some() {
                return false;
            }
        }
    }
    hosted.iter().all(|partition| match named.get(&partition.key) {
        Some(core) => *core == partition.core,
        None => stayed(partition.key),
    })
}
