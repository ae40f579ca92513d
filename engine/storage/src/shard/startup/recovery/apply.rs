//! Applies one journal entry to its partition during recovery.

use base::io::{Disk, DiskResult};
use base::record::{EndMarker, HEADER_BYTES};
use base::{Bug, CoreId, Now, Offset, PartitionKey, planted};

use super::report::RecoveryReport;
use super::state::Recovery;
use crate::journal::{BatchPlacement, EntryKind, HighWatermarkEntry, JournalEntry, Lane, LogEnd};
use crate::log::producers::ProducerTally;
use crate::log::segments::{Applied, BatchLocation};
use crate::partition::hosted::Partition;
use crate::partition::tail::{TailBatch, TailBatchLayout};
use crate::shard::context::env::ShardEnv;
use crate::shard::write::commit::extents::recover_extent;
use crate::shard::write::journal::flight::slices_of;

/// Identifies the frame that an entry comes from.
#[derive(Clone, Copy)]
pub(super) struct FrameOrigin {
    pub(super) core: CoreId,
    pub(super) lane: Lane,
    pub(super) sequence: u64,
}

impl<D: Disk> Recovery<D> {
    /// Whether the loss of unflushed frames in journal `lane` explains a gap in a partition's log. The durable lane
    /// can have unflushed frames only if it was written by a release that had no separate lanes.
    fn is_unflushed_loss(&self, lane: Lane, partition: &Partition<D>) -> bool {
        // Do not rely only on the topic's current setting. It may have changed from relaxed to durable after the
        // records were written to the relaxed lane.
        let has_no_other_cause = lane == Lane::Relaxed && self.report.frames_corrupt == 0;
        self.lost_unflushed[lane] && (partition.settings().is_relaxed() || has_no_other_cause)
    }

    /// Whether a partition's log has ended early, so that its further entries in `lane` are skipped. Lost relaxed
    /// batches do not excuse what the durable lane records: that was acknowledged as durable, so it must not be dropped
    /// silently.
    fn has_ended_for(&self, lane: Lane, key: PartitionKey) -> bool {
        self.ended.get(&key).is_some_and(|lost| *lost == Lane::Durable || lane == Lane::Relaxed)
    }

    /// Whether an entry may be applied although its frame is not known to have been flushed. An extent entry may be
    /// applied only if its blocks reached the segment. If they did not, the partition's log ends before that extent.
    pub(super) async fn is_entry_complete(
        &mut self,
        core: CoreId,
        entry: &JournalEntry<'_>,
    ) -> DiskResult<bool> {
        let place = &entry.place;
        let Some(extent) = entry.extent() else { return Ok(true) };
        if self.ended.contains_key(&place.key) || !self.continues_log(core, place) {
            return Ok(true);
        }
        self.report.extents_read += 1;
        let topic = self.shards[&self.owner[&place.key]].inner.env.topic_name(place.key);
        if planted(Bug::ResurrectRecycled) || recover_extent(&self.disk, &topic, place, &extent).await? {
            return Ok(true);
        }
        self.report.extents_torn += 1;
        self.ended.insert(place.key, Lane::Durable);
        Ok(false)
    }

    /// Whether an entry at `place` would be the next batch of its partition.
    pub(super) fn continues_log(&self, core: CoreId, place: &BatchPlacement) -> bool {
        let Some(owner) = self.owner.get(&place.key) else { return false };
        if self.old_owner.get(&place.key).is_some_and(|old| *old != core) {
            return false;
        }
        let table = self.shards[owner].inner.table.borrow();
        table.by_key(place.key).is_some_and(|p| {
            p.generation() == place.generation
                && !p.health().is_quarantined()
                && p.head().end() == place.base_offset
        })
    }

    /// Compares a partition's recovered log with the log end offset that a journal frame recorded as of the previous
    /// frame. If the log ends earlier, it has lost records in a corrupt or unflushed frame.
    pub(super) fn check_log_end(&mut self, origin: FrameOrigin, recorded: &LogEnd) {
        let FrameOrigin { core, lane, sequence } = origin;
        let key = recorded.key();
        let Some(owner) = self.owner.get(&key) else { return };
        let is_from_other_core = self.old_owner.get(&key).is_some_and(|old| *old != core);
        let mut table = self.shards[owner].inner.table.borrow_mut();
        let Some(slot) = table.slot(key) else { return };
        let Some(partition) = table.partition(slot) else { return };
        let end = if is_from_other_core { Offset(i64::MAX) } else { partition.head().end() };
        let is_recovered = (recorded.generation(), recorded.end()) <= (partition.generation(), end);
        if is_recovered || partition.health().is_quarantined() || self.has_ended_for(lane, key) {
            return;
        }
        if self.is_unflushed_loss(lane, partition) {
            self.ended.insert(key, lane);
        } else {
            quarantine(&self.shards[owner].inner.env, partition, sequence, &mut self.report);
        }
    }

    /// Restores a high watermark from a frame or checkpoint, regardless of which core owned the partition then.
    pub(super) fn restore_high_watermark(&mut self, watermark: &HighWatermarkEntry) {
        let Some(owner) = self.owner.get(&watermark.key()) else { return };
        let mut table = self.shards[owner].inner.table.borrow_mut();
        if let Some(slot) = table.slot(watermark.key())
            && let Some(partition) = table.partition(slot)
        {
            partition.recover_high_watermark(watermark);
        }
    }

