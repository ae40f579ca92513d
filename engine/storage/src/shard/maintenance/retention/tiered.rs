//! Local retention of tiered topics, and the segments that await their upload.
//!
//! The shard knows nothing about the bucket. Its caller passes in the offset up to which the log has been uploaded.

use base::io::{Disk, DiskResult};
use base::{Bug, LeaderEpoch, Now, Offset, PartitionKey, WallMs, planted};

use super::state::Retention;
use crate::log::Segments;
use crate::log::local_retention::LocalRetention;
use crate::log::retention::{self, RetentionLimits, RetentionPlan};
use crate::partition::assignment::Role;
use crate::partition::hosted::Partition;

/// The part of a leader's log that has not been uploaded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UploadBacklog {
    /// The replica's leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// A number that changes when the log is truncated or moves to another core.
    pub log_generation: u32,
    /// The first offset to upload: the uploaded end, or the log start offset if that is higher.
    pub start: Offset,
    /// The end of the closed segments that lie entirely below the last stable offset. It may be below `start`.
    pub stable_end: Offset,
    /// The size of the closed segments from `start` on. The share of a partly uploaded segment is an estimate.
    pub closed_bytes: u64,
    /// An upper bound on `closed_bytes`.
    pub closed_bytes_max: u64,
    /// The size of the segments that hold no uploaded record, including the active one.
    pub local_only_bytes: u64,
    /// Roughly when the first of the closed segments was closed, or `None` if all are uploaded.
    pub waiting_since: Option<WallMs>,
}

impl<D: Disk> Retention<D> {
    /// Describes the log from `uploaded_end` on. Returns `None` unless this replica is the leader and its log is known
    /// to be complete.
    #[must_use]
    pub fn upload_backlog(&self, key: PartitionKey, uploaded_end: Offset) -> Option<UploadBacklog> {
        let table = self.table.borrow();
        let partition = table.by_key(key).filter(|p| p.role() != Role::Follower && !p.lacks_records())?;
        let (segments, offsets) = (partition.written(), partition.offsets());
        let start = uploaded_end.max(offsets.log_start());
        let stable =
            if planted(Bug::UploadUnstable) { offsets.high_watermark() } else { offsets.last_stable() };
        let mut backlog = UploadBacklog {
            leader_epoch: partition.leader_epoch(),
            log_generation: partition.generation(),
            start,
            stable_end: segments.find(stable).map_or(start, |segment| segment.base),
            closed_bytes: 0,
            closed_bytes_max: 0,
            local_only_bytes: 0,
            waiting_since: None,
        };
        backlog.measure(segments);
        Some(backlog)
    }

    /// Returns the log start offset that the total `limits` give the local log, if that skips records of `backlog`.
    /// Unless space is short, their upload gets as much time as a retention check may take to come.
    #[must_use]
    pub fn expired_backlog_end(
        &self,
        key: PartitionKey,
        backlog: &UploadBacklog,
        limits: RetentionLimits,
        now: Now,
    ) -> Option<Offset> {
        let waited_ms = now.wall.0.abs_diff(backlog.waiting_since?.0);
        if waited_ms < self.retention_check_interval_ms() && !self.space.is_low_on_space() {
            return None;
        }
        let table = self.table.borrow();
        let partition = table.by_key(key)?;
        let (offsets, time) = (partition.offsets(), self.clock.trusted_time(now));
        let plan = retention::plan(
            partition.written(),
            offsets.log_start(),
            offsets.high_watermark(),
            time,
            limits,
        )?;
        (plan.log_start > backlog.start).then_some(plan.log_start)
    }

    /// Whether no retention pass is about to advance the partition's log start offset.
    #[must_use]
    pub fn is_log_start_settled(&self, key: PartitionKey) -> bool {
        self.table.try_lock_closed_segments(key).is_some()
    }

    /// Returns whether [`Retention::apply_local_retention`] has anything to do. Call it regularly for each partition of
    /// a tiered topic, because it also schedules the writes that an idle partition needs before its segments can be
    /// uploaded or deleted.
    #[must_use]
    pub fn poll_local_retention(&self, key: PartitionKey, uploaded_end: Offset, now: Now) -> bool {
        let mut table = self.table.borrow_mut();
        let Some(slot) = table.slot(key) else { return false };
        let Some(partition) = table.partition(slot) else { return false };
        let (head, written) = (partition.head(), partition.written());
        let is_due = self.plan_local(partition, written, uploaded_end, now).is_some();
        let (has_unwritten, active_base) = (head.end() != written.end(), head.active().base);
        let head_plan =
            (has_unwritten || is_due).then(|| self.plan_local(partition, head, uploaded_end, now)).flatten();
        let must_roll = head_plan.as_ref().is_some_and(|plan| plan.roll);
        // Unwritten batches count towards the size limit only once they are written.
        let is_due_after_write = head_plan.is_some() && !is_due;
        let needs_write =
            has_unwritten && (must_roll || is_due_after_write || active_base != written.active().base);
        if must_roll {
            // A busy partition always has pending writes, so only an append can roll it.
            partition.request_roll(active_base);
        }
        if needs_write {
            self.buffer.schedule_segment_write(&mut table, slot);
        }
        is_due
    }

