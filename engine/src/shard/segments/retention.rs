//! Retention: advances the log start offset and deletes expired segments.

use crate::base::{Bug, Now, Offset, PartitionKey, Site, WallMs, buggify, planted};
use crate::io::{Disk, DiskError, DiskFault, DiskOp, DiskResult, FileName};
use crate::journal::BatchPlacement;
use crate::log::names::{CLEANED_SUFFIX, COPIED_SUFFIX, DELETED_SUFFIX, SegmentFile};
use crate::log::retention::{self, RetentionLimits};
use crate::partition::hosted::SwapState;
use crate::shard::append::FRAME_BYTES_TARGET;
use crate::shard::state::{Shard, State};
use crate::shard::ticket::Ticket;

impl<D: Disk> Shard<D> {
    /// Applies `retention.ms` and `retention.bytes` to every partition. Call it every
    /// `log.retention.check.interval.ms`.
    pub async fn apply_retention(&self, now: Now) {
        self.inner.now.set(now);
        if self.inner.settings.read_only {
            return;
        }
        let keys: Vec<PartitionKey> = self.inner.state.borrow().by_key.keys().copied().collect();
        for key in keys {
            if self.inner.is_offline() || self.inner.closing.get() {
                return;
            }
            if let Err(error) = self.apply_partition_retention(key, now).await {
                self.record_if_out_of_space(&error);
                tracing::warn!(partition = %key, %error, "failed to apply retention to the partition; will retry at the next retention check");
            }
        }
    }

    async fn apply_partition_retention(&self, key: PartitionKey, now: Now) -> DiskResult<()> {
        if self.inner.state.borrow().by_key(key).is_some_and(|p| p.is_quarantined_follower()) {
            return Ok(());
        }
        // If compaction holds the lock, skip the partition until the next pass.
        let Some(slot) = self.try_lock_closed_segments(key) else { return Ok(()) };
        let retained = self.apply_retention_locked(key, now).await;
        self.unlock_closed_segments(slot);
        retained
    }

    /// Tries to lock a partition's closed segments, and returns its slot. Returns `None` if the partition is not
    /// hosted, is already locked, or has an interrupted segment swap, which only recovery can resolve.
    pub(crate) fn try_lock_closed_segments(&self, key: PartitionKey) -> Option<u32> {
        let mut state = self.inner.state.borrow_mut();
        let slot = state.slot(key)?;
        let partition = state.partition(slot)?;
        if buggify(Site::Tended) {
            return None;
        }
        let free =
            partition.swap == SwapState::Idle && !std::mem::replace(&mut partition.maintenance_locked, true);
        free.then_some(slot)
    }

    /// Releases the lock on a partition's closed segments.
    pub(crate) fn unlock_closed_segments(&self, slot: u32) {
        let mut state = self.inner.state.borrow_mut();
        match state.partition(slot) {
            Some(partition) => partition.maintenance_locked = false,
            None => state.release_removed_partition(slot),
        }
        drop(state);
        self.inner.files.notify();
    }

    async fn apply_retention_locked(&self, key: PartitionKey, now: Now) -> DiskResult<()> {
        self.remove_orphaned_files(key).await?;
        let trusted_time = self.trusted_time(now);
        let (slot, plan) = {
            let mut state = self.inner.state.borrow_mut();
            let Some(slot) = state.slot(key) else { return Ok(()) };
            let Some(partition) = state.partition(slot) else { return Ok(()) };
            let idle_ms = self.inner.producer_expiration_ms.get();
            let idle_ms = if planted(Bug::ExpireProducersTooSoon) { 0 } else { idle_ms };
            partition.producers.expire(trusted_time, idle_ms);
            let limits = RetentionLimits::from(&*partition.settings);
            let (start, high_watermark) = (partition.offsets.log_start(), partition.offsets.high_watermark());
            let fast_ms = if planted(Bug::RetainByFastClock) { 7_200_000 } else { 0 };
            let (time, mut limits) = (WallMs(trusted_time.0 + fast_ms), limits);
            if planted(Bug::RetainTooLittle) {
                limits.bytes = limits.bytes.map(|bytes| bytes / 4);
            }
            let plan_for = |segments| retention::plan(segments, start, high_watermark, time, limits);
            match plan_for(&partition.written) {
                Some(plan) => (slot, plan),
                None => {
                    if plan_for(&partition.head).is_some() {
                        self.schedule_segment_write(&mut state, slot);
                    }
                    return Ok(());
                }
            }
        };
        if plan.roll && !self.roll_expired_segment(slot, now).await? {
            return Ok(());
        }
        if !self.raise_log_start(slot, plan.log_start).await {
            return Ok(());
        }
        self.drop_segments(slot, key, plan.log_start).await
    }

