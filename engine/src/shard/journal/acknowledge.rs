//! Acknowledges written frames in sequence order and makes their batches visible.

use super::flight::{ExtentWrite, InFlightFrame, batch_slices};
use super::frame_times::FrameTimes;
use super::state::{Journal, JournalState, Unflushed};
use crate::base::{Now, Site, buggify};
use crate::io::Disk;
use crate::journal::{BatchStorage, FrameEntry};
use crate::partition::tail::{TailBatch, TailBatchLayout};
use crate::shard::table::state::Partitions;

/// The number of empty entry vectors kept to avoid allocations.
const SPARE_LISTS: usize = 4;

impl<D: Disk> Journal<D> {
    /// Waits until all frames up to `sequence` are acknowledged. Returns false if the journal file fails first.
    pub(in crate::shard) async fn until_acknowledged(&self, sequence: u64) -> bool {
        loop {
            let wait = self.env.signals.committed.wait();
            if self.journal_failed.get() {
                return false;
            }
            if self.durable.get() >= sequence {
                return true;
            }
            wait.await;
        }
    }

    /// Makes a durable frame's batches visible, then wakes the waiting tasks.
    pub(in crate::shard) fn acknowledge(&self, times: &FrameTimes, flight: InFlightFrame<D>) {
        let InFlightFrame { chunks, extents: blocks, entries, .. } = flight;
        let sequence = times.ticket;
        {
            let mut state = self.state.borrow_mut();
            let mut table = self.table.borrow_mut();
            let mut slots = self.buffer.spare_slots();
            let mut bytes = 0;
            for entry in &entries {
                if self.apply_durable_entry(&mut table, sequence, entry, &chunks, &blocks) {
                    if slots.last() != Some(&entry.slot) {
                        slots.push(entry.slot);
                    }
                    bytes += entry.bytes as usize;
                }
            }
            self.buffer.add_frame(sequence, slots, bytes);
            self.note_flush(&mut state, times, self.clock.now());
            self.env.stats().commits += 1;
            self.env.stats().journal_bytes += times.bytes;
            state.recent.note(*times);
            state.sealed.pop_front();
            self.durable.set(sequence);
            self.buffer.evict_if_pool_low(&mut table, &self.env.disk);
            if buggify(Site::EvictTails) {
                self.buffer.evict(&mut table, usize::MAX / 2, &self.env.disk);
            }
            for entry in &entries {
                table.note_change(entry.slot);
            }
            if state.spare_entries.len() < SPARE_LISTS {
                let mut entries = entries;
                entries.clear();
                state.spare_entries.push(entries);
            }
        }
        self.env.signals.committed.notify();
        self.env.signals.commit_wakeup.notify();
        if self.writer_is_due() {
            self.env.signals.writer_wakeup.notify();
        }
    }

    fn writer_is_due(&self) -> bool {
        self.buffer.has_writes(&self.env.disk)
            || self.needed_journal_bytes().is_some()
            || self.checkpoint_due()
    }

    /// Applies one entry of a durable frame, adding its batch to the partition's in-memory tail. Returns false if the
    /// partition was removed or the entry has no batch.
    fn apply_durable_entry(
        &self,
        table: &mut Partitions<D>,
        sequence: u64,
        entry: &FrameEntry,
        chunks: &[D::Chunk],
        blocks: &[ExtentWrite<D>],
    ) -> bool {
        let Some(partition) = table.partition(entry.slot) else { return false };
        if entry.bytes == 0 {
            partition.offsets.raise_log_start(entry.base_offset);
            return false;
        }
        let held = match entry.stored {
            BatchStorage::Extent(index) => blocks[index as usize].placement(entry),
            BatchStorage::Frame => TailBatchLayout::Whole,
        };
        partition.on_durable(TailBatch {
            base_offset: entry.base_offset,
            last_offset: entry.last_offset,
            max_timestamp: entry.max_timestamp,
            segment: entry.segment,
            position: entry.position as u32,
            bytes: entry.bytes,
            sequence,
            slices: batch_slices(entry, chunks, blocks),
            layout: held,
        });
        self.buffer.mark_dirty(table, entry.slot);
        true
    }

    fn note_flush(&self, state: &mut JournalState<D>, times: &FrameTimes, now: Now) {
        if times.flushed {
            state.flush_mark = times.ticket;
            state.flushed_at = Some(times.durable);
            // The flush does not cover frames that were sealed after this one.
            let sealed = state.unflushed.sealed;
            state.unflushed = Unflushed { sealed, ..Default::default() };
            self.env.stats().flushes += 1;
        } else {
            state.unflushed.bytes += times.bytes;
            state.unflushed.since.get_or_insert(now);
        }
    }
}
