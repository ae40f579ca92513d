//! The last steps of recovery: writes checkpoints that supersede the journals, and sets corrupt journal files aside.

use std::collections::BTreeSet;

use base::io::{Disk, DiskResult, FileName};
use base::{CoreId, Offset, PartitionKey};
use futures_util::FutureExt;
use rustc_hash::FxHashMap;

use super::numbering::restart_lanes;
use super::removed_cores;
use super::replay::set_aside_name;
use super::state::Recovery;
use crate::journal::{Lane, PerLane};
use crate::log::names::SegmentFile;
use crate::partition::stored::PartitionState;

impl<D: Disk> Recovery<D> {
    /// Rolls a new segment for each log whose start offset equals its end offset. The old segment's file may already
    /// be deleted. Batches appended to that segment could not be located, because the start of the file would be
    /// missing.
    pub(super) fn roll_emptied_logs(&self) {
        for shard in self.shards.values() {
            let now = shard.inner.clock.now();
            let mut table = shard.inner.table.borrow_mut();
            for partition in table.iter_mut() {
                if let Some(start) =
                    self.resume_offsets.get(&partition.key()).filter(|_| !partition.health().is_quarantined())
                {
                    partition.skip_to(*start, now);
                }
                partition.roll_if_emptied(now);
            }
        }
    }

    /// Deletes files of truncated segments that a crash left on disk. Quarantined partitions keep all their files.
    pub(super) async fn remove_truncated_segments(&self) -> DiskResult<()> {
        for key in &self.restored_from_journal {
            let (bases, end): (BTreeSet<Offset>, Offset) = {
                let table = self.shards[&self.owner[key]].inner.table.borrow();
                let Some(partition) = table.by_key(*key).filter(|p| !p.health().is_quarantined()) else {
                    continue;
                };
                (partition.written().iter().map(|segment| segment.base).collect(), partition.written().end())
            };
            let dir = FileName::partition_dir(*key);
            let mut stale = self.disk.list(&dir).await?;
            stale.retain(|entry| match SegmentFile::parse(entry.name.base()) {
                // Delete only the producer snapshots beyond the log end. Earlier snapshots are kept even if
                // compaction has merged their segments.
                Some((base, SegmentFile::Snapshot)) => base > end,
                Some((base, _)) => Some(&base) > bases.first() && !bases.contains(&base),
                None => false,
            });
            for entry in &stale {
                self.disk.remove(&entry.name).await?;
            }
            if !stale.is_empty() {
                self.disk.sync_dir(&dir).await?;
            }
        }
        Ok(())
    }

