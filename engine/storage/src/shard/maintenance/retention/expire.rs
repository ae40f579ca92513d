//! Retention: advances the log start offset and deletes expired segments.

use std::ops::Range;
use std::rc::Rc;

use base::io::{Disk, DiskResult, FileName};
use base::{Bug, Now, Offset, PartitionKey, WallMs, planted};

use super::state::Retention;
use crate::log::names::{CLEANED_SUFFIX, COPIED_SUFFIX, DELETED_SUFFIX, SegmentFile, TEMPORARY_PREFIX};
use crate::log::retention::{self, RetentionLimits, RetentionPlan};
use crate::partition::hosted::Partition;
use crate::shard::write::buffer::write_guard::WriteGuard;

impl<D: Disk> Retention<D> {
    /// Applies `retention.ms` and `retention.bytes` to every partition. Call it every
    /// `log.retention.check.interval.ms`.
    pub async fn apply_retention(&self, now: Now) {
        self.clock.set_now(now);
        if self.env.settings().read_only {
            return;
        }
        self.recycler.remover.queue_late_targets().await;

        let keys: Vec<PartitionKey> = self.table.borrow().keys().collect();
        for key in keys {
            if self.health.is_offline() || self.health.is_closing() {
                return;
            }
            if let Err(error) = self.apply_partition_retention(key, now).await {
                self.space.record_if_out_of_space(&error);
                tracing::warn!(topic = %self.env.topic_name(key), partition = %key, %error, "failed to apply retention to the partition; will retry at the next retention check");
            }
        }
    }

    /// Returns the log start offset that `limits` give the whole durable log, if that is above the high watermark.
    #[must_use]
    pub fn expired_tail_end(&self, key: PartitionKey, limits: RetentionLimits, now: Now) -> Option<Offset> {
        let table = self.table.borrow();
        let partition = table.by_key(key).filter(|p| !p.lacks_records())?;
        let (offsets, time) = (partition.offsets(), self.clock.trusted_time(now));
        let plan = retention::plan(partition.head(), offsets.log_start(), offsets.durable(), time, limits)?;
        (plan.log_start > offsets.high_watermark()).then_some(plan.log_start)
    }

    async fn apply_partition_retention(&self, key: PartitionKey, now: Now) -> DiskResult<()> {
        if self.table.borrow().by_key(key).is_some_and(keeps_all_files) {
            return Ok(());
        }
        // If compaction holds the lock, skip the partition until the next pass.
        let Some(guard) = self.table.try_lock_closed_segments(key) else { return Ok(()) };

        // An orphaned file that cannot be deleted must not keep segments from expiring.
        let cleaned = self.remove_orphaned_files(key).await;
        let expired = self.apply_retention_locked(key, now).await;
        let truncated = self.remove_truncated_segments(guard.slot(), key).await;
        expired.and(cleaned).and(truncated)
    }

    /// Deletes the files that crashes and failed deletions have left, without waiting for the next retention check.
    /// Returns false if some may remain.
    pub(in crate::shard) async fn remove_leftover_files(&self) -> bool {
        self.recycler.remover.queue_late_targets().await;

        let may_have_leftovers = |p: &&Partition<D>| p.schedule().may_have_leftovers() && !keeps_all_files(p);
        let keys = Vec::from_iter(self.table.borrow().iter().filter(may_have_leftovers).map(Partition::key));

        let mut is_complete = true;
        for key in keys.into_iter().take_while(|_| !self.health.is_stopping()) {
            let Some(guard) = self.table.try_lock_closed_segments(key) else {
                is_complete = false;
                continue;
            };
            is_complete &= self.remove_orphaned_files(key).await.is_ok();
            is_complete &= self.remove_truncated_segments(guard.slot(), key).await.is_ok();
        }
        is_complete
    }