    /// Applies an entry, unless its partition already has it or the entry does not continue the partition's log.
    /// `chunks` holds the bytes of the entry's frame.
    pub(super) fn apply(&mut self, origin: FrameOrigin, entry: &JournalEntry<'_>, chunks: &[D::Chunk]) {
        let FrameOrigin { core, lane, sequence } = origin;
        let place = &entry.place;
        let Some(owner) = self.owner.get(&place.key) else { return };
        // Only the journal of the core that stored the partition's state may extend its log.
        let is_from_other_core = self.old_owner.get(&place.key).is_some_and(|old| *old != core);
        let shard = self.shards[owner].clone();
        let mut table = shard.inner.table.borrow_mut();
        let Some(slot) = table.slot(place.key) else { return };
        let now = Now { wall: place.appended_at, ..shard.inner.clock.now() };
        let Some(partition) = table.partition(slot) else { return };
        if is_from_other_core || place.generation != partition.generation() || entry.kind == EntryKind::State
        {
            // Skip an entry of another generation. A lower generation predates a truncation or a move to another
            // core. A higher generation means that the state entry that started it was lost to corruption, so
            // quarantine the partition.
            if place.generation > partition.generation() && !partition.health().is_quarantined() {
                quarantine(&shard.inner.env, partition, sequence, &mut self.report);
            }
            return;
        }
        self.old_owner.entry(place.key).or_insert(core);
        if entry.kind == EntryKind::LogStart {
            // Apply the log start offset even to a quarantined partition, so that deleted records stay deleted.
            if place.base_offset <= partition.head().end() {
                partition.raise_log_start(place.base_offset);
            } else if let Some(lost) =
                Lane::ALL.into_iter().find(|lane| self.is_unflushed_loss(*lane, partition))
            {
                // The deleted records were never flushed and are lost, so the log resumes at the new log start
                // offset. Keep the highest such offset, because concurrent deletions may be journaled out of offset
                // order.
                let start = self.resume_offsets.entry(place.key).or_default();
                *start = place.base_offset.max(*start);
                self.ended.insert(place.key, lost);
            } else {
                partition.raise_log_start(partition.head().end());
                // The log start offset is beyond the recovered log end. Consumers may have seen the missing offsets,
                // so quarantine the partition instead of assigning them again.
                if !partition.health().is_quarantined() {
                    quarantine(&shard.inner.env, partition, sequence, &mut self.report);
                }
            }
            return;
        }
        if partition.health().is_quarantined() || self.has_ended_for(lane, place.key) {
            return;
        }
        let Some(header) = entry.header() else { return };
        let Some(bytes) = header.total_bytes() else { return };
        let at =
            u32::try_from(place.position).map(|position| BatchLocation { segment: place.segment, position });
        let applied = at.ok().map(|at| partition.replay_batch(header, at, now));
        match applied {
            Some(Ok(Applied::Already)) => return,
            Some(Ok(_)) => {}
            // Earlier batches of this relaxed topic were never flushed and are lost.
            Some(Err(_)) if self.is_unflushed_loss(lane, partition) => {
                self.ended.insert(place.key, lane);
                return;
            }
            Some(Err(_)) | None => {
                quarantine(&shard.inner.env, partition, sequence, &mut self.report);
                return;
            }
        }
        let end = match header.attributes().is_control() && !planted(Bug::ReplayWithoutMarkers) {
            true => entry.payload.get(HEADER_BYTES..).and_then(|records| EndMarker::read(header, records)),
            false => None,
        };
        let producers_before = ProducerTally::of(partition.producers());
        partition.replay_producer_and_epoch(header, end, place);
        table.track_producers(slot, producers_before);
        let Some(partition) = table.partition(slot) else { return };
        let held = if entry.kind == EntryKind::Extent {
            TailBatchLayout::HeadAndTail
        } else {
            TailBatchLayout::Whole
        };
        // Use the count of replayed frames as the commit number, because frame sequence numbers of different lanes
        // and cores are not comparable.
        let commit = self.report.frames;
        partition.on_durable(TailBatch {
            base_offset: place.base_offset,
            last_offset: place.last_offset,
            max_timestamp: header.max_timestamp(),
            segment: place.segment,
            position: place.position as u32,
            bytes: bytes as u32,
            sequence: commit,
            source: None,
            slices: slices_of(chunks, entry.at, entry.payload.len()),
            layout: held,
        });
        shard.inner.buffer.add_frame(commit, Vec::new(), bytes, 0);
        shard.inner.buffer.mark_dirty(&mut table, slot);
        shard.inner.buffer.force(0, [slot]);
        self.report.batches += 1;
        self.report.extents += u64::from(held == TailBatchLayout::HeadAndTail);
        self.report.bytes += entry.payload.len() as u64;
    }
}

/// Quarantines a partition whose journal entries do not continue its recovered log.
fn quarantine<D: Disk>(
    env: &ShardEnv<D>,
    partition: &mut Partition<D>,
    sequence: u64,
    report: &mut RecoveryReport,
) {
    tracing::error!(
        topic = %env.topic_name(partition.key()),
        partition = %partition.key(),
        sequence,
        "quarantined a partition with records missing from the journal; its data is kept, but it rejects appends"
    );
    partition.health_mut().quarantine();
    report.partitions_quarantined.push(partition.key());
}
