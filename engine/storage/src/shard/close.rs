//! Clean shutdown: drains the journal and truncates every segment and index file to its exact length.

use base::Now;
use base::io::{Disk, DiskError, DiskFault, DiskOp, DiskResult, FileName, join_all_boxed};
use futures_util::FutureExt;
use metadata::config::BacklogLimit;

use super::components::Shard;
use super::context::health::causes::OfflineCause;
use super::context::shutdown_budget::ShutdownBudget;
use super::write::backfill::schedule::URGENT_CONCURRENCY;
use super::write::writer::shutdown::CLOSE_CONCURRENCY;
use crate::partition::hosted::Partition;

impl<D: Disk> Shard<D> {
    /// Rejects new appends, commits the pending ones, truncates every segment and index to its exact length, and takes
    /// a checkpoint. Afterwards the partition directories have the same format as Kafka's, unless a backlog is
    /// left in the journal. See [`BacklogLimit`].
    ///
    /// Shutdown does not wait for a failing disk. Batches that cannot be written to a segment stay in the journal, and
    /// appends that cannot get a journal file are dropped unacknowledged. Keep calling [`Shard::tick`] until this
    /// returns.
    ///
    /// # Errors
    /// Returns any disk error. Acknowledged records are still safe in the journal, which the next startup replays.
    pub async fn close(&self, now: Now) -> DiskResult<()> {
        self.inner.clock.set_now(now);
        self.inner.health.begin_draining();
        self.inner.env.disk.stop_pacing();
        self.inner.env.signals.files.notify();
        self.inner.env.signals.ticked.notify();
        self.inner.cleaner.until_compaction_stopped().await;
        self.inner.journal.drain().await;
        self.inner.trimmer.until_idle().await;
        let mut finished = self.inner.health.check_online();
        if finished.is_ok() {
            finished = self.inner.checkpointer.force_writes(self.inner.journal.commits()).await.map(drop);
        }
        let backfilled = if finished.is_ok() { self.complete_backlog().await } else { Ok(()) };
        self.inner.health.begin_closing();
        finished = finished.and_then(|()| self.inner.health.check_online());
        if finished.is_ok() {
            finished = self.finish_all().await.and(backfilled);
        }
        self.inner.env.signals.commit_wakeup.notify();
        self.inner.env.signals.writer_wakeup.notify();
        self.inner.env.signals.read_ahead_wakeup.notify();
        self.inner.env.signals.files.notify();
        self.inner.env.signals.capacity_freed.notify();
        self.inner.env.signals.ticked.notify();
        self.inner.env.signals.deleted.notify();
        self.inner.env.signals.space_checked.notify();
        if self.inner.health.has_lost_directory() {
            return finished;
        }
        if let Err(error) = self.inner.clock.save_time_at_shutdown(now).await {
            tracing::warn!(%error, "failed to persist the wall-clock time at shutdown");
        }
        if let Err(error) = self.inner.scrubber.save_scrub().await {
            tracing::warn!(%error, "failed to save scrub progress; some segments may be checked again");
        }
        finished
    }

    /// Copies as much of the backlog to the segments as its limit requires at shutdown, and reports the rest.
    async fn complete_backlog(&self) -> DiskResult<()> {
        if self.inner.backlog.is_empty() {
            return Ok(());
        }
        let (limit, budget) = {
            let settings = self.inner.env.settings();
            (settings.backlog_limit, settings.shutdown_budget.clone())
        };
        match limit {
            BacklogLimit::FollowsDisk => self.copy_backlog(&budget).await?,
            BacklogLimit::Bytes(_) => self.copy_backlog(&ShutdownBudget::new(u64::MAX)).await?,
            BacklogLimit::Unlimited => {}
        }
        let bytes = self.stats().backlog_bytes;
        if bytes > 0 {
            tracing::warn!(
                core = self.inner.env.core.0,
                bytes,
                "stopping with a journal backlog; the records are safe in the journal and the next start serves \
                 them: run `ringlog log seal` if the segment files must be complete"
            );
        }
        Ok(())
    }

    /// Copies deferred records from the journal to their segments until none is left or `budget` is spent. A failure
    /// in one partition does not stop the others.
    async fn copy_backlog(&self, budget: &ShutdownBudget) -> DiskResult<()> {
        let (inner, mut result) = (&self.inner, Ok(()));
        tracing::info!(
            core = inner.env.core.0,
            bytes = self.stats().backlog_bytes,
            "copying the journal backlog to segments before shutdown"
        );
        inner.backfiller.retry_failed();
        let mut copied = inner.env.stats().backlog_bytes_backfilled;
        while !inner.health.is_offline() && !budget.is_spent() {
            if inner.backlog.is_space_tight() {
                self.release_backlog_files().await?;
                self.refresh_disk_space(inner.clock.now()).await?;
            }
            let backfilled = inner.backfiller.backfill_oldest(URGENT_CONCURRENCY, &inner.checkpointer).await;
            let total = inner.env.stats().backlog_bytes_backfilled;
            budget.spend(total - std::mem::replace(&mut copied, total));
            match backfilled {
                Ok(true) => {}
                // A truncation or move that began before the shutdown has quiesced a partition. It ends soon, so wait
                // and retry.
                Ok(false)
                    if inner.table.borrow().iter().any(|p| p.is_quiesced() && !p.deferred().is_empty()) =>
                {
                    inner.env.signals.ticked.wait().await
                }
                Ok(false)
                    if self.stats().backlog_bytes > 0
                        && inner
                            .table
                            .borrow()
                            .iter()
                            .any(|p| !p.health().is_incomplete() && !p.deferred().is_empty()) =>
                {
                    result?;
                    tracing::error!(
                        core = inner.env.core.0,
                        bytes = self.stats().backlog_bytes,
                        "not enough free disk space to copy the journal backlog to segments; the records are safe in \
                         the journal: free disk space, then start the broker or run `ringlog log seal`"
                    );
                    let file = FileName::core_dir(inner.env.core);
                    return Err(DiskError { op: DiskOp::Write, file, fault: DiskFault::NoSpace, errno: 0 });
                }
                Ok(false) => break,
                Err(error) => result = Err(error),
            }
        }
        result
    }

