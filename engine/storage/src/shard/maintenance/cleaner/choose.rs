//! The log cleaner's main loop, which repeatedly compacts the core's log with the highest dirty ratio.

use std::time::Duration;

use base::io::Disk;
use base::record::HEADER_BYTES;
use base::{Instant, Now, Offset, PartitionKey, WallMs};
use metadata::config::CleanerSettings;
use rustc_hash::FxHashMap;

use super::round::{CleanError, CompactionTarget};
use super::state::Cleaner;
use crate::log::Segments;
use crate::log::cleaner::{CleanLimits, Cleanable, CompactionInputs, Throttle, cleanable, is_due};
use crate::log::scan::{CorruptBatch, HeaderScanner, Step};
use crate::partition::hosted::Partition;
use crate::shard::context::table::locks::MaintenanceGuard;
use crate::shard::disk::space::admission::SpaceLevel;
use crate::shard::read::fetched::FetchError;
use crate::shard::write::backlog::read::Unreadable;

/// How long a partition is skipped after its compaction fails.
const ERROR_BACKOFF: Duration = Duration::from_secs(300);

/// The shorter backoff used while a rolled segment is still being written and will soon be cleanable.
const PENDING_WRITE_BACKOFF: Duration = Duration::from_secs(1);

/// Caches the timestamp of each segment's first batch, from which `max.compaction.lag.ms` is measured.
type FirstTimestamps = FxHashMap<(PartitionKey, Offset), i64>;

/// Marks a compaction round as in progress until the guard is dropped, which also happens if the task is cancelled.
struct CleaningGuard<'a, D: Disk> {
    cleaner: &'a Cleaner<D>,
    _lock: MaintenanceGuard<'a>,
}

impl<'a, D: Disk> CleaningGuard<'a, D> {
    fn begin(cleaner: &'a Cleaner<D>, lock: MaintenanceGuard<'a>) -> CleaningGuard<'a, D> {
        cleaner.cleaning.set(true);
        CleaningGuard { cleaner, _lock: lock }
    }
}

impl<D: Disk> Drop for CleaningGuard<'_, D> {
    fn drop(&mut self) {
        self.cleaner.cleaning.set(false);
    }
}

impl<D: Disk> Cleaner<D> {
    /// Compacts the core's logs until `Shard::close`, one at a time. Spawn it once.
    pub async fn run_cleaner(&self) {
        if self.env.settings().read_only {
            return;
        }
        let now = self.clock.now().mono;
        let mut throttle = Throttle::new(now, self.settings.get().io_bytes_per_second);
        let mut first_timestamps = FirstTimestamps::default();
        let mut idle_since: Option<Instant> = None;
        let mut has_pending_writes = false;
        loop {
            self.discard_committed_swap().await;

            let wait = self.env.signals.ticked.wait();
            if self.health.is_stopping() {
                return;
            }
            let (now, settings) = (self.clock.now(), self.settings.get());
            let backoff = if has_pending_writes {
                settings.backoff.min(PENDING_WRITE_BACKOFF)
            } else {
                settings.backoff
            };
            let is_backing_off = idle_since.is_some_and(|since| now.mono < since.after(backoff));
            // Do not compact while space is low, because compaction needs extra disk space before it frees any.
            let is_low_on_space = self.space.space_level() != SpaceLevel::Plenty;
            if !settings.enabled || is_backing_off || is_low_on_space || self.health.is_offline() {
                wait.await;
                continue;
            }
            let found;
            (found, has_pending_writes) = self.find_dirtiest_log(&mut first_timestamps, now).await;
            match found {
                Some(target) => self.compact(&target, &mut throttle).await,
                None => {
                    idle_since = Some(now.mono);
                    // Wait for a tick even with a zero backoff, so that other tasks can run.
                    wait.await;
                }
            }
        }
    }