    /// Writes new checkpoints for every core. Either of a core's two checkpoints can be lost. A moved partition is
    /// therefore written to both checkpoints of its new core, under a higher generation, before the old core's
    /// checkpoints omit it.
    pub(super) async fn checkpoint(&mut self) -> DiskResult<()> {
        // Create an empty marker file for each corrupt file first. Once the new checkpoints cover the corrupt frames,
        // the markers are the only record of the corruption.
        for file in &self.corrupt_files {
            self.disk.replace(&set_aside_name(file), Vec::new()).await?;
        }
        // Make all segments and their directory entries durable before writing any checkpoint. A moved partition's
        // segments are written by its new core, but the old core's checkpoint may be the first to refer to them.
        for shard in self.shards.values() {
            shard.inner.files.flush_written().boxed_local().await?;
        }
        let mut leaving: FxHashMap<CoreId, Vec<PartitionState>> = FxHashMap::default();
        let found = self.old_owner.iter().map(|(key, core)| (*key, *core));
        let previous_owners: BTreeSet<(PartitionKey, CoreId)> =
            found.chain(self.stale_owners.iter().copied()).collect();
        for (key, old_core) in &previous_owners {
            let Some(owner) = self.owner.get(key).filter(|owner| *owner != old_core) else { continue };
            let shard = &self.shards[owner];
            let mut table = shard.inner.table.borrow_mut();
            let Some(slot) = table.slot(*key) else { continue };
            let Some(partition) = table.partition(slot) else { continue };

            // Deferred ranges refer to the journal of the partition's own core. If this recovery is interrupted, the
            // next one must not prefer this copy and look for them in the old core's journal.
            let mut state = partition.to_state();
            if !state.deferred.is_empty() {
                state.generation = PartitionState::SUPERSEDED_GENERATION;
            }
            leaving.entry(*old_core).or_default().push(state);
            partition.begin_generation(partition.generation() + 1);
        }
        let skips = self.has_abandoned_frames || !self.corrupt_files.is_empty();
        let positions = PerLane::from_fn(|lane| self.numbering[lane].restart(skips));
        assert!(positions[Lane::Durable].is_some(), "the durable lane would restart at its first frame");
        self.shards.values().for_each(|shard| restart_lanes(shard, positions));
        let moved = !leaving.is_empty();
        self.checkpoint_all(&leaving).await?;
        // Overwrite the older checkpoint too if falling back to it would be unsafe. That is the case if it depends on
        // files that compaction replaced, or on a journal file that is set aside. It is also unsafe if it depends on
        // a frame that is abandoned or lacks its extents, because the next journal file implies that all earlier
        // frames are durable. Finally, it must not expose a partition state that is newer than the state from which
        // that partition now continues on another core.
        let torn =
            Lane::ALL.iter().any(|lane| self.numbering[*lane].leaves_gap()) || self.report.extents_torn > 0;
        // A retained journal file can be released only when neither checkpoint lists it.
        let had_backlog = self.old_checkpoints.values().any(|checkpoint| !checkpoint.retained.is_empty());
        if moved || torn || had_backlog || self.has_orphaned_states || !self.swaps.is_empty() || skips {
            self.checkpoint_all(&leaving).await?;
        }
        if moved {
            self.checkpoint_all(&FxHashMap::default()).await?;
        }
        // The remaining steps remove files that the old checkpoints depend on.
        for (core, shard) in &self.shards {
            let old = self.old_checkpoints.get(core).map_or(0, |checkpoint| checkpoint.generation);
            let written = shard.inner.checkpointer.generation().wrapping_sub(old);
            let needed = if self.swaps.is_empty() && self.corrupt_files.is_empty() && !moved { 1 } else { 2 };
            assert!(written >= needed, "core {} wrote {written} of {needed} checkpoints", core.0);
        }
        for file in &self.swaps {
            self.disk.remove(file).await?;
            if let Some(dir) = file.parent() {
                self.disk.sync_dir(&dir).await?;
            }
        }
        for core in self.removed_cores() {
            let generation = self.old_checkpoints[&core].generation;
            removed_cores::write_empty_checkpoints(&self.disk, core, generation, positions).await?;
        }
        for file in &self.corrupt_files {
            let Some(dir) = file.parent() else { continue };
            self.disk.rename(file, &set_aside_name(file)).await?;
            self.disk.sync_dir(&dir).await?;
        }
        for core in self.removed_cores() {
            removed_cores::remove_journal(&self.disk, core).await?;
            if !self.has_set_aside_files(core) {
                self.disk.remove(&FileName::core_dir(core)).await?;
            }
        }
        Ok(())
    }

    /// The cores that have a directory but are no longer in use.
    fn removed_cores(&self) -> impl Iterator<Item = CoreId> {
        self.old_checkpoints.keys().copied().filter(|core| !self.shards.contains_key(core))
    }

    /// Whether a core's directory must be kept because it contains a journal file that was set aside.
    fn has_set_aside_files(&self, core: CoreId) -> bool {
        self.cores_with_corrupt_files.contains(&core)
            || self.corrupt_files.iter().any(|file| file.parent() == Some(FileName::core_dir(core)))
    }

    /// Writes a checkpoint for every core, including the partitions that are `leaving` it.
    async fn checkpoint_all(&self, leaving: &FxHashMap<CoreId, Vec<PartitionState>>) -> DiskResult<()> {
        for shard in self.shards.values() {
            let leaving = leaving.get(&shard.inner.env.core).map_or(&[][..], Vec::as_slice);
            shard.inner.checkpointer.checkpoint_with(leaving).await?;
        }
        Ok(())
    }
}
