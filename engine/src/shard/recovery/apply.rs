//! What one entry of a journal does to its partition.

use super::report::RecoveryReport;
use super::state::Recovery;
use crate::base::{Bug, CoreId, Now, Offset, planted};
use crate::io::{Disk, DiskResult};
use crate::journal::{BatchPlace, Entry, EntryKind, LogEnd, ShownTo};
use crate::log::segments::{Applied, Place};
use crate::partition::hosted::Partition;
use crate::partition::tail::{Held, TailBatch};
use crate::record::{EndMarker, HEADER_BYTES};
use crate::shard::journal::extents::is_placed;
use crate::shard::journal::flight::slices_of;

impl<D: Disk> Recovery<D> {
    /// Whether an entry of a frame that no flush mark covers may be applied: an extent only if its
    /// blocks are in their segment. Where they are not, the partition's log ends.
    pub(super) async fn is_whole(&mut self, core: CoreId, entry: &Entry<'_>) -> DiskResult<bool> {
        let place = &entry.place;
        let Some(extent) = entry.extent() else { return Ok(true) };
        if self.ended.contains(&place.key) || !self.continues(core, place) {
            return Ok(true);
        }
        self.report.extents_read += 1;
        if planted(Bug::ResurrectRecycled) || is_placed(&self.disk, place, &extent).await? {
            return Ok(true);
        }
        self.report.extents_torn += 1;
        self.ended.insert(place.key);
        Ok(false)
    }

    /// Whether an entry with this place would be the next of its partition.
    fn continues(&self, core: CoreId, place: &BatchPlace) -> bool {
        let Some(owner) = self.owner.get(&place.key) else { return false };
        if self.old_owner.get(&place.key).is_some_and(|old| *old != core) {
            return false;
        }
        let state = self.shards[owner].inner.state.borrow();
        state.by_key(place.key).is_some_and(|p| {
            p.generation == place.generation && !p.fenced && p.head.end() == place.base_offset
        })
    }

    /// A frame tells where a log ended before it. One that ends earlier has lost what a damaged frame held.
    pub(super) fn hear_of_end(&mut self, core: CoreId, sequence: u64, told: &LogEnd) {
        let key = told.key();
        let Some(owner) = self.owner.get(&key) else { return };
        let is_elsewhere = self.old_owner.get(&key).is_some_and(|old| *old != core);
        let mut state = self.shards[owner].inner.state.borrow_mut();
        let Some(slot) = state.slot(key) else { return };
        let Some(partition) = state.partition(slot) else { return };
        let end = if is_elsewhere { Offset(i64::MAX) } else { partition.head.end() };
        let is_there = (told.generation(), told.end()) <= (partition.generation, end);
        if is_there || partition.fenced || self.ended.contains(&key) {
            return;
        }
        if self.report.frames_unflushed > 0 && partition.settings.is_relaxed() {
            self.ended.insert(key);
        } else {
            fence(partition, sequence, &mut self.report);
        }
    }

    /// A frame or a checkpoint tells up to where readers saw a partition, whichever core had it then.
    pub(super) fn hear_of_shown(&mut self, shown: &ShownTo) {
        let Some(owner) = self.owner.get(&shown.key()) else { return };
        let mut state = self.shards[owner].inner.state.borrow_mut();
        if let Some(slot) = state.slot(shown.key())
            && let Some(partition) = state.partition(slot)
        {
            partition.recall_shown(shown);
        }
    }