    async fn compact(&self, target: &CompactionTarget, throttle: &mut Throttle) {
        // A topic that has become compacted may still have deferred records in the journal. Compaction reads whole
        // segment files, so backfill those records first. That can take long, so it runs without the maintenance
        // lock, and the partition to compact is chosen again afterwards.
        if self.table.borrow().by_key(target.key).is_some_and(|p| !p.deferred().is_empty()) {
            // A shutdown interrupts the backfill, which is no failure of compaction.
            if let Err(error) = self.backfiller.backfill_partition(target.slot, Unreadable::Fail).await
                && !self.health.is_draining()
            {
                self.handle_compaction_error(target, error.into()).await;
            }
            self.env.signals.ticked.wait().await;
            return;
        }
        let Some(lock) =
            self.table.try_lock_closed_segments(target.key).filter(|lock| lock.slot() == target.slot)
        else {
            // Retention holds the partition's lock and will finish shortly, so retry after the next tick.
            self.env.signals.ticked.wait().await;
            return;
        };
        let _cleaning = CleaningGuard::begin(self, lock);
        let result = self.run_compaction_round(target, throttle).await;
        self.discard_committed_swap().await;

        self.env.stats().compaction_map_bytes = 0;
        if let Some(partition) = self.table.borrow_mut().partition(target.slot) {
            partition.schedule_mut().on_compaction_ended(matches!(result, Err(CleanError::Interrupted)));
        }
        if let Err(error) = result {
            self.handle_compaction_error(target, error).await;
        }
    }

    async fn handle_compaction_error(&self, target: &CompactionTarget, error: CleanError) {
        if matches!(error, CleanError::Interrupted) {
            return;
        }
        tracing::warn!(topic = %self.env.topic_name(target.key), partition = %target.key, %error, "compaction failed; skipping this partition for five minutes");
        {
            let mut table = self.table.borrow_mut();
            self.env.stats().compaction_errors += 1;
            let until = self.clock.now().mono.after(ERROR_BACKOFF);
            if let Some(partition) = table.partition(target.slot) {
                partition.schedule_mut().retry_compaction_at(until);
            }
        }
        if let CleanError::Corrupt { base, damaged } = error
            && let Err(error) = self.quarantine_after_compaction_error(target.key, base, damaged).await
        {
            tracing::warn!(topic = %self.env.topic_name(target.key), partition = %target.key, %error, "failed to quarantine corruption found during compaction");
        }
    }

    /// Quarantines corruption found during compaction, as a reader would.
    async fn quarantine_after_compaction_error(
        &self,
        key: PartitionKey,
        base: Offset,
        corruption: CorruptBatch,
    ) -> Result<(), FetchError> {
        let source = self.segment_reader.open_source(key, base).await?;
        self.verifier.quarantine_up_to(&source, (0, base), corruption.position).await?;
        Ok(())
    }

    /// Returns the next partition to compact, if any is due, and whether pending segment writes may make more data
    /// cleanable.
    async fn find_dirtiest_log(
        &self,
        first_timestamps: &mut FirstTimestamps,
        now: Now,
    ) -> (Option<CompactionTarget>, bool) {
        let slots = self.table.borrow().slots().len() as u32;
        let trusted_time = self.clock.trusted_time(now);
        let (mut best, mut best_ppm): (Option<CompactionTarget>, u32) = (None, 0);
        let (mut dirty_max, mut uncleanable) = (0, 0);
        let mut has_pending_writes = false;
        first_timestamps.retain(|(key, _), _| self.table.borrow().slot(*key).is_some());
        for slot in 0..slots {
            let found = {
                let mut table = self.table.borrow_mut();
                if table.partition(slot).is_some_and(|p| p.has_more_to_clean(trusted_time)) {
                    self.buffer.schedule_segment_write(&mut table, slot);
                    has_pending_writes = true;
                }
                let Some(partition) = table.partition(slot).filter(|p| p.settings().cleanup.compacts())
                else {
                    continue;
                };
                let is_backing_off = !partition.schedule().may_compact(now.mono);
                if is_backing_off || !partition.corrupt_ranges().is_empty() {
                    uncleanable += 1;
                    continue;
                }
                partition.schedule_mut().end_compaction_backoff();
                partition.cleanable(trusted_time).filter(|(key, ..)| !self.reader.is_loading(*key))
            };
            let Some((key, part, limits)) = found else { continue };
            dirty_max = dirty_max.max(part.dirty_ppm());
            let first = match limits.lag_max_ms {
                u64::MAX => None,
                _ => self.earliest_dirty_timestamp(key, &part, first_timestamps).await,
            };
            if is_due(&part, &limits, first, trusted_time) && (best.is_none() || part.dirty_ppm() > best_ppm)
            {
                best_ppm = part.dirty_ppm();
                best = Some(CompactionTarget { slot, key, cleanable: part });
            }
        }
        self.env.stats().compaction_dirty_percent_max = u64::from(dirty_max) / 10_000;
        self.env.stats().compaction_uncleanable_partitions = uncleanable;
        (best, has_pending_writes)
    }

