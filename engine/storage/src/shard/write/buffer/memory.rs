//! Allocates I/O buffers, evicting written batches from memory when the pool runs low.

use base::io::{BLOCK, Disk, DiskResult, IO_BYTES_MAX, WRITER_SHARE};
use smallvec::SmallVec;

use super::state::{BufferState, WriteBuffer};
use crate::partition::hosted::Partition;
use crate::partition::prefetch::PREFETCH_PARTITIONS;
use crate::shard::context::table::state::Partitions;
use crate::shard::read::segment_reader::read_budget::READ_HEADROOM_SHARE;

/// Pool bytes that appends must leave free, so that the segment writer and readers can always make progress.
pub(in crate::shard) fn reserved_pool_bytes<D: Disk>(disk: &D) -> usize {
    disk.pool_size() / WRITER_SHARE + disk.pool_size() / READ_HEADROOM_SHARE
}

impl<D: Disk> WriteBuffer<D> {
    /// Waits until an append that met backpressure is worth retrying: after the next frame seal, segment write or tick.
    /// Call it directly after the append, with no await in between, or the wakeup may be missed.
    pub async fn wait_for_capacity(&self) {
        let wait = self.env.signals.capacity_freed.wait();
        if !self.health.is_offline() {
            wait.await;
        }
    }

    /// Evicts cached batches if the buffer pool is running low. Tasks that are already waiting for memory depend on
    /// this, because they do not evict anything themselves.
    pub(in crate::shard) fn evict_if_pool_low(&self, table: &mut Partitions<D>, disk: &D) {
        let mut state = self.state.borrow_mut();
        let goal = reserved_pool_bytes(disk);
        if disk.pool_free() < goal {
            state.evict(table, goal - disk.pool_free(), disk);
        }
    }

    /// Evicts cached batches, oldest frame first, until `bytes` more are free. Batches not yet in a segment are kept,
    /// and their partitions are scheduled for writing. Returns false if no frame could be freed.
    pub(in crate::shard) fn evict(&self, table: &mut Partitions<D>, bytes: usize, disk: &D) -> bool {
        self.state.borrow_mut().evict(table, bytes, disk)
    }

    /// Waits for a buffer for the shard's own writes. The wait is short because appends leave a reserve in the pool.
    pub(in crate::shard) async fn acquire_io_buffer(&self, bytes: usize) -> D::Buf {
        loop {
            let wait = self.env.signals.capacity_freed.wait();
            if let Some(buffer) = self.env.disk.take(bytes) {
                return buffer;
            }
            {
                let mut state = self.state.borrow_mut();
                let mut table = self.table.borrow_mut();
                if state.evict(&mut table, bytes, &*self.env.disk) {
                    continue;
                }
            }
            // Wake the segment writer, because eviction has scheduled writes for the batches that it could not free.
            self.env.signals.writer_wakeup.notify();
            wait.await;
        }
    }

    /// Writes `bytes` at the block-aligned position `at`, padded with zeros to a block boundary.
    pub(in crate::shard) async fn write_padded(
        &self,
        file: &D::File,
        at: u64,
        bytes: &[u8],
    ) -> DiskResult<()> {
        let mut at = at;
        for part in bytes.chunks(IO_BYTES_MAX) {
            let padded = part.len().next_multiple_of(BLOCK);
            let mut buffer = self.acquire_io_buffer(padded).await;
            buffer[..part.len()].copy_from_slice(part);
            buffer[part.len()..padded].fill(0);
            let chunk = self.env.disk.seal(buffer, padded);
            let written = self.env.disk.write(file, at, chunk).await;

            // A concurrent write may be waiting for this buffer, and recovery has no ticks to wake it.
            if self.env.is_recovering() {
                self.env.signals.capacity_freed.notify();
            }
            written?;
            at += padded as u64;
        }
        Ok(())
    }
}

impl BufferState {
    fn evict<D: Disk>(&mut self, table: &mut Partitions<D>, bytes: usize, disk: &D) -> bool {
        let goal = disk.pool_free() + bytes;
        let mut any = false;
        // Frames that cannot be evicted yet and go back into the queue. If only offline partitions still need a
        // frame, it is skipped so that it does not block the eviction of later frames.
        let mut pinned = SmallVec::<[_; 1]>::new();
        while disk.pool_free() < goal {
            let Some(mut frame) = self.tails.take_oldest() else { break };
            let sequence = frame.sequence;
            let mut kept = 0;
            for i in 0..frame.slots.len() {
                if i.is_multiple_of(PREFETCH_PARTITIONS) {
                    let next = frame.slots[i..].iter().copied().take(PREFETCH_PARTITIONS);
                    table.prefetch(next, Partition::prefetch_for_eviction);
                }

                let slot = frame.slots[i];
                let is_released = table.evict_tail(slot, sequence)
                    || table
                        .partition(slot)
                        .is_some_and(|p| self.copies.take_from_pool((slot, p), sequence, disk));
                if !is_released {
                    // Do not schedule an offline partition, which would cause a busy loop. It is retried on the next
                    // tick.
                    if table.partition(slot).is_some_and(|p| !p.health().is_offline()) {
                        self.mark_write_due(table, slot);
                    }
                    frame.slots[kept] = slot;
                    kept += 1;
                }
            }
            frame.slots.truncate(kept);
            if kept > 0 {
                let pinned_by_online = frame
                    .slots
                    .iter()
                    .any(|slot| table.partition(*slot).is_some_and(|p| !p.health().is_offline()));
                pinned.push(frame);
                if pinned_by_online {
                    break;
                }
                continue;
            }
            any = true;
            self.tails.recycle(frame.slots);
        }
        while let Some(frame) = pinned.pop() {
            self.tails.put_back(frame);
        }
        any
    }
}
