//! Quiesces a partition: flushes all its records to segment files and blocks further changes.
//!
//! | operation | while the partition is quiesced |
//! |---|---|
//! | appends, DeleteRecords | wait, as under backpressure; during a move or on a follower, appends fail if the wait is long |
//! | reads | continue |
//! | retention, repair | skip the partition until their next pass |
//! | compaction | stops and retries later |
//! | checkpoints | include the partition as it is |
//!
//! The full state of a quiesced partition can be written as one journal entry, which supersedes its earlier entries.

use base::PartitionKey;
use base::io::Disk;
use futures_util::FutureExt;

use super::guard::QuiesceGuard;
use super::state::Quiescer;
use crate::log::cleaner::{SWAP_BYTES_MAX, Swap};
use crate::partition::locks::WakingGuard;
use crate::partition::quiescence::AppendPause;
use crate::shard::context::table::locks::MaintenanceGuard;
use crate::shard::maintenance::cleaner::swap::swap_file;
use crate::shard::replication::quiesce_error::QuiesceError;
use crate::shard::write::buffer::write_guard::WriteGuard;

impl<D: Disk> Quiescer<D> {
    /// Quiesces a partition for as long as the guard is held.
    pub(in crate::shard) async fn quiesce(
        &self,
        key: PartitionKey,
    ) -> Result<QuiesceGuard<'_, D>, QuiesceError> {
        let guard = self.pause(key).await?;
        if let Err(error) = self.flush_quiesced(guard.slot(), key).await {
            guard.end();
            return Err(error);
        }
        Ok(guard)
    }

    /// The first half of [`Self::quiesce`], which blocks appends and waits for the segment writes. It is cancel-safe.
    pub(in crate::shard) async fn pause(
        &self,
        key: PartitionKey,
    ) -> Result<QuiesceGuard<'_, D>, QuiesceError> {
        let (maintenance, pause) = self.begin_quiesce(key).await?;
        let write = self.until_written(maintenance.slot()).await?;
        Ok(QuiesceGuard { pause, write, maintenance: maintenance.into_inner() })
    }

    /// Resumes appends to a quiesced partition without releasing its locks.
    pub(in crate::shard) fn resume_appends(&self, slot: u32) {
        if let Some(partition) = self.table.borrow_mut().partition(slot) {
            partition.quiescence().resume();
        }
        self.env.signals.capacity_freed.notify();
    }

    /// Waits for the lock on the partition's closed segments, then blocks appends.
    async fn begin_quiesce(
        &self,
        key: PartitionKey,
    ) -> Result<(MaintenanceGuard<'_>, WakingGuard<'_, AppendPause>), QuiesceError> {
        loop {
            let ticked = self.env.signals.ticked.wait();
            let slot = self.table.borrow().slot(key).ok_or(QuiesceError::UnknownPartition)?;
            if self.health.is_stopping() || self.env.settings().read_only {
                return Err(QuiesceError::Offline);
            }
            let maintenance = self.table.try_lock_closed_segments(key);
            {
                let mut table = self.table.borrow_mut();
                let quiescence = table.partition(slot).ok_or(QuiesceError::UnknownPartition)?.quiescence();
                if let Some(maintenance) = maintenance {
                    let pause = quiescence.pause(self.clock.now().mono);
                    return Ok((maintenance, WakingGuard::new(pause, &self.env.signals.capacity_freed)));
                }
                quiescence.request();
            }
            ticked.await;
        }
    }

    /// Flushes the partition's files so that they match its in-memory state even after a crash.
    pub(in crate::shard) async fn flush_quiesced(
        &self,
        slot: u32,
        key: PartitionKey,
    ) -> Result<(), QuiesceError> {
        self.files.flush_partition(key).boxed_local().await?;
        if self.table.borrow_mut().partition(slot).is_none_or(|p| p.health().needs_rewrite()) {
            return Err(QuiesceError::Offline);
        }
        // A finished compaction may have failed to delete its `swap` file. Check for that file, because recovery
        // would otherwise redo the segment swap.
        let swap = self.env.disk.read_small(&swap_file(self.env.core), SWAP_BYTES_MAX).await?;
        if swap.and_then(|bytes| Swap::decode(&bytes).ok()).is_some_and(|swap| swap.key == key) {
            self.cleaner.remove_swap_file().await?;
        }
        Ok(())
    }

    /// Waits until all the partition's batches are in segment files, then takes its write lock.
    async fn until_written(&self, slot: u32) -> Result<WriteGuard<'_, D>, QuiesceError> {
        self.journal.until_durable(self.journal.last_ticket()).await.map_err(|_| QuiesceError::Offline)?;
        loop {
            let wait = self.env.signals.files.wait();
            {
                let mut table = self.table.borrow_mut();
                let partition = table.partition(slot).ok_or(QuiesceError::UnknownPartition)?;
                if partition.health().is_offline()
                    || partition.health().has_lost_writes()
                    || self.health.is_stopping()
                {
                    return Err(QuiesceError::Offline);
                }
                if !partition.blocks_checkpoint(u64::MAX)
                    && let Some(guard) = self.buffer.try_lock_writes(&mut table, slot)
                {
                    return Ok(guard);
                }
                self.buffer.mark_write_due(&mut table, slot);
            }
            self.env.signals.writer_wakeup.notify();
            wait.await;
        }
    }
}
