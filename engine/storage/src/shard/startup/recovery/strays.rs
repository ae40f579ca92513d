//! Sets aside stray replicas, which a log directory stores although the metadata does not assign them to it.
//!
//! The new checkpoints omit stray replicas, which would lose their partial last blocks, journal entries and deferred
//! ranges. They are therefore first replayed into an extra shard, like partitions that change cores. That shard
//! writes no checkpoint.
//!
//! Recovery releases no journal file, so the copy of a large backlog may not fit. Such a replica stays on its core
//! instead, and the running broker sets it aside, backfilling one journal file at a time.

use std::collections::BTreeSet;

use base::io::{Disk, DiskResult, FileName};
use base::{CoreId, Now, Offset};
use futures_util::FutureExt;
use metadata::config::TopicSettings;

use super::state::Recovery;
use crate::journal::JournalEntry;
use crate::log::set_aside::SetAsideReason;
use crate::partition::assignment::HostedPartition;
use crate::partition::hosted::Partition;
use crate::partition::stored::PartitionState;
use crate::shard::components::Shard;
use crate::shard::context::env::UNKNOWN_TOPIC;
use crate::shard::context::settings::CoreState;

/// The key in [`Recovery::shards`] of the extra shard into which stray replicas are replayed.
pub(super) const STRAY_SHARD: CoreId = CoreId(u16::MAX);

impl<D: Disk> Recovery<D> {
    /// Adds the partition in `state` to the shard for stray replicas, if the metadata does not assign it to this
    /// directory. `core` is the core that stored `state`.
    pub(super) async fn adopt_stray(&mut self, core: CoreId, state: &PartitionState) -> DiskResult<()> {
        let key = state.key;
        let Some(image) = self.strays.image_if_stray(key).filter(|_| !self.owner.contains_key(&key)) else {
            return Ok(());
        };
        let had_files = state.segments.bytes() > state.open.len() as u64;
        if had_files && self.disk.list(&FileName::partition_dir(key)).await?.is_empty() {
            // The previous run has deleted the replica or set it aside.
            return Ok(());
        }
        let hosted = HostedPartition {
            key,
            topic_name: image.topic_by_id(key.topic).map_or(UNKNOWN_TOPIC, |topic| &topic.name).to_owned(),
            core,
            leader_epoch: state.epochs.latest().unwrap_or_default(),
            settings: TopicSettings::default(),
        };
        let shard = self.shards.entry(STRAY_SHARD).or_insert_with(|| {
            let partitions = Vec::new();
            let empty =
                CoreState { core, next_sequence: 1, incarnation: 0, checkpoint_generation: 0, partitions };
            Shard::assemble(self.disk.clone(), empty, Now::default())
        });
        shard.inner.env.retain_topic_name(&hosted);
        let mut table = shard.inner.table.borrow_mut();
        let partition = Partition::from_state(hosted, state.clone(), table.shared_settings());
        table.insert(partition);
        self.owner.insert(key, STRAY_SHARD);
        self.old_owner.insert(key, core);
        // Have the older checkpoint overwritten too, so that it cannot bring the replica back without its files.
        self.has_orphaned_states = true;
        Ok(())
    }

    /// Adds a stray replica that was created after the checkpoint to the shard for stray replicas, if `entry` holds
    /// its first batch.
    pub(super) async fn adopt_new_stray(&mut self, core: CoreId, entry: &JournalEntry<'_>) -> DiskResult<()> {
        let place = &entry.place;
        if place.base_offset != Offset::ZERO
            || self.owner.contains_key(&place.key)
            || entry.header().is_none()
        {
            return Ok(());
        }
        let state = PartitionState::new(place.key, place.leader_epoch);
        if state.generation == place.generation { self.adopt_stray(core, &state).await } else { Ok(()) }
    }

    /// Returns the stray replicas that have deferred ranges to the cores whose journals hold those ranges.
    pub(super) async fn keep_strays_with_backlog(&mut self) -> DiskResult<()> {
        let Some(strays) = self.shards.get(&STRAY_SHARD) else { return Ok(()) };
        strays.inner.files.flush_written().boxed_local().await?;
        for stray in strays.inner.table.borrow_mut().iter_mut().filter(|p| !p.deferred().is_empty()) {
            let (key, core) = (stray.key(), self.old_owner[&stray.key()]);
            let Some(shard) = self.shards.get(&core) else { continue };
            let hosted = HostedPartition {
                key,
                topic_name: strays.inner.env.topic_name(key).to_string(),
                core,
                leader_epoch: stray.leader_epoch(),
                settings: TopicSettings { retention_ms: None, ..TopicSettings::default() },
            };
            shard.inner.env.retain_topic_name(&hosted);
            let mut table = shard.inner.table.borrow_mut();
            let partition = Partition::from_state(hosted, stray.to_state(), table.shared_settings());
            table.insert(partition);
            stray.give_up_deferred_ranges();
            self.owner.insert(key, core);
            self.kept_strays.insert(key, core);
        }
        Ok(())
    }

    /// Sets aside the stray replicas that are not kept.
    /// Call this once the segments are complete, and before the new checkpoints are written.
    pub(super) async fn set_aside_strays(&mut self) -> DiskResult<()> {
        let Some(shard) = self.shards.remove(&STRAY_SHARD) else { return Ok(()) };
        let keys: BTreeSet<_> = shard.inner.table.borrow().iter().map(|partition| partition.key()).collect();
        self.report.partitions_quarantined.retain(|key| !keys.contains(key));
        for key in keys.into_iter().filter(|key| !self.kept_strays.contains_key(key)) {
            self.owner.remove(&key);
            let is_known =
                self.strays.image_if_stray(key).is_some_and(|image| image.partition(key).is_some());
            let reason = if is_known { SetAsideReason::Reassigned } else { SetAsideReason::Orphaned };
            shard.inner.set_aside.move_replica(key, reason).await?;
        }
        Ok(())
    }
}