    /// Takes the checkpoints needed to release journal files whose deferred records are now in segments. Returns
    /// false if a segment cannot be written.
    async fn release_backlog_files(&self) -> DiskResult<bool> {
        self.inner.backlog.refresh();
        Ok(!self.inner.backlog.needs_checkpoint() || self.inner.checkpointer.checkpoint_both().await?)
    }

    /// Removes the relaxed journal lane and the fully backfilled journal files from both checkpoints, so that older
    /// releases can open the directory. The latest checkpoint must cover the whole journal. Returns false if a
    /// segment cannot be written.
    async fn release_journal_files(&self) -> DiskResult<bool> {
        if !self.inner.journal.has_relaxed_files() {
            return self.release_backlog_files().await;
        }
        // Take another checkpoint, because the older one must not depend on the relaxed lane's files either.
        if !self.inner.checkpointer.take_checkpoint().boxed_local().await? {
            return Ok(false);
        }
        self.inner.journal.remove_relaxed_files().await?;
        self.inner.checkpointer.checkpoint_both().await
    }

    /// Finalizes every partition that was written since it was last finalized, then takes a checkpoint.
    ///
    /// Flushes are batched because a service manager kills a process that stops too slowly. First all segments and
    /// indexes are truncated and flushed together. Then the metadata files are written, for many partitions at a time.
    /// The checkpoint records that the file lengths are exact, so it comes last, after a sync of the directory entries.
    async fn finish_all(&self) -> DiskResult<()> {
        let slots: Vec<u32> = {
            let table = self.inner.table.borrow();
            // Skip quiesced partitions: their data is already in segments, and their lock may never be released.
            let unsealed = |p: &Partition<D>| {
                (!p.segment().sealed || self.inner.trimmer.has_rolled(p.key()))
                    && !p.health().is_offline()
                    && !p.is_quiesced()
                    && !p.is_quarantined_follower()
                    && !p.health().is_incomplete()
            };
            let unsealed_slot = |(slot, p): (usize, &Option<Box<_>>)| {
                p.as_deref().is_some_and(unsealed).then_some(slot as u32)
            };
            table.slots().iter().enumerate().filter_map(unsealed_slot).collect()
        };
        for group in slots.chunks(CLOSE_CONCURRENCY) {
            for finished in
                join_all_boxed(group.iter().map(|&slot| self.inner.writer.finish_partition(slot))).await
            {
                finished?;
            }
        }
        if !slots.is_empty() {
            let flushed = self.inner.files.flush_written().boxed_local().await;
            let healthy: Vec<u32> = {
                let mut table = self.inner.table.borrow_mut();
                // Free file descriptors for the metadata files.
                self.inner.files.close_idle();
                // Skip partitions affected by a failed flush, because their data will not be rewritten now. The
                // checkpoint below reports the error.
                let is_healthy = |slot: &u32| {
                    table
                        .partition(*slot)
                        .is_some_and(|p| !p.health().needs_rewrite() && !p.health().is_offline())
                };
                slots.into_iter().filter(is_healthy).collect()
            };
            self.inner.writer.write_partition_metadata_files(&healthy).await?;
            flushed?;
        }
        if self.inner.checkpointer.take_checkpoint().boxed_local().await?
            && self.release_journal_files().await?
        {
            return Ok(());
        }
        // The data of a partition that cannot be written stays in the journal.
        let table = self.inner.table.borrow();
        let flush_error = || table.suspect_segment().map(|name| DiskError::found(DiskOp::Flush, name));
        self.inner.writer.error().or_else(flush_error).map_or(Ok(()), Err)
    }

    /// Marks the data directory as lost. The shard accepts, acknowledges and writes nothing until the process exits.
    /// Data in memory can still be read.
    pub fn mark_directory_lost(&self) {
        if self.inner.health.has_lost_directory() {
            return;
        }
        let file = FileName::core_dir(self.inner.env.core);
        // Make in-flight frames fail without trying another journal file.
        self.inner.journal.fail_all_lanes();
        self.inner.health.begin_closing();
        self.inner.health.go_offline(
            OfflineCause::Directory,
            &DiskError { op: DiskOp::Open, file, fault: DiskFault::NotFound, errno: 0 },
        );
    }
}
