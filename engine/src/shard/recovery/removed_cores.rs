//! Removes a core's directory after the core count is reduced and other cores have checkpointed its partitions.
//!
//! Empty checkpoints are written before anything is deleted. An interrupted start or a power loss can leave any subset
//! of the files. An old checkpoint would then depend on journal files that were deleted or set aside, and the broker
//! could never start again.

use crate::base::{CoreId, Now};
use crate::io::{Disk, DiskResult, FileName};
use crate::journal::file_number;
use crate::shard::components::Shard;
use crate::shard::settings::CoreState;

/// Replaces both checkpoints of a removed core with empty ones that cover every frame below `next_sequence`.
/// `generation` is the generation of the core's newest checkpoint.
pub(crate) async fn write_empty_checkpoints<D: Disk>(
    disk: &D,
    core: CoreId,
    generation: u64,
    next_sequence: u64,
    incarnation: u64,
) -> DiskResult<()> {
    let state = CoreState {
        core,
        next_sequence,
        incarnation,
        checkpoint_generation: generation,
        partitions: Vec::new(),
    };
    let shard = Shard::assemble(disk.clone(), state, Now::default());
    for _ in 0..2 {
        shard.inner.checkpointer.checkpoint_with(&[]).await?;
    }
    Ok(())
}

/// Deletes the directory of a core whose checkpoints are empty. Journal files are deleted first, because without a
/// checkpoint they would look like a journal with a gap at its start.
pub(crate) async fn remove<D: Disk>(disk: &D, core: CoreId) -> DiskResult<()> {
    let dir = FileName::core_dir(core);
    for entry in disk.list(&dir).await? {
        if file_number(entry.name.base()).is_some() {
            disk.remove(&entry.name).await?;
        }
    }
    disk.sync_dir(&dir).await?;
    disk.remove(&dir).await
}