    async fn apply_retention_locked(&self, key: PartitionKey, now: Now) -> DiskResult<()> {
        let trusted_time = self.clock.trusted_time(now);
        let (slot, plan) = {
            let mut table = self.table.borrow_mut();
            let Some(slot) = table.slot(key) else { return Ok(()) };
            let Some(partition) = table.partition(slot) else { return Ok(()) };
            let idle_ms = self.producer_expiration_ms.get();
            let idle_ms = if planted(Bug::ExpireProducersTooSoon) { 0 } else { idle_ms };
            partition.expire_producers(trusted_time, idle_ms);
            // The limits of a tiered topic depend on its uploads, so only `apply_local_retention` applies them.
            let limits = match partition.settings().tiered {
                Some(_) => RetentionLimits::default(),
                None => RetentionLimits::from(partition.settings()),
            };
            let (start, high_watermark) =
                (partition.offsets().log_start(), partition.offsets().high_watermark());
            let fast_ms = if planted(Bug::RetainByFastClock) { 7_200_000 } else { 0 };
            let (time, mut limits) = (WallMs(trusted_time.0 + fast_ms), limits);
            if planted(Bug::RetainTooLittle) {
                limits.bytes = limits.bytes.map(|bytes| bytes / 4);
            }
            // As in Kafka, DeleteRecords leaves the active segment until appends roll it. A full disk gets no appends.
            if start == partition.log_end() && self.space.is_low_on_space() {
                limits.bytes = Some(0);
            }
            let plan_for = |segments| retention::plan(segments, start, high_watermark, time, limits);
            match plan_for(partition.written()) {
                Some(plan) => (slot, plan),
                None => {
                    if plan_for(partition.head()).is_some() {
                        self.buffer.schedule_segment_write(&mut table, slot);
                    }
                    return Ok(());
                }
            }
        };
        self.apply_plan(slot, key, &plan, now).await
    }

    /// Rolls and deletes segments as planned. Closed segments are deleted even if the roll fails or must wait for
    /// pending writes, because both may need their space.
    pub(super) async fn apply_plan(
        &self,
        slot: u32,
        key: PartitionKey,
        plan: &RetentionPlan,
        now: Now,
    ) -> DiskResult<()> {
        let Some(active_base) = self.table.borrow().by_key(key).map(|p| p.written().active().base) else {
            return Ok(());
        };
        let rolled = if plan.roll { self.roll_expired_segment(slot, now).await } else { Ok(false) };
        let is_rolled = rolled == Ok(true);
        let drops_active = plan.drop.last() == Some(&active_base);
        let mut log_start = if drops_active && !is_rolled { active_base } else { plan.log_start };
        let mut drops_any = plan.drop.first().is_some_and(|&first| is_rolled || first < active_base);
        let needs_flush =
            self.table.borrow().by_key(key).is_some_and(|p| self.journal.deletion_needs_flush(p, log_start));
        if drops_any && needs_flush && !self.journal.flush_for_deletion(|| self.space.is_low_on_space()).await
        {
            let table = self.table.borrow();
            let kept =
                table.by_key(key).and_then(|p| p.written().find(p.schedule().checkpointed().durable_end()));
            log_start = log_start.min(kept.map_or(Offset::ZERO, |segment| segment.base));
            drops_any = plan.drop[0] < log_start && !self.health.is_draining();
        }
        if drops_any && self.journal.raise_log_start(slot, log_start).await {
            self.log_deletion(key, plan.drop[0]..log_start, plan.reason, now);
            let dropped = self.drop_segments(slot, key, log_start).await;
            dropped.inspect_err(|_| self.table.borrow_mut().schedule_orphan_cleanup(key))?;
        }
        rolled.map(drop)
    }

    /// Removes a partition's orphaned files, unless that has already been done. These are segments that a crash or a
    /// failed deletion left before the first live segment, temporary files that compaction failed to remove,
    /// snapshots of interrupted rolls, and abandoned segment copies from a leader.
    async fn remove_orphaned_files(&self, key: PartitionKey) -> DiskResult<()> {
        let removed = self.try_remove_orphaned_files(key).await;
        removed.inspect_err(|_| self.table.borrow_mut().schedule_orphan_cleanup(key))
    }

    async fn try_remove_orphaned_files(&self, key: PartitionKey) -> DiskResult<()> {
        let first = {
            let mut table = self.table.borrow_mut();
            let Some(slot) = table.slot(key) else { return Ok(()) };
            let Some(partition) = table.partition(slot) else { return Ok(()) };
            if !partition.schedule_mut().take_orphan_cleanup() {
                return Ok(());
            }
            partition.written().iter().next().map_or(Offset::ZERO, |s| s.base)
        };
        for entry in self.env.disk.list(&FileName::partition_dir(key)).await? {
            let name = entry.name.base();
            let is_abandoned = name.ends_with(COPIED_SUFFIX) && !self.copier.is_copying(key);
            let temporary = is_abandoned || name.ends_with(CLEANED_SUFFIX) || name.ends_with(DELETED_SUFFIX);
            let is_of_past_roll =
                name.strip_prefix(TEMPORARY_PREFIX).and_then(SegmentFile::parse).is_some_and(|(base, _)| {
                    self.table.borrow().by_key(key).is_some_and(|partition| partition.written().end() != base)
                });

            if temporary || is_of_past_roll || SegmentFile::parse(name).is_some_and(|(base, _)| base < first)
            {
                self.recycler.remover.delete_file(&entry.name, entry.len).await?;
            } else if let Some((base, SegmentFile::Log)) = SegmentFile::parse(name) {
                self.note_if_beyond_log(key, base);
            }
        }
        Ok(())
    }