    /// Removes a partition's orphaned files, unless that has already been done: segments below the first one that a
    /// crash left behind, temporary files that compaction failed to remove, and abandoned segment copies.
    async fn remove_orphaned_files(&self, key: PartitionKey) -> DiskResult<()> {
        let first = {
            let mut state = self.inner.state.borrow_mut();
            let Some(slot) = state.slot(key) else { return Ok(()) };
            let Some(partition) = state.partition(slot) else { return Ok(()) };
            if std::mem::replace(&mut partition.orphans_deleted, true) {
                return Ok(());
            }
            partition.written.iter().next().map_or(Offset::ZERO, |s| s.base)
        };
        for entry in self.inner.disk.list(&FileName::partition_dir(key)).await? {
            let name = entry.name.base();
            let is_abandoned = name.ends_with(COPIED_SUFFIX) && !self.is_copying(key);
            let temporary = is_abandoned || name.ends_with(CLEANED_SUFFIX) || name.ends_with(DELETED_SUFFIX);
            if temporary || SegmentFile::parse(name).is_some_and(|(base, _)| base < first) {
                self.delete_file(&entry.name, entry.len).await?;
            }
        }
        Ok(())
    }

    /// Rolls an active segment whose records have all expired. Returns false if the partition has pending writes; the
    /// next retention pass tries again.
    async fn roll_expired_segment(&self, slot: u32, now: Now) -> DiskResult<bool> {
        {
            let mut state = self.inner.state.borrow_mut();
            let Some(partition) = state.partition(slot) else { return Ok(false) };
            if partition.writing || partition.log_end() != partition.written.end() {
                self.schedule_segment_write(&mut state, slot);
                return Ok(false);
            }
            partition.head.roll(now);
            partition.writing = true;
        }
        let finished = self.finish_segment(slot).await;
        if let Err(error) = &finished {
            self.inner.state.borrow_mut().record_if_timed_out(error);
        }
        if finished.is_ok()
            && let Some(partition) = self.inner.state.borrow_mut().partition(slot)
        {
            partition.written.roll(now);
            partition.roll_segment(partition.written.active().base);
        }
        self.unlock_partition_writes(slot);
        finished.map(|()| true)
    }

    /// Schedules a partition's journaled batches to be written to segments, where the next retention pass can see them.
    /// Otherwise a partition with too little traffic to trigger a write would keep its records forever.
    pub(crate) fn schedule_segment_write(&self, state: &mut State<D>, slot: u32) {
        if state.partition(slot).is_some_and(|p| p.tail.unwritten_bytes() > 0) {
            state.mark_write_due(slot);
            self.inner.writer_wakeup.notify();
        }
    }

    /// Durably advances the log start offset. Returns false if the shard is offline or the partition was removed.
    pub(crate) async fn raise_log_start(&self, slot: u32, log_start: Offset) -> bool {
        loop {
            if self.inner.is_offline() {
                return false;
            }
            let pushed = {
                let mut guard = self.inner.state.borrow_mut();
                let state = &mut *guard;
                state.push_log_start(slot, log_start, self.inner.now.get().wall, &self.inner.disk)
            };
            match pushed {
                Some(Ok(ticket)) => {
                    self.inner.commit_wakeup.notify();
                    return self.until_durable(ticket).await.is_ok();
                }
                Some(Err(())) => self.wait_for_capacity().await,
                None => return false,
            }
        }
    }

