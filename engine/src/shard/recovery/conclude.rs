//! How a recovery ends: new checkpoints void the journals, and what is damaged in those is kept aside.

use std::collections::BTreeSet;

use rustc_hash::FxHashMap;

use super::cores_gone;
use super::replay::kept_aside;
use super::state::Recovery;
use crate::base::{CoreId, Offset, PartitionKey};
use crate::io::{Disk, DiskResult, FileName};
use crate::journal::next_incarnation;
use crate::log::names::SegmentFile;
use crate::partition::segment_writer::SegmentWriter;
use crate::partition::stored::PartitionState;
use crate::shard::checkpoint::format;
use crate::shard::journal::state::JournalState;
use crate::shard::state::Shard;

impl<D: Disk> Recovery<D> {
    /// A partition whose log start is its end goes on in a new segment: the files of the one before may be
    /// gone already, and what would be appended to it could not be found behind its missing beginning.
    pub(super) fn leave_emptied(&self) {
        for shard in self.shards.values() {
            let now = shard.inner.now.get();
            let mut state = shard.inner.state.borrow_mut();
            for partition in state.partitions.iter_mut().flatten() {
                if let Some(start) = self.starts.get(&partition.key).filter(|_| !partition.fenced) {
                    partition.ends.restart(*start);
                    partition.head.skip_to(*start, now);
                    partition.written.skip_to(*start, now);
                    partition.segment = SegmentWriter::new(*start);
                }
                let end = partition.written.end();
                let emptied = partition.ends.log_start() == end && partition.head.end() == end;
                if emptied && !partition.fenced && partition.written.active().bytes > 0 {
                    partition.head.roll(now);
                    partition.written.roll(now);
                    let base = partition.written.active().base;
                    partition.head.drop_before(base);
                    partition.written.drop_before(base);
                    partition.segment = SegmentWriter::new(base);
                }
            }
        }
    }

    /// Removes the segments that a cut took out of a log, and a crash left. Nothing is removed of a log that damage ended.
    pub(super) async fn remove_cut(&self) -> DiskResult<()> {
        for key in &self.restated {
            let (bases, end): (BTreeSet<Offset>, Offset) = {
                let state = self.shards[&self.owner[key]].inner.state.borrow();
                let Some(partition) = state.by_key(*key).filter(|p| !p.fenced) else { continue };
                (partition.written.iter().map(|segment| segment.base).collect(), partition.written.end())
            };
            let dir = FileName::partition_dir(*key);
            let mut left = self.disk.list(&dir).await?;
            left.retain(|entry| match SegmentFile::parse(entry.name.base()) {
                // Those of segments that were compacted together stay.
                Some((base, SegmentFile::Snapshot)) => base > end,
                Some((base, _)) => Some(&base) > bases.first() && !bases.contains(&base),
                None => false,
            });
            for entry in &left {
                self.disk.remove(&entry.name).await?;
            }
            if !left.is_empty() {
                self.disk.sync_dir(&dir).await?;
            }
        }
        Ok(())
    }