    /// Rolls an active segment whose records have all expired. Returns false if the partition has pending writes; the
    /// next retention pass tries again.
    pub(super) async fn roll_expired_segment(&self, slot: u32, now: Now) -> DiskResult<bool> {
        let guard = {
            let mut table = self.table.borrow_mut();
            let Some(partition) = table.partition(slot) else { return Ok(false) };
            let is_written = partition.log_end() == partition.written().end();
            let Some(lock) = is_written.then(|| partition.locks().try_lock_writes()).flatten() else {
                self.buffer.schedule_segment_write(&mut table, slot);
                return Ok(false);
            };
            WriteGuard::new(&self.buffer, slot, lock)
        };
        let rolled = self.writer.roll_now(&guard, now).await;
        guard.unlock();
        rolled.map(|()| true)
    }

    pub(super) async fn drop_segments(&self, slot: u32, key: PartitionKey, below: Offset) -> DiskResult<()> {
        let (dropped, incomplete) = {
            let mut table = self.table.borrow_mut();
            let Some(partition) = table.partition(slot) else { return Ok(()) };
            let (dropped, first) = partition.drop_segments_below(below);
            self.segment_reader.invalidate_segments(key, Offset::ZERO..first);
            self.env.stats().segments_dropped += dropped.len() as u64;
            let deferred = partition.deferred().as_slice().iter().map(|range| range.segment);
            (dropped, deferred.take_while(|base| *base < first).collect::<Vec<_>>())
        };
        self.recycler.note_deletion();

        // Wait for any backfill write in flight, so that it cannot reach a file after another partition has reused
        // that file.
        let is_backfilling = self.table.borrow().by_key(key).is_some_and(|p| p.locks().is_backfilling());
        if is_backfilling {
            let Some(guard) = self.buffer.lock_partition_writes(slot).await else { return Ok(()) };
            guard.unlock();
        }
        let dir = FileName::partition_dir(key);
        let entries = self.env.disk.list(&dir).await?;
        let length = |name: &FileName| {
            entries.binary_search_by(|entry| entry.name.cmp(name)).ok().map(|at| entries[at].len)
        };

        let mut kept = false;
        for segment in &dropped {
            let log = dir.join(SegmentFile::Log.name(segment.base));
            if let Some(bytes) = length(&log) {
                // The file of a segment with deferred ranges has holes, so it is not worth reusing.
                let is_complete = incomplete.binary_search(&segment.base).is_err();
                kept |= self.recycler.recycle_segment_file(key, &log, bytes, is_complete).await?;
            }

            let auxiliary = SegmentFile::ALL.into_iter().filter(|file| *file != SegmentFile::Log);
            for name in auxiliary.map(|file| dir.join(file.name(segment.base))) {
                if let Some(bytes) = length(&name) {
                    self.recycler.remover.delete_file(&name, bytes).await?;
                }
            }
        }

        if kept {
            self.env.disk.sync_dir(&FileName::core_dir(self.env.core)).await?;
        }
        self.env.disk.sync_dir(&dir).await
    }

    /// Logs the deletion of `offsets`. Repeats for the same topic and reason are logged at the debug level.
    pub fn log_deletion(&self, key: PartitionKey, offsets: Range<Offset>, reason: &'static str, now: Now) {
        if offsets.is_empty() {
            return;
        }

        let topic = self.env.topic_name(key);
        let (first_offset, last_offset) = (offsets.start.0, offsets.end.0 - 1);
        if !self.deletion_log.borrow_mut().admit(Rc::clone(&topic), reason, now.mono) {
            tracing::debug!(%topic, partition = %key, first_offset, last_offset, reason, "retention is deleting records");
            return;
        }

        let limits = self
            .table
            .borrow()
            .by_key(key)
            .map(|p| (p.settings().retention_ms, p.settings().retention_bytes));
        let (retention_ms, retention_bytes) = limits.unwrap_or_default();
        tracing::info!(%topic, partition = %key, first_offset, last_offset, reason, retention_ms, retention_bytes, "retention is deleting records");
    }
}

/// Whether the partition's files may hold records that its log lacks.
fn keeps_all_files<D: Disk>(partition: &Partition<D>) -> bool {
    partition.is_quarantined_follower() || partition.health().is_incomplete()
}
