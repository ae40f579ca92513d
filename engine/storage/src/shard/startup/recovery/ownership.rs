//! Checks whether every partition is stored in the checkpoint and journal of the core that now owns it.
//!
//! Records not yet in a segment exist only in the journal of the core that appended them. Before serving clients, each
//! start writes a checkpoint per core that lists all its partitions, even empty ones. So a partition is either in a
//! checkpoint or was created later. In the second case it is on its original core, unless the metadata has moved it.

use std::collections::BTreeMap;

use base::{CoreId, PartitionKey};
use rustc_hash::FxHashMap;

use crate::partition::assignment::HostedPartition;
use crate::shard::write::checkpoint::newest::NewestCheckpoint;

/// Whether each core's checkpoint and journal contain all of its own partitions and no others. `never_moved` returns
/// whether a partition is still on the core where it was created.
pub(super) fn can_recover_independently(
    checkpoints: &BTreeMap<CoreId, NewestCheckpoint>,
    hosted: &[HostedPartition],
    cores: u16,
    never_moved: impl Fn(PartitionKey) -> bool,
) -> bool {
    // There are no checkpoints at the first startup, or after a loss of all shards, which `missing_files` has already
    // handled.
    if checkpoints.is_empty() {
        return true;
    }
    if !checkpoints.keys().copied().eq((0..cores).map(CoreId)) {
        return false;
    }
    let mut owners: FxHashMap<PartitionKey, CoreId> = FxHashMap::default();
    for (&core, newest) in checkpoints {
        // An older checkpoint may list partitions that have since moved.
        let Some(checkpoint) = newest.checkpoint.as_ref().filter(|_| !newest.may_be_older) else {
            return false;
        };
        for partition in &checkpoint.partitions {
            if owners.insert(partition.key, core).is_some() {
                return false;
            }
        }
    }
    hosted.iter().all(|partition| match owners.get(&partition.key) {
        Some(core) => *core == partition.core,
        None => never_moved(partition.key),
    })
}
