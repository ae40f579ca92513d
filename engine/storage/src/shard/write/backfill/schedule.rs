//! Decides when to backfill, and which partitions.
//!
//! The oldest ranges come first, so journal files are released in order. Old files also hold the fewest live bytes,
//! because retention has already deleted the records of short-lived topics.

use std::time::Duration;

use base::io::{BLOCK, Disk, DiskError, DiskResult};
use base::{Instant, LogRateLimiter, Site, buggify};

use super::state::Backfiller;
use super::step::{STEP_BYTES, SpaceBudget};
use crate::shard::disk::transfer::yield_now;
use crate::shard::scheduler::budget::IoClass;
use crate::shard::scheduler::load::Load;
use crate::shard::write::checkpoint::state::Checkpointer;

/// The number of partitions that are backfilled concurrently when backfill cannot wait for spare disk bandwidth.
pub(crate) const URGENT_CONCURRENCY: usize = 4;

/// How often the backlog's size and the set of journal files that it needs are recomputed. Each time, all deferred
/// ranges are scanned.
const REFRESH_INTERVAL: Duration = Duration::from_millis(500);

/// How long a partition is skipped after its backfill fails.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Whether backfill should run now.
enum Urgency {
    Paused,
    /// Backfill runs when the disk scheduler allows it.
    Optional,
    /// Backfill must free space, so its writes do not wait for the disk scheduler.
    Urgent {
        concurrency: usize,
    },
}

impl<D: Disk> Backfiller<D> {
    /// Periodically recomputes the backlog's size and reports a blocked backfill, until the shard closes.
    pub(in crate::shard) async fn run_accounting(&self) {
        let mut refresh_at = Instant(0);
        let limiter = LogRateLimiter::default();
        while !self.health.is_closing() {
            let ticked = self.env.signals.ticked.wait();
            let now = self.clock.now().mono;
            if now >= refresh_at && !self.backlog.is_empty() {
                refresh_at = now.after(REFRESH_INTERVAL);
                self.backlog.refresh();
                let is_blocked = self.report_if_blocked(&limiter);
                self.env.stats().backfill_blocked = u64::from(is_blocked);
                self.backlog.release_spare_files().await;
            }
            if self.backlog.is_empty() {
                // Retention may have deleted the records that a pass was holding.
                self.pass.take();
                self.env.stats().backfill_blocked = 0;
            }
            ticked.await;
        }
    }

    /// Copies deferred ranges to their segments until shutdown begins. It does so when the disk has spare bandwidth,
    /// or when space must be freed.
    pub(in crate::shard) async fn run_backfill(&self, checkpointer: &Checkpointer<D>) {
        while !self.health.is_draining() && !self.health.is_closing() && !self.env.settings().read_only {
            let concurrency = match self.urgency() {
                Urgency::Paused => 0,
                Urgency::Urgent { concurrency } => concurrency,
                Urgency::Optional => {
                    let step = Load::reading(STEP_BYTES) + Load::writing(STEP_BYTES) + Load::flushes(1);
                    if !self.env.disk.try_start(IoClass::Backfill, step).await {
                        continue;
                    }
                    1
                }
            };
            if concurrency == 0 || self.backfill_oldest(concurrency, checkpointer).await != Ok(true) {
                self.env.signals.ticked.wait().await;
            }
        }
    }

    fn urgency(&self) -> Urgency {
        if self.backlog.is_empty() || buggify(Site::HoldBackfill) {
            return Urgency::Paused;
        }
        if self.backlog.is_space_tight() || self.backlog.wastes_space() {
            self.backlog.refresh();
        }
        if self.backlog.is_space_tight() {
            // Backfill needs more space, so pause it until a checkpoint has released the journal files that are
            // already copied.
            if self.backlog.needs_checkpoint() { Urgency::Paused } else { Urgency::Urgent { concurrency: 1 } }
        } else if self.backlog.wastes_space() {
            Urgency::Urgent { concurrency: URGENT_CONCURRENCY }
        } else if self.awaits_local_retention() && !self.backlog.delays_erasure() {
            Urgency::Paused
        } else {
            Urgency::Optional
        }
    }

    /// Whether there are deferred ranges, and local retention will soon delete all of them.
    fn awaits_local_retention(&self) -> bool {
        let table = self.table.borrow();
        let mut deferring = table.iter().filter(|partition| !partition.deferred().is_empty()).peekable();
        deferring.peek().is_some()
            && deferring.all(|partition| partition.settings().has_short_local_retention())
    }

