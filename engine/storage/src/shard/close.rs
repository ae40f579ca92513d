//! Clean shutdown: drains the journal and truncates every segment and index file to its exact length.

use std::pin::pin;
use std::time::Duration;

use base::io::{Disk, DiskError, DiskFault, DiskOp, DiskResult, FileName};
use base::{Instant, Now};
use futures_util::FutureExt;
use futures_util::future::select;
use metadata::config::BacklogLimit;

use super::components::Shard;
use super::context::health::causes::OfflineCause;
use super::context::shutdown_budget::ShutdownBudget;
use super::write::backfill::schedule::URGENT_CONCURRENCY;
use crate::partition::hosted::Partition;

/// The number of partitions that a shutdown finalizes with one flush.
const FINISH_GROUP: usize = 1024;

/// A shutdown starts no further group after this time. The packaged service is killed after 120 s, and the wait for
/// followers and requests can take 38 s before.
const FINISH_DEADLINE: Duration = Duration::from_secs(70);

/// How often a long shutdown logs its progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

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
        select(pin!(self.drain_and_finish(now)), pin!(self.log_stop_progress(now.mono)))
            .await
            .factor_first()
            .0
    }

    /// Logs what is left to do at intervals, and never returns.
    async fn log_stop_progress(&self, began: Instant) -> DiskResult<()> {
        let mut logged_at = began;
        loop {
            self.inner.env.signals.ticked.wait().await;
            let now = self.inner.clock.now().mono;
            if now.since(logged_at) < PROGRESS_INTERVAL {
                continue;
            }

            logged_at = now;
            tracing::info!(
                core = self.inner.env.core.0,
                elapsed_s = now.since(began).as_secs(),
                backlog_bytes = self.stats().backlog_bytes,
                partitions_left = self.unfinished_slots().len(),
                "still stopping: completing segment files"
            );
        }
    }

    async fn drain_and_finish(&self, now: Now) -> DiskResult<()> {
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
            finished = self.finish_all(now.mono).await.and(backfilled);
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

    /// Removes the relaxed journal lane and the fully backfilled journal files from both checkpoints, so that their
    /// space is freed. The latest checkpoint must cover the whole journal. Returns false if a segment cannot be written.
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

    /// Returns the partitions that were written since they were last finalized.
    fn unfinished_slots(&self) -> Vec<u32> {
        // Skip quiesced partitions: their data is already in segments, and their lock may never be released.
        let is_unfinished = |p: &Partition<D>| {
            (!p.segment().sealed || self.inner.trimmer.has_rolled(p.key()))
                && !p.health().is_offline()
                && !p.is_quiesced()
                && !p.is_quarantined_follower()
                && !p.health().is_incomplete()
        };

        let table = self.inner.table.borrow();
        let partitions = table.slots().iter().enumerate().filter_map(|(slot, p)| Some((slot, p.as_deref()?)));
        let mut slots: Vec<_> = partitions
            .filter(|(_, p)| is_unfinished(p))
            .map(|(slot, p)| (!p.segment().sealed, slot as u32))
            .collect();

        // A later stop would not find the partitions that the trimmer has rolled, so they come first.
        slots.sort_unstable();
        slots.into_iter().map(|(_, slot)| slot).collect()
    }

    /// Finalizes partitions in groups that share a flush, until all are done or the stop that `began` then takes too long.
    async fn finish_partitions(&self, began: Instant) -> DiskResult<()> {
        let must_complete = matches!(self.inner.env.settings().backlog_limit, BacklogLimit::Bytes(_));
        let slots = self.unfinished_slots();

        for (index, group) in slots.chunks(FINISH_GROUP).enumerate() {
            if !must_complete && self.inner.clock.now().mono.since(began) > FINISH_DEADLINE {
                tracing::warn!(
                    core = self.inner.env.core.0,
                    partitions = slots.len() - index * FINISH_GROUP,
                    "stopping before all segment files are complete, to stay within the service's timeout; the records \
                     are safe and the next start serves them: run `ringlog log seal` if the segment files must be complete"
                );
                break;
            }
            self.inner.writer.finish_partitions(group).await?;
        }
        Ok(())
    }

    /// Finalizes the partitions, then takes a checkpoint. The checkpoint records that the file lengths are exact, so it
    /// comes last, after a sync of the directory entries.
    async fn finish_all(&self, began: Instant) -> DiskResult<()> {
        self.finish_partitions(began).await?;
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
