//! Quiesces a partition: flushes all its records to segment files and blocks further changes.
//!
//! | operation | while the partition is quiesced |
//! |---|---|
//! | appends, DeleteRecords | wait, as under backpressure; appends fail if the wait is long |
//! | reads | continue |
//! | retention, repair | skip the partition until their next pass |
//! | compaction | stops and retries later |
//! | checkpoints | include the partition as it is |
//!
//! The full state of a quiesced partition can be written as one journal entry, which supersedes its earlier entries.

use base::PartitionKey;
use base::io::Disk;

use super::state::Quiescer;
use crate::log::cleaner::{SWAP_BYTES_MAX, Swap};
use crate::partition::hosted::QuiesceState;
use crate::shard::maintenance::cleaner::swap::swap_file;
use crate::shard::replication::quiesce_error::QuiesceError;

impl<D: Disk> Quiescer<D> {
    /// Quiesces a partition and returns its slot. The caller must later call [`Quiescer::end_quiesce`].
    pub(in crate::shard) async fn quiesce(&self, key: PartitionKey) -> Result<u32, QuiesceError> {
        let slot = self.begin_quiesce(key).await?;
        if let Err(error) = self.until_written(slot).await {
            self.resume_appends(slot);
            self.table.unlock_closed_segments(slot);
            return Err(error);
        }
        let flushed = self.flush_quiesced(slot, key).await;
        if flushed.is_err() {
            self.end_quiesce(slot);
        }
        flushed.map(|()| slot)
    }

    /// Resumes appends and releases the locks taken by [`Quiescer::quiesce`].
    pub(in crate::shard) fn end_quiesce(&self, slot: u32) {
        self.resume_appends(slot);
        self.buffer.unlock_partition_writes(slot);
        self.table.unlock_closed_segments(slot);
    }

    /// Resumes appends to a quiesced partition without releasing its locks.
    pub(in crate::shard) fn resume_appends(&self, slot: u32) {
        if let Some(partition) = self.table.borrow_mut().partition(slot) {
            partition.quiesce = QuiesceState::None;
        }
        self.env.signals.capacity_freed.notify();
    }

    /// Waits for the lock on the partition's closed segments, then blocks appends.
    async fn begin_quiesce(&self, key: PartitionKey) -> Result<u32, QuiesceError> {
        loop {
            let ticked = self.env.signals.ticked.wait();
            let slot = self.table.borrow().slot(key).ok_or(QuiesceError::UnknownPartition)?;
            if self.health.is_stopping() || self.env.settings().read_only {
                return Err(QuiesceError::Offline);
            }
            let is_locked = self.table.try_lock_closed_segments(key).is_some();
            {
                let mut table = self.table.borrow_mut();
                let partition = table.partition(slot).ok_or(QuiesceError::UnknownPartition)?;
                if is_locked {
                    partition.quiesce =
                        QuiesceState::Quiesced { since: self.clock.now().mono, move_cancelled: false };
                } else if partition.quiesce == QuiesceState::None {
                    partition.quiesce = QuiesceState::Requested;
                }
            }
            if is_locked {
                return Ok(slot);
            }
            ticked.await;
        }
    }

    /// Flushes the partition's files so that they match its in-memory state even after a crash.
    async fn flush_quiesced(&self, slot: u32, key: PartitionKey) -> Result<(), QuiesceError> {
        self.files.flush_written().await?;
        if self.table.borrow_mut().partition(slot).is_none_or(|p| p.flush_failed) {
            return Err(QuiesceError::Offline);
        }
        // A finished compaction may have failed to clear its swap record, and recovery would then redo the swap.
        let swap = self.env.disk.read_small(&swap_file(self.env.core), SWAP_BYTES_MAX).await?;
        if swap.and_then(|bytes| Swap::decode(&bytes).ok()).is_some_and(|swap| swap.key == key) {
            self.cleaner.remove_swap_file().await?;
        }
        Ok(())
    }

    /// Waits until all the partition's batches are in segment files, then takes its write lock.
    async fn until_written(&self, slot: u32) -> Result<(), QuiesceError> {
        self.journal.until_durable(self.journal.last_ticket()).await.map_err(|_| QuiesceError::Offline)?;
        loop {
            let wait = self.env.signals.files.wait();
            {
                let mut table = self.table.borrow_mut();
                let partition = table.partition(slot).ok_or(QuiesceError::UnknownPartition)?;
                if partition.offline || partition.writes_lost || self.health.is_stopping() {
                    return Err(QuiesceError::Offline);
                }
                if !partition.writing && !partition.blocks_checkpoint(u64::MAX) {
                    partition.writing = true;
                    return Ok(());
                }
                self.buffer.mark_write_due(&mut table, slot);
            }
            self.env.signals.writer_wakeup.notify();
            wait.await;
        }
    }
}