    /// Takes an entry over, unless its partition has it already, or cannot be continued by it.
    pub(super) fn apply(&mut self, core: CoreId, sequence: u64, entry: &Entry<'_>, chunks: &[D::Chunk]) {
        let place = &entry.place;
        let Some(owner) = self.owner.get(&place.key) else { return };
        // Only the core that the state came from may continue it.
        let is_elsewhere = self.old_owner.get(&place.key).is_some_and(|old| *old != core);
        let shard = self.shards[owner].clone();
        let mut guard = shard.inner.state.borrow_mut();
        let state = &mut *guard;
        let Some(slot) = state.slot(place.key) else { return };
        let now = Now { wall: place.appended_at, ..shard.inner.now.get() };
        let Some(partition) = state.partition(slot) else { return };
        if is_elsewhere || place.generation != partition.generation || entry.kind == EntryKind::State {
            // Below it: from before the log was cut, or came to another core. Above: what says so is damaged.
            if place.generation > partition.generation && !partition.fenced {
                fence(partition, sequence, &mut self.report);
            }
            return;
        }
        self.old_owner.entry(place.key).or_insert(core);
        if entry.kind == EntryKind::LogStart {
            // Also of a partition that takes no appends: what was deleted from it stays deleted.
            if place.base_offset <= partition.head.end() {
                partition.ends.raise_log_start(place.base_offset);
            } else if self.report.frames_unflushed > 0 && partition.settings.is_relaxed() {
                // What was deleted was not promised, and is gone. Of two that came at once the later one may be the lower.
                let start = self.starts.entry(place.key).or_default();
                *start = place.base_offset.max(*start);
                self.ended.insert(place.key);
            } else {
                partition.ends.raise_log_start(partition.head.end());
                // It was visible up to there once: to go on below would give its offsets a second time.
                if !partition.fenced {
                    fence(partition, sequence, &mut self.report);
                }
            }
            return;
        }
        if partition.fenced || self.ended.contains(&place.key) {
            return;
        }
        let Some(header) = entry.header() else { return };
        let Some(bytes) = header.total_bytes() else { return };
        let at = u32::try_from(place.position).map(|position| Place { segment: place.segment, position });
        let interval = partition.settings.index_interval_bytes;
        let applied = at.ok().map(|at| partition.head.apply(header, at, now, interval));
        match applied {
            Some(Ok(Applied::Already)) => return,
            Some(Ok(_)) => partition.ends.append_to(partition.head.end()),
            // What came before was not promised, and is gone.
            Some(Err(_)) if self.report.frames_unflushed > 0 && partition.settings.is_relaxed() => {
                self.ended.insert(place.key);
                return;
            }
            Some(Err(_)) | None => {
                fence(partition, sequence, &mut self.report);
                return;
            }
        }
        let end = match header.attributes().is_control() && !planted(Bug::ReplayWithoutMarkers) {
            true => entry.payload.get(HEADER_BYTES..).and_then(|records| EndMarker::read(header, records)),
            false => None,
        };
        if !planted(Bug::ReplayWithoutProducers) {
            partition.producers.apply_with(header, end);
        }
        if !planted(Bug::ReplayWithoutEpochs) {
            partition.epochs.assign(place.leader_epoch, place.base_offset);
        }
        let held = if entry.kind == EntryKind::Extent { Held::Ends } else { Held::Whole };
        partition.show(TailBatch {
            base_offset: place.base_offset,
            last_offset: place.last_offset,
            max_timestamp: header.max_timestamp(),
            segment: place.segment,
            position: place.position as u32,
            bytes: bytes as u32,
            sequence,
            slices: slices_of(chunks, entry.at, entry.payload.len()),
            held,
        });
        state.tails.push(sequence, Vec::new(), bytes);
        state.mark_dirty(slot);
        state.segments.force(0, [slot]);
        self.report.batches += 1;
        self.report.extents += u64::from(held == Held::Ends);
        self.report.bytes += entry.payload.len() as u64;
    }
}

/// What the journal says of this partition does not continue what is there.
fn fence<D: Disk>(partition: &mut Partition<D>, sequence: u64, report: &mut RecoveryReport) {
    tracing::error!(
        partition = %partition.key,
        sequence,
        "the journal does not continue this partition: it is fenced, its bytes are kept"
    );
    partition.fenced = true;
    report.partitions_damaged.push(partition.key);
}