    /// Returns the earliest timestamp among the first batches of the dirty segments, ignoring unreadable ones.
    async fn earliest_dirty_timestamp(
        &self,
        key: PartitionKey,
        part: &Cleanable,
        known: &mut FirstTimestamps,
    ) -> Option<i64> {
        let bases: Vec<Offset> = {
            let table = self.table.borrow();
            let written = table.by_key(key)?.written();
            let dirty = |base: &Offset| *base < part.end && written.end_of(*base) > part.from;
            written.iter().map(|s| s.base).filter(dirty).collect()
        };
        known.retain(|(of, base), _| *of != key || bases.contains(base));
        let mut earliest = None;
        for base in bases {
            let time = match known.get(&(key, base)) {
                Some(time) => *time,
                None => {
                    let read = self.reader.read_at_stable_revision(key, async || {
                        let source = self.segment_reader.open_source(key, base).await?;
                        let slices = self.segment_reader.read_range(&source, 0, HEADER_BYTES).await?;
                        match HeaderScanner::new(&slices, 0, source.end, source.base).next()? {
                            Step::Batch(found) => Ok(found.header.max_timestamp()),
                            Step::More { .. } | Step::End => Ok(-1),
                        }
                    });
                    // Skip an unreadable segment here. The compaction round will report the read error.
                    let Ok(time) = read.await else { continue };
                    known.insert((key, base), time);
                    time
                }
            };
            if time > 0 {
                earliest = Some(earliest.map_or(time, |before: i64| before.min(time)));
            }
        }
        earliest
    }

    /// Waits until any running compaction has stopped.
    pub(in crate::shard) async fn until_compaction_stopped(&self) {
        loop {
            let wait = self.env.signals.files.wait();
            if !self.cleaning.get() || self.health.is_offline() {
                return;
            }
            wait.await;
        }
    }

    /// Updates the compaction settings. The limits in `settings` are this core's share of the broker's.
    pub fn set_cleaner(&self, settings: CleanerSettings) {
        self.settings.set(settings);
    }
}

impl<D: Disk> Partition<D> {
    /// Returns the part of the log that may be compacted now, if any.
    fn cleanable(&self, now: WallMs) -> Option<(PartitionKey, Cleanable, CleanLimits)> {
        // Start no round while a task is waiting to quiesce the partition. That task polls only once per tick, so it
        // would starve if an interrupted round could restart immediately.
        if self.lacks_records()
            || self.health().is_offline()
            || self.health().needs_rewrite()
            || self.pauses_compaction()
        {
            return None;
        }
        let limits = CleanLimits::from(self.settings());
        let part = cleanable(&self.cleaner_input(self.written()), &limits, now);
        (part.dirty_bytes > 0).then_some((self.key(), part, limits))
    }

    /// Whether a rolled segment would become cleanable once the segment writer has finished it. If so, the write must
    /// be requested: in a log with too little traffic to fill a block, the batch that caused the roll stays in memory
    /// indefinitely, and the segment is never closed.
    fn has_more_to_clean(&self, now: WallMs) -> bool {
        if !self.settings().cleanup.compacts() || self.head().active().base == self.written().active().base {
            return false;
        }
        let limits = CleanLimits::from(self.settings());
        let end = |segments| cleanable(&self.cleaner_input(segments), &limits, now).end;
        end(self.head()) > end(self.written())
    }

    fn cleaner_input<'a>(&self, segments: &'a Segments) -> CompactionInputs<'a> {
        CompactionInputs {
            segments,
            log_start: self.offsets().log_start(),
            cleaned: self.cleaned(),
            last_stable: self.offsets().last_stable(),
        }
    }
}
