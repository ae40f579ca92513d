//! Restores the journal backlog, which is the segment data that is still stored only in journal files. Recovery
//! copies that data to the segments only if its partition moves to another core.

use base::io::{Disk, DiskResult};
use base::{CoreId, Now};

use super::error::RecoveryError;
use super::state::Recovery;
use crate::partition::assignment::HostedPartition;
use crate::partition::stored::PartitionState;
use crate::shard::components::Shard;
use crate::shard::context::settings::CoreState;
use crate::shard::disk::space::admission::{CRITICAL_FREE_BYTES, SpaceLimits};
use crate::shard::write::backlog::read::Unreadable;

impl<D: Disk> Recovery<D> {
    /// Whether copying the backlog of the partitions that leave their cores would fill the disk.
    pub(super) async fn would_backlog_fill_disk(&self) -> DiskResult<bool> {
        let mut bytes = 0;
        for (core, shard) in &self.shards {
            let table = shard.inner.table.borrow();
            let leaving = table.iter().filter(|p| self.old_owner.get(&p.key()) != Some(core));
            bytes += leaving.map(|p| p.deferred().bytes()).sum::<u64>();
        }
        if bytes == 0 {
            return Ok(false);
        }
        let disk = self.disk.space().await?;
        Ok(disk.free < bytes + SpaceLimits::default().floor_of(disk.total).max(CRITICAL_FREE_BYTES))
    }

    /// Retains the journal files that the partitions' deferred ranges refer to. Call it after the replay, because
    /// replayed truncations and deletions can remove ranges, and before the new checkpoints are written.
    pub(super) async fn restore_backlog(&self) -> Result<(), RecoveryError> {
        let leaving: Vec<_> =
            self.old_checkpoints.keys().map(|&core| (core, self.take_backlog_leaving(core))).collect();
        let bytes: u64 = leaving
            .iter()
            .flat_map(|(_, partitions)| partitions)
            .map(|(_, state)| state.deferred.bytes())
            .sum();
        if bytes > 0 {
            // Check the free space first. No journal file is released until all the data is copied to segments, so a
            // partial copy would only fill the disk.
            let (needed, free) = (bytes + bytes.min(CRITICAL_FREE_BYTES), self.disk.space().await?.free);
            if needed > free {
                return Err(RecoveryError::NoSpaceForBacklog { needed, free });
            }
            tracing::info!(bytes, "copying the backlog of partitions that change cores to their segments");
        }
        for (core, partitions) in leaving.into_iter().filter(|(_, partitions)| !partitions.is_empty()) {
            self.backfill_leaving(core, partitions).await?;
        }
        for (core, shard) in &self.shards {
            if let Some(checkpoint) = self.old_checkpoints.get(core) {
                shard.inner.backlog.restore(&checkpoint.retained).await?;
            }
        }
        Ok(())
    }

    /// Copies the deferred ranges of the partitions that move away from `core` to their segments, because their new
    /// cores cannot read this core's journal files.
    async fn backfill_leaving(
        &self,
        core: CoreId,
        partitions: Vec<(HostedPartition, PartitionState)>,
    ) -> DiskResult<()> {
        let slots = 0..partitions.len() as u32;
        let state =
            CoreState { core, next_sequence: 1, incarnation: 0, checkpoint_generation: 0, partitions };
        let old = Shard::assemble(self.disk.clone(), state, Now::default());
        old.inner.backlog.restore(&self.old_checkpoints[&core].retained).await?;
        for slot in slots {
            old.inner.backfiller.backfill_partition(slot, Unreadable::Zero).await?;
        }
        Ok(())
    }

    /// Returns the partitions that leave `core` with deferred ranges, and removes those ranges from their new shards.
    fn take_backlog_leaving(&self, core: CoreId) -> Vec<(HostedPartition, PartitionState)> {
        let mut leaving = Vec::new();
        for (_, shard) in self.shards.iter().filter(|(new, _)| **new != core) {
            for partition in shard.inner.table.borrow_mut().iter_mut() {
                if partition.deferred().is_empty() || self.old_owner.get(&partition.key()) != Some(&core) {
                    continue;
                }
                let hosted = HostedPartition {
                    topic_name: shard.inner.env.topic_name(partition.key()).to_string(),
                    key: partition.key(),
                    core,
                    leader_epoch: partition.leader_epoch(),
                    settings: partition.settings().clone(),
                };
                leaving.push((hosted, partition.to_state()));
                partition.give_up_deferred_ranges();
            }
        }
        leaving
    }
}