    /// Applies `local.retention.ms` and `local.retention.bytes` to the segments below `uploaded_end`, and rolls an
    /// active segment that breaches them. Does nothing if the topic is not tiered or the partition is busy.
    ///
    /// # Errors
    /// A disk operation failed.
    pub async fn apply_local_retention(
        &self,
        key: PartitionKey,
        uploaded_end: Offset,
        now: Now,
    ) -> DiskResult<()> {
        let applied = self.delete_uploaded_segments(key, uploaded_end, now).await;
        if let Err(error) = &applied {
            self.space.record_if_out_of_space(error);
        }
        applied
    }

    async fn delete_uploaded_segments(
        &self,
        key: PartitionKey,
        uploaded_end: Offset,
        now: Now,
    ) -> DiskResult<()> {
        let Some(_guard) = self.table.try_lock_closed_segments(key) else { return Ok(()) };
        let (slot, plan) = {
            let table = self.table.borrow();
            let Some((slot, partition)) = table.slot(key).zip(table.by_key(key)) else { return Ok(()) };
            let Some(plan) = self.plan_local(partition, partition.written(), uploaded_end, now) else {
                return Ok(());
            };
            (slot, plan)
        };
        self.apply_plan(slot, key, &plan, now).await
    }

    fn plan_local(
        &self,
        partition: &Partition<D>,
        segments: &Segments,
        uploaded_end: Offset,
        now: Now,
    ) -> Option<RetentionPlan> {
        let is_writable =
            !self.env.settings().read_only && !self.health.is_offline() && !self.health.is_closing();
        let tiered = partition.settings().tiered.filter(|_| is_writable && !partition.lacks_records())?;
        let limits = RetentionLimits { ms: tiered.local_retention_ms, bytes: tiered.local_retention_bytes };
        let offsets = (partition.offsets().log_start(), partition.offsets().high_watermark());
        let uploaded_end = if planted(Bug::ExpireBeforeUpload) { offsets.1 } else { uploaded_end };
        let (log_start, trusted) = (offsets.0, self.clock.trusted_time(now));
        let deletable_end = offsets.1.min(uploaded_end.max(log_start));
        let plan = match tiered.copy_disabled {
            // The disk may hold the only copy, so the rules are those of a topic without tiering.
            true => retention::plan(segments, log_start, deletable_end, trusted, limits),
            false => {
                let local = LocalRetention {
                    limits,
                    log_start,
                    deletable_end,
                    wall: now.wall,
                    trusted,
                    check_interval_ms: self.retention_check_interval_ms(),
                    is_space_short: self.space.is_low_on_space(),
                    pins_full_follower: self
                        .full_follower_ends
                        .borrow()
                        .get(&partition.key())
                        .is_some_and(|end| *end > segments.active().base),
                };
                local.plan(segments)
            }
        }?;
        assert!(
            plan.log_start <= uploaded_end.max(log_start),
            "{}: {plan:?} deletes records above the uploaded end {uploaded_end}",
            partition.key()
        );
        Some(plan)
    }
}

impl UploadBacklog {
    /// Adds up the segments from `start` on. It goes backwards, so that uploaded segments cost nothing.
    fn measure(&mut self, segments: &Segments) {
        let (mut end, active_base) = (segments.end(), segments.active().base);
        for segment in segments.iter().rev() {
            let bytes = u64::from(segment.bytes);
            if self.start <= segment.base {
                self.local_only_bytes += bytes;
            }
            if segment.base < active_base {
                if end <= self.start {
                    break;
                }
                let remaining = end.0.abs_diff(self.start.max(segment.base).0);
                let share =
                    u128::from(bytes) * u128::from(remaining) / u128::from(end.0.abs_diff(segment.base.0));
                self.closed_bytes += share as u64;
                self.closed_bytes_max += bytes;
                // Only the newest roll has a recorded time. It can be long after the last append.
                let closed = if end == active_base { segments.active_created() } else { segment.last_append };
                self.waiting_since = Some(closed);
            }
            end = segment.base;
        }
    }
}