    /// New checkpoints on every core. A partition that moved stands in both of its new core's, under a higher
    /// generation, before its old core's may forget it: one of the two may be lost.
    pub(super) async fn checkpoint(&mut self) -> DiskResult<()> {
        // The new checkpoints cover what is damaged: from then on only these names tell of it.
        for file in &self.damaged {
            self.disk.replace(&kept_aside(file), Vec::new()).await?;
        }
        // A partition that moves is written by its new core, but its old core's checkpoint counts
        // on its segments first, names and all.
        for shard in self.shards.values() {
            shard.flush_written().await?;
        }
        let mut leaving: FxHashMap<CoreId, Vec<PartitionState>> = FxHashMap::default();
        let found = self.old_owner.iter().map(|(key, core)| (*key, *core));
        let held: BTreeSet<(PartitionKey, CoreId)> = found.chain(self.leftovers.iter().copied()).collect();
        for (key, before) in &held {
            let Some(owner) = self.owner.get(key).filter(|owner| *owner != before) else { continue };
            let shard = &self.shards[owner];
            let mut state = shard.inner.state.borrow_mut();
            let Some(slot) = state.slot(*key) else { continue };
            let Some(partition) = state.partition(slot) else { continue };
            leaving.entry(*before).or_default().push(partition.to_state());
            partition.generation += 1;
        }
        // The word that frames are void goes with the file that says it, which may be kept aside, fail, or not be read next
        // time. They have numbers below these: each lies in a file whose first number was seen.
        let skips = self.has_void || !self.damaged.is_empty();
        let void = if skips { self.frames_max } else { 0 };
        let next = self.sequence_max + void + 1;
        // Frames may lie somewhere whose late header was lost: no file gets their incarnation again.
        self.incarnation_max = next_incarnation(self.incarnation_max, 0);
        for shard in self.shards.values() {
            let mut state = shard.inner.state.borrow_mut();
            state.sequence = next;
            state.journal = JournalState::new(next, self.incarnation_max);
            shard.inner.durable.set(next - 1);
        }
        let moved = !leaving.is_empty();
        self.checkpoint_all(&leaving).await?;
        // Nor may the older one, where the newer is lost, count on the files that compaction replaced, on a journal
        // that is kept aside, or on a frame that is void or whose extents are not there: the next journal file will vouch
        // for every number below its first. Nor may a state be found again that is newer than what its partition goes on
        // from now on another core.
        let torn = self.sequence_reached < self.sequence_max || self.report.extents_torn > 0;
        if moved || torn || self.has_strays || !self.swaps.is_empty() || skips {
            self.checkpoint_all(&leaving).await?;
        }
        if moved {
            self.checkpoint_all(&FxHashMap::default()).await?;
        }
        for file in &self.swaps {
            self.disk.remove(file).await?;
            if let Some(dir) = file.parent() {
                self.disk.sync_dir(&dir).await?;
            }
        }
        for core in self.cores_gone() {
            let generation = self.old[&core].generation;
            cores_gone::cover(&self.disk, core, generation, next, self.incarnation_max).await?;
        }
        for file in &self.damaged {
            let Some(dir) = file.parent() else { continue };
            self.disk.rename(file, &kept_aside(file)).await?;
            self.disk.sync_dir(&dir).await?;
        }
        for core in self.cores_gone().filter(|core| !self.keeps(*core)) {
            cores_gone::remove(&self.disk, core).await?;
        }
        Ok(())
    }

    /// Cores that have a directory and do not run any more.
    fn cores_gone(&self) -> impl Iterator<Item = CoreId> {
        self.old.keys().copied().filter(|core| !self.shards.contains_key(core))
    }

    /// Whether a core's directory stays for a journal that is kept aside.
    fn keeps(&self, core: CoreId) -> bool {
        self.keeps_damaged.contains(&core)
            || self.damaged.iter().any(|file| file.parent() == Some(FileName::core_dir(core)))
    }

    /// A new checkpoint of every core, with what is leaving it.
    async fn checkpoint_all(&self, leaving: &FxHashMap<CoreId, Vec<PartitionState>>) -> DiskResult<()> {
        for shard in self.shards.values() {
            let leaving = leaving.get(&shard.inner.core).map_or(&[][..], Vec::as_slice);
            shard.checkpoint_with(leaving).await?;
        }
        Ok(())
    }
}

impl<D: Disk> Shard<D> {
    /// A checkpoint of everything, which the journal of no core is needed for any more. `leaving`
    /// are partitions that stay in it until their new core's checkpoint stands.
    pub(crate) async fn checkpoint_with(&self, leaving: &[PartitionState]) -> DiskResult<()> {
        self.inner.disk.make_dir(&FileName::core_dir(self.inner.core)).await?;
        let mut out = Vec::new();
        format::begin(&mut out);
        let mut count = leaving.len() as u32;
        for state in leaving {
            format::add(&mut out, state);
        }
        let mut shown = Vec::new();
        for partition in self.inner.state.borrow().partitions.iter().flatten() {
            format::add(&mut out, &partition.to_state());
            shown.extend(partition.shown_to());
            count += 1;
        }
        self.inner.state.borrow_mut().checkpoints.shown = shown;
        self.finish_checkpoint(out, count, self.inner.durable.get()).await
    }
}