    /// Continues the backfill of the oldest retained journal file with up to `count` reads and `count` writes. If
    /// space is tight, backfills and releases that whole file instead. Returns false if no partition can be
    /// backfilled, or if the rest of the file does not fit on the disk.
    ///
    /// # Errors
    /// Returns the error of a failed step. That partition is skipped for a while, or for the rest of a shutdown.
    pub(in crate::shard) async fn backfill_oldest(
        &self,
        count: usize,
        checkpointer: &Checkpointer<D>,
    ) -> DiskResult<bool> {
        let Some((file, slots)) = self.oldest_file().filter(|(file, _)| !self.is_pinned(*file)) else {
            return Ok(false);
        };
        if self.backlog.is_space_tight() {
            return Box::pin(self.release_in_turn(file, count, checkpointer)).await;
        }
        self.step_partitions((file, &slots), count, SpaceBudget::Share).await.map(|()| true)
    }

    /// Backfills and releases the journal file with incarnation `file` while the other shards wait for their turn.
    /// One shard's share of the free space may be smaller than a journal file, and concurrent backfills could fill
    /// the disk before any of them releases a file.
    pub(super) async fn release_in_turn(
        &self,
        file: u64,
        count: usize,
        checkpointer: &Checkpointer<D>,
    ) -> DiskResult<bool> {
        let turn = self.env.settings().directory.space_turns().enqueue();
        while !turn.is_current() && !self.health.is_closing() {
            self.env.signals.ticked.wait().await;
        }
        while let Some((_, slots)) = self.oldest_file().filter(|(oldest, _)| *oldest == file) {
            if !self.can_release_file(&slots).await? || self.health.is_closing() {
                return Ok(false);
            }
            self.step_partitions((file, &slots), count, SpaceBudget::Whole).await?;
        }
        self.backlog.refresh();
        if self.backlog.has_obsolete_files() && !self.health.is_closing() {
            checkpointer.checkpoint_both().await?;
        }
        Ok(true)
    }

    async fn step_partitions(
        &self,
        oldest: (u64, &[u32]),
        count: usize,
        budget: SpaceBudget,
    ) -> DiskResult<()> {
        let failures = Box::pin(self.advance_pass(oldest, count, budget)).await;
        failures.iter().for_each(|(slot, error)| self.postpone(*slot, error));
        // Yield explicitly, because a backfill step may finish without waiting for any I/O.
        yield_now().await;
        failures.into_iter().next().map_or(Ok(()), |(_, error)| Err(error))
    }

    /// Whether the disk has space for all the deferred data that these partitions have in the oldest journal file.
    /// Copying only part of that data would use up the disk's reserve without releasing the file.
    async fn can_release_file(&self, slots: &[u32]) -> DiskResult<bool> {
        let mut bytes = 0;
        for &slot in slots {
            let Some((key, ranges)) = self
                .table
                .borrow_mut()
                .partition(slot)
                .map(|p| (p.key(), p.deferred().in_oldest_file().to_vec()))
            else {
                continue;
            };
            for range in ranges {
                // Ignore a read error here, because the backfill step reports it.
                let end = self.backlog.end_of_first_file(key, &range).await.unwrap_or(range.start);
                bytes += range.end.min(end + BLOCK as u64) - range.start;
            }
        }
        self.space.fits_in_turn(bytes).await
    }

    /// Lets partitions whose backfill has failed be retried immediately.
    pub(in crate::shard) fn retry_failed(&self) {
        self.table
            .borrow_mut()
            .iter_mut()
            .for_each(|partition| partition.schedule_mut().retry_backfill_at(Instant(0)));
    }

    /// Returns the incarnation of the oldest journal file that can be backfilled, and the slots of the partitions
    /// with deferred ranges in it.
    pub(super) fn oldest_file(&self) -> Option<(u64, Vec<u32>)> {
        let (table, now) = (self.table.borrow(), self.clock.now().mono);
        let candidates = table.slots().iter().zip(0..).filter_map(|(partition, slot)| {
            let partition = partition.as_deref().filter(|p| p.can_backfill(now))?;
            Some((partition.deferred().as_slice().first()?.first.incarnation, slot))
        });
        let oldest = candidates.clone().map(|(file, _)| file).min()?;
        Some((oldest, candidates.filter(|(file, _)| *file == oldest).map(|(_, slot)| slot).collect()))
    }

    fn postpone(&self, slot: u32, error: &DiskError) {
        if let Some(partition) = self.table.borrow_mut().partition(slot) {
            let delay = if self.health.is_draining() { Duration::MAX } else { RETRY_INTERVAL };
            partition.schedule_mut().retry_backfill_at(self.clock.now().mono.after(delay));
            tracing::warn!(topic = %self.env.topic_name(partition.key()), partition = %partition.key(), %error, "backfill failed; the records stay in the journal until a retry succeeds");
        }
    }
}