    async fn drop_segments(&self, slot: u32, key: PartitionKey, below: Offset) -> DiskResult<()> {
        let dropped = {
            let mut state = self.inner.state.borrow_mut();
            let Some(partition) = state.partition(slot) else { return Ok(()) };
            // A segment is deleted if the next one starts at or below the log start offset.
            let first = partition.written.find(below).map_or(below, |s| s.base);
            let dropped = partition.written.drop_before(first);
            partition.head.drop_before(first);
            partition.epochs.truncate_from_start(below);
            partition.corrupt_ranges.drop_before(first);
            partition.aborted.forget(Offset::ZERO, first);
            state.invalidate_read_caches(key);
            state.stats.segments_dropped += dropped.len() as u64;
            dropped
        };
        let dir = FileName::partition_dir(key);
        let entries = self.inner.disk.list(&dir).await?;
        let mut kept = false;
        for segment in &dropped {
            let log = dir.join(SegmentFile::Log.name(segment.base));
            if let Some(entry) = entries.iter().find(|entry| entry.name == log) {
                kept |= self.recycle_segment_file(&log, entry.len).await?;
            }
            let auxiliary = SegmentFile::ALL.into_iter().filter(|file| *file != SegmentFile::Log);
            for file in auxiliary {
                self.inner.disk.remove(&dir.join(file.name(segment.base))).await?;
            }
        }
        if kept {
            self.inner.disk.sync_dir(&FileName::core_dir(self.inner.core)).await?;
        }
        self.inner.disk.sync_dir(&dir).await
    }
}

impl<D: Disk> State<D> {
    /// Adds a new log start offset to the open frame. Returns `None` if the partition was removed, and `Err` if the
    /// caller must wait and retry.
    pub(crate) fn push_log_start(
        &mut self,
        slot: u32,
        log_start: Offset,
        now: WallMs,
        disk: &D,
    ) -> Option<Result<Ticket, ()>> {
        let partition = self.partitions.get(slot as usize)?.as_deref()?;
        if !self.frame.fits(0, FRAME_BYTES_TARGET) || partition.is_quiesced() {
            return Some(Err(()));
        }
        let end = partition.head.end_place();
        let place = BatchPlacement {
            key: partition.key,
            generation: partition.generation,
            leader_epoch: partition.leader_epoch,
            base_offset: log_start.max(partition.offsets.log_start()),
            last_offset: log_start.max(partition.offsets.log_start()),
            segment: end.segment,
            position: u64::from(end.position),
            appended_at: now,
        };
        let pushed = self.frame.push_log_start(slot, &place, |bytes| disk.take(bytes));
        Some(pushed.map(|()| Ticket(self.sequence)).map_err(|_| ()))
    }

    /// Records the file of a timed-out operation, which may still complete at any time. That is harmless as long as the
    /// file is never reused for other data.
    pub(crate) fn record_if_timed_out(&mut self, error: &DiskError) {
        if error.fault == DiskFault::Timeout && error.op != DiskOp::Flush {
            self.segments.timed_out_files.insert(error.file.clone());
            self.segments.any_timed_out = true;
        }
    }

    /// Schedules a retry for partitions whose segment writes failed. A partition with nothing left to write, as after
    /// an index failure, goes back online and retries with its next append.
    pub(crate) fn retry_offline(&mut self) {
        if !std::mem::take(&mut self.segments.any_offline) {
            return;
        }
        for slot in 0..self.partitions.len() as u32 {
            let Some(partition) = self.partition(slot).filter(|p| p.offline) else { continue };
            if partition.tail.unwritten_bytes() > 0 || partition.flush_failed {
                self.segments.any_offline = true;
                self.mark_write_due(slot);
            } else {
                partition.offline = false;
            }
        }
    }
}
