//! Acknowledges written frames in sequence order and makes their batches visible.

use base::io::Disk;
use base::{Site, buggify};

use super::flight::{InFlightFrame, batch_slices};
use super::frame_times::FrameTimes;
use super::state::Journal;
use crate::journal::{BatchStorage, FrameEntry, JournalLocation, Lane};
use crate::partition::hosted::Partition;
use crate::partition::prefetch::PREFETCH_PARTITIONS;
use crate::partition::tail::{TailBatch, TailBatchLayout};
use crate::shard::context::table::state::Partitions;

impl<D: Disk> Journal<D> {
    /// Waits until all frames up to `sequence` are acknowledged. Returns false if the journal file fails first.
    pub(in crate::shard) async fn until_acknowledged(&self, lane: Lane, sequence: u64) -> bool {
        loop {
            let wait = self.env.signals.committed.wait();
            if self.progress[lane].has_failed() {
                return false;
            }
            if self.progress[lane].acknowledged() >= sequence {
                return true;
            }
            wait.await;
        }
    }

    /// Makes a durable frame's batches visible, then wakes the waiting tasks.
    pub(in crate::shard) fn acknowledge(&self, times: &FrameTimes, flight: InFlightFrame<D>) {
        assert_eq!(times.ticket, flight.sequence, "the timestamps belong to another frame");
        let (lane, commit) = (flight.lane, self.commits.get() + 1);
        self.commits.set(commit);
        self.published.remove_sealed(lane, flight.sequence);

        {
            let mut table = self.table.borrow_mut();
            let mut slots = self.buffer.spare_slots();
            let mut bytes = 0;
            for entries in flight.entries.chunks(PREFETCH_PARTITIONS) {
                table.prefetch(entries.iter().map(|entry| entry.slot), Partition::prefetch_for_commit);
                for entry in entries {
                    if self.apply_durable_entry(&mut table, commit, entry, &flight) {
                        if slots.last() != Some(&entry.slot) {
                            slots.push(entry.slot);
                        }
                        bytes += entry.bytes as usize;
                    }
                    table.note_change(entry.slot);
                }
            }

            self.buffer.add_frame(commit, slots, bytes, flight.memory_bytes);
            self.buffer.write_behind(&mut table, flight.memory_bytes);
            self.count_commit(lane, times);
            self.progress[lane].acknowledge(times);
            self.buffer.evict_if_pool_low(&mut table, &self.env.disk);
            if buggify(Site::EvictTails) {
                self.buffer.evict(&mut table, usize::MAX / 2, &self.env.disk);
            }
            self.frames[lane].recycle(flight.entries);
        }
        self.env.signals.committed.notify();
        self.env.signals.commit_wakeup.notify();
        self.flusher.wake_lane_changes();
        if self.writer_is_due() {
            self.env.signals.writer_wakeup.notify();
        }
    }

    fn writer_is_due(&self) -> bool {
        self.buffer.has_writes()
            || self.capacity.needed_journal_bytes().is_some()
            || self.capacity.checkpoint_due()
    }

    /// Applies one entry of a durable frame, adding its batch to the partition's in-memory tail. Returns false if the
    /// partition was removed or the entry has no batch.
    fn apply_durable_entry(
        &self,
        table: &mut Partitions<D>,
        commit: u64,
        entry: &FrameEntry,
        flight: &InFlightFrame<D>,
    ) -> bool {
        let Some(partition) = table.partition(entry.slot) else { return false };
        assert!(entry.bytes > 0 || flight.lane == Lane::Durable, "only the durable lane may delete records");
        if entry.bytes == 0 {
            partition.raise_log_start(entry.base_offset);
            return false;
        }
        let (layout, frame) = match entry.stored {
            BatchStorage::Extent(index) => (flight.extents[index as usize].placement(entry), None),
            BatchStorage::Frame => (TailBatchLayout::Whole, flight.location),
        };
        partition.on_durable(TailBatch {
            base_offset: entry.base_offset,
            last_offset: entry.last_offset,
            max_timestamp: entry.max_timestamp,
            segment: entry.segment,
            position: entry.position as u32,
            bytes: entry.bytes,
            sequence: commit,
            slices: batch_slices(entry, &flight.chunks, &flight.extents),
            layout,
            source: frame
                .map(|frame| JournalLocation { position: frame.position + u64::from(entry.start), ..frame }),
        });

        // Start a roll at once, so that the partition's producers do not meet it at their next one.
        if entry.position == 0 && partition.pending_rolls() > 0 {
            self.buffer.mark_write_due(table, entry.slot);
        }
        self.buffer.mark_dirty(table, entry.slot);
        true
    }

    fn count_commit(&self, lane: Lane, times: &FrameTimes) {
        if lane == Lane::Durable {
            self.env.disk.record_commit(times.sealed, times.written, times.durable, times.bytes);
        }
        let mut stats = self.env.stats();
        stats.commits += 1;
        stats.journal_bytes += times.bytes;
        match lane {
            Lane::Durable => stats.flushes += 1,
            Lane::Relaxed => {
                stats.relaxed_commits += 1;
                stats.relaxed_bytes += times.bytes;
            }
        }
    }
}
