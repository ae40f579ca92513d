//! Local retention on every replica, and total retention on the leader.
//!
//! Total retention raises the start of the remote log, and the janitor deletes the objects later. Uploaded segments need
//! no such step, because the local limits are never above the total ones. Records that expire before their upload are
//! deleted as by a DeleteRecords request, so that all replicas and the uploads in flight agree on the log start.

use std::rc::Rc;

use base::io::Runtime;
use base::{LeaderEpoch, Offset, PartitionKey, WallMs};
use cluster::controller::leader_may_lack;
use futures_util::FutureExt;
use metadata::RemotePartition;
use storage::log::retention::RetentionLimits;
use storage::shard::UploadBacklog;
use tiering::RemoteError;

use super::log_change::{LogChange, LogFence};
use super::report::PartitionReport;
use super::state::{PartitionJobs, RemoteLogManager, VerifiedStore};
use crate::node::context::catalog::Catalog;
use crate::node::control::quorum::error::ControlError;

/// What `retention.ms` and `retention.bytes` allow to be removed from a remote log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct ExpiryBounds {
    /// Objects with an earlier retention time have expired.
    older_than: Option<WallMs>,
    /// The size of both tiers together, less `retention.bytes`.
    excess_bytes: u64,
}

#[derive(Debug, thiserror::Error)]
enum ExpiryError {
    #[error(transparent)]
    Remote(#[from] RemoteError),
    #[error(transparent)]
    Metadata(#[from] ControlError),
}

impl<R: Runtime> RemoteLogManager<R> {
    /// Starts deleting local segments if any have expired.
    pub(super) fn poll_local_retention(
        self: &Rc<Self>,
        catalog: &Catalog,
        key: PartitionKey,
        jobs: &Rc<PartitionJobs>,
    ) {
        let now = self.context.runtime.now();
        let Some(end) = self.deletable_end(catalog, key) else { return };
        if !self.shard.retention().poll_local_retention(key, end, now)
            || !jobs.local_retention.try_begin(now.mono)
        {
            return;
        }
        let (manager, jobs) = (self.clone(), jobs.clone());
        self.context.runtime.spawn(async move {
            let _permit = manager.local_retention_tasks.acquire(1).await;
            let now = manager.context.runtime.now();
            let result = match manager.deletable_end(&manager.context.catalog(), key) {
                Some(end) => manager.shard.retention().apply_local_retention(key, end, now).await,
                None => Ok(()),
            };
            manager.end_job(&jobs.local_retention, result.is_ok());
            if let Err(error) = result
                && let Some(suppressed) = manager.admit_log_line()
            {
                let topic = manager.context.topic_name(key);
                tracing::warn!(topic, partition = %key, %error, suppressed, "failed to apply local retention to the partition; retrying");
            }
        });
    }

    /// Records that this follower's log is a prefix of the log of the leader of `epoch`, although it cannot append. Local
    /// retention may then free its disk.
    pub(in crate::node) fn note_log_matches_leader(&self, key: PartitionKey, epoch: LeaderEpoch) {
        if let Some(jobs) = self.partitions.borrow().get(&key) {
            jobs.matched_epoch.set(Some(epoch));
        }
    }

    /// The offset below which local retention may delete, or `None` if it must leave the replica alone.
    fn deletable_end(&self, catalog: &Catalog, key: PartitionKey) -> Option<Offset> {
        let (image, settings) = (catalog.image(), &catalog.topic_by_id(key.topic)?.settings);
        let tiered = settings.tiered?;
        self.usable_store(image)?;
        let (state, remote) = (image.partition(key)?, image.remote_partition(key));
        let (node, log) = (&self.context.node, self.shard.replica_log());
        // After a loss of committed records, a replica may have other records than the bucket at the same offsets, and
        // must set them aside. Any other replica must free its disk, because a full one cannot rejoin the ISR.
        let may_have_lost_records =
            settings.is_relaxed() || leader_may_lack(state, log.replica_offsets(key)?.last_epoch);
        let matched_epoch = self.partitions.borrow().get(&key).and_then(|jobs| jobs.matched_epoch.get());
        let has_uploaded_epoch = |remote: RemotePartition| {
            let end = log.committed_end(key).min(remote.log.end());
            log.epoch_before(key, end) == remote.log.last_epoch
        };
        let matches_bucket = match node.leads(state) {
            true => !log.follows(key, state.leader_epoch),
            false => {
                state.isr.contains(&node.id)
                    || !may_have_lost_records
                    || matched_epoch == Some(state.leader_epoch)
                    || remote.is_some_and(has_uploaded_epoch)
            }
        };
        matches_bucket.then(|| deletable_end(remote.as_ref(), tiered.copy_disabled))
    }

    /// Starts raising the start of a remote log unless it is known that nothing has expired.
    pub(super) fn poll_total_retention(
        self: &Rc<Self>,
        catalog: &Catalog,
        store: &VerifiedStore,
        fence: LogFence,
        backlog: &UploadBacklog,
        jobs: &Rc<PartitionJobs>,
    ) {
        let Some((remote, _, bounds)) = self.expiry_inputs(catalog, fence.key, backlog) else { return };
        if !may_expire(&remote, bounds) || !jobs.total_retention.try_begin(self.context.monotonic()) {
            return;
        }
        // The reader remembers the oldest object, so an idle partition needs neither a request nor a task.
        let plan =
            store.reader.plan_retention(&remote, bounds.older_than, bounds.excess_bytes, self.upload_time());
        if jobs.has_planned_retention.get() && matches!(plan.now_or_never(), Some(Ok(None))) {
            return self.end_job(&jobs.total_retention, true);
        }
        let (manager, store, jobs) = (self.clone(), store.clone(), jobs.clone());
        self.context.runtime.spawn(async move {
            let result = manager.expire_objects(&store, fence).await;
            jobs.has_planned_retention.set(result.is_ok());
            manager.end_job(&jobs.total_retention, result.is_ok());
            if let Err(error) = result
                && let Some(suppressed) = manager.admit_log_line()
            {
                let topic = manager.context.topic_name(fence.key);
                tracing::warn!(topic, partition = %fence.key, %error, suppressed, "failed to apply retention to the remote log; retrying");
            }
        });
    }

    /// Applies total retention to records whose upload is stalled, once all objects before them have expired.
    pub(super) fn expire_backlog(&self, catalog: &Catalog, fence: LogFence, backlog: &UploadBacklog) {
        let Some(entry) = catalog.topic_by_id(fence.key.topic) else { return };
        let (limits, now) = (RetentionLimits::from(&*entry.settings), self.context.runtime.now());
        if catalog.image().remote_partition(fence.key).is_none_or(|remote| remote.offsets().is_empty())
            && let Some(below) = self.shard.retention().expired_backlog_end(fence.key, backlog, limits, now)
        {
            let reason = "total retention, before upload";
            self.shard.retention().log_deletion(fence.key, backlog.start..below, reason, now);
            self.reports.push(PartitionReport::Expired { fence, limits, below });
        }
    }

    fn expiry_inputs(
        &self,
        catalog: &Catalog,
        key: PartitionKey,
        backlog: &UploadBacklog,
    ) -> Option<(RemotePartition, RetentionLimits, ExpiryBounds)> {
        let remote = catalog.image().remote_partition(key)?;
        let limits = RetentionLimits::from(&*catalog.topic_by_id(key.topic)?.settings);
        let bytes = remote.log.bytes().saturating_add(backlog.local_only_bytes);
        Some((remote, limits, ExpiryBounds::new(limits, bytes, self.trusted_time())))
    }

    /// Applies total retention to one partition.
    async fn expire_objects(
        self: &Rc<Self>,
        store: &VerifiedStore,
        fence: LogFence,
    ) -> Result<(), ExpiryError> {
        let permit = self.total_retention_tasks.acquire(1).await;
        let inputs = {
            let catalog = self.context.catalog();
            let backlog = self.backlog(catalog.image(), fence.key).filter(|_| self.leads_under(&fence));
            backlog.and_then(|backlog| self.expiry_inputs(&catalog, fence.key, &backlog))
        };
        let Some((remote, limits, bounds)) = inputs else { return Ok(()) };
        let planned = store
            .reader
            .plan_retention(&remote, bounds.older_than, bounds.excess_bytes, self.upload_time())
            .await?;
        drop(permit);
        if let Some(planned) = planned {
            assert!(
                remote.log.start <= planned.start && planned.expired_below <= planned.start,
                "{}: retention moves the start of {:?} back, or releases retained objects: {planned:?}",
                fence.key,
                remote.log
            );

            let offsets = remote.offsets().start..planned.start;
            if self.commit(fence, LogChange::Expire { planned: Box::new(planned), limits }).await? {
                let now = self.context.runtime.now();
                self.shard.retention().log_deletion(
                    fence.key,
                    offsets,
                    "total retention, in the bucket",
                    now,
                );
            }
        }
        Ok(())
    }
}

impl ExpiryBounds {
    fn new(limits: RetentionLimits, bytes: u64, now: WallMs) -> ExpiryBounds {
        ExpiryBounds {
            older_than: limits.ms.map(|ms| WallMs(now.0.saturating_sub_unsigned(ms))),
            excess_bytes: limits.bytes.map_or(0, |limit| bytes.saturating_sub(limit)),
        }
    }
}

/// The offset below which local segments may be deleted. Without uploads, the local limits are the total ones. They
/// apply to the whole local log once the remote log has expired, because an earlier deletion would leave a gap.
fn deletable_end(remote: Option<&RemotePartition>, is_copy_disabled: bool) -> Offset {
    if is_copy_disabled && remote.is_none_or(|remote| remote.offsets().is_empty()) {
        return Offset(i64::MAX);
    }
    remote.map_or(Offset::ZERO, |remote| remote.log.end())
}

/// Returns whether DeleteRecords or a limit may release objects.
fn may_expire(remote: &RemotePartition, bounds: ExpiryBounds) -> bool {
    let has_limit = bounds.older_than.is_some() || bounds.excess_bytes > 0;
    remote.log.expired_below < remote.deleted_below.min(remote.log.end())
        || has_limit && !remote.offsets().is_empty()
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::node::tiering::log_manager::log_change::tests::log_of;

    fn remote(objects: &[u32], deleted_below: i64) -> RemotePartition {
        let (key, log) = (PartitionKey::default(), log_of(objects));
        RemotePartition { store: Uuid::nil(), key, generation: 1, log, deleted_below: Offset(deleted_below) }
    }

    #[test]
    fn local_retention_passes_the_remote_end_only_without_uploads_and_retained_objects() {
        let (retained, deleted) = (remote(&[0, 1], 19), remote(&[0, 1], 20));
        let ends = |is_copy_disabled| {
            [None, Some(&retained), Some(&deleted)].map(|remote| deletable_end(remote, is_copy_disabled).0)
        };
        assert_eq!((ends(false), ends(true)), ([0, 20, 20], [i64::MAX, 20, i64::MAX]));
    }

    #[test]
    fn retention_is_planned_only_for_a_limit_or_a_new_deletion() {
        let bounds = |ms, bytes| ExpiryBounds::new(RetentionLimits { ms, bytes }, 350, WallMs(5_000));
        let expected = ExpiryBounds { older_than: Some(WallMs(4_000)), excess_bytes: 50 };
        assert_eq!(bounds(Some(1_000), Some(300)), expected);
        assert_eq!(bounds(Some(u64::MAX), None).older_than, Some(WallMs(i64::MIN)));

        let (retained, mut deleted) = (remote(&[5], 0), remote(&[5], 70));
        assert!(
            may_expire(&retained, bounds(Some(1), None)) && may_expire(&retained, bounds(None, Some(349)))
        );
        assert!(!may_expire(&retained, bounds(None, Some(350))));
        assert!(may_expire(&remote(&[5], 30), bounds(None, None)), "older objects may exist below the start");
        assert!(may_expire(&deleted, bounds(None, None)));
        deleted.log.expired_below = deleted.log.end();
        assert!(!may_expire(&deleted, expected));
    }
}
