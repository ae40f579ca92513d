//! Removes a core's directory after the core count is reduced and other cores have checkpointed its partitions.
//!
//! Empty checkpoints are written before anything is deleted. An interrupted start or a power loss can leave any subset
//! of the files. An old checkpoint would then depend on journal files that were deleted or set aside, and the broker
//! could never start again.

use base::io::{Disk, DiskResult, FileName};
use base::{CoreId, Now};

use super::numbering::restart_lanes;
use crate::journal::{LanePosition, OBSOLETE_MARKER_NAME, PerLane, file_number};
use crate::shard::components::Shard;
use crate::shard::context::settings::CoreState;
use crate::shard::disk::remover::state::obsolete_number;
use crate::shard::startup::inventory::format::ShardInventory;

/// Replaces both checkpoints of a removed core with empty ones that cover every frame up to `positions`.
/// `generation` is the generation of the core's newest checkpoint.
pub(crate) async fn write_empty_checkpoints<D: Disk>(
    disk: &D,
    core: CoreId,
    generation: u64,
    positions: PerLane<Option<LanePosition>>,
) -> DiskResult<()> {
    let state = CoreState {
        core,
        next_sequence: 1,
        incarnation: 0,
        checkpoint_generation: generation,
        partitions: Vec::new(),
    };
    let shard = Shard::assemble(disk.clone(), state, Now::default());
    restart_lanes(&shard, positions);
    for _ in 0..2 {
        shard.inner.checkpointer.checkpoint_with(&[]).await?;
    }
    Ok(())
}

/// Deletes the inventory, journal and obsolete files of a removed core whose checkpoints are empty. These files must be deleted
/// before the checkpoints, or the next startup would conclude that the checkpoints were lost.
pub(crate) async fn remove_journal<D: Disk>(disk: &D, core: CoreId) -> DiskResult<()> {
    ShardInventory::remove(disk, core).await?;
    let dir = FileName::core_dir(core);
    for entry in disk.list(&dir).await? {
        let name = entry.name.base();
        if file_number(name).is_some() || name == OBSOLETE_MARKER_NAME || obsolete_number(name).is_some() {
            disk.remove(&entry.name).await?;
        }
    }
    disk.sync_dir(&dir).await
}
