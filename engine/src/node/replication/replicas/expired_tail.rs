//! Applies retention above a high watermark that full followers hold back.
//!
//! A leader accepts `acks=1` records while its followers are down. If those records fit on no follower, they are never
//! committed, and ordinary retention never reaches them. The leader therefore records the end of the expired ones in
//! the metadata as the log start offset. `missed_deletion` then deletes them, on this leader or a later one, and the
//! followers restart their logs at that offset.

use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{Instant, LeaderEpoch, Offset, PartitionKey};
use metadata::{MetadataRecord, Partition};
use storage::log::retention::RetentionLimits;
use uuid::Uuid;

use super::delete::DELETIONS_PER_CHANGE;
use super::state::ReplicaManager;
use crate::node::context::catalog::Catalog;
use crate::node::control::quorum::change_log::ChangeCause;

/// The same interval as that of retention on a disk that is short of space.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// A log start offset above the high watermark, and the circumstances in which the leader planned it.
struct ExpiredTail {
    key: PartitionKey,
    log_start: Offset,
    planned_in: Partition,
    incarnation: Uuid,
    limits: RetentionLimits,
}

impl<R: Runtime> ReplicaManager<R> {
    /// Starts deleting the expired records that full followers cannot replicate, if `next_check` has come.
    pub(super) fn poll_tail_expiry(self: &Rc<Self>, now: Instant, next_check: &mut Instant) {
        if now < *next_check || self.full_directories.borrow().is_empty() {
            return;
        }
        *next_check = now.after(CHECK_INTERVAL);
        self.full_directories.borrow_mut().retain(|_, until| now < *until);
        self.check_full_followers(now);
        let tails = self.expired_tails();
        if tails.is_empty() {
            return;
        }
        let metadata = self.metadata.clone();
        self.context.runtime.spawn(async move {
            let decide =
                move |catalog: &Catalog| (tails.iter().filter_map(|tail| tail.record(catalog)).collect(), ());
            if let Err(error) =
                metadata.change_metadata_confirmed(ChangeCause::ExpiredTail, decide).await
            {
                tracing::warn!(%error, "failed to apply retention to records that full followers cannot replicate; retrying");
            }
        });
    }

    fn expired_tails(&self) -> Vec<ExpiredTail> {
        let (catalog, now) = (self.context.catalog(), self.context.runtime.now());
        let leaders = self.leaders.borrow();
        let held = leaders
            .iter()
            .filter(|(key, leader)| leader.is_under_min_isr() && self.followers_lack_space(**key, now.mono));
        let tails = held.filter_map(|(&key, leader)| {
            let state =
                catalog.image().partition(key).filter(|state| state.leader_epoch == leader.epoch())?;
            let limits = tail_limits(&catalog, key)?;
            let log_start = self.shard.retention().expired_tail_end(key, limits, now)?;
            let incarnation = self.context.node.incarnation;
            Some(ExpiredTail { key, log_start, planned_in: state.clone(), incarnation, limits })
        });
        tails.take(DELETIONS_PER_CHANGE).collect()
    }
}

impl ExpiredTail {
    /// Returns the record that deletes the tail, or `None` if the plan is outdated.
    fn record(&self, catalog: &Catalog) -> Option<MetadataRecord> {
        let old = catalog.image().partition(self.key)?;
        let session = catalog.image().session(old.leader?)?;
        // If the ISR has changed meanwhile, the high watermark may have passed the planned offset.
        let is_valid = old.partition_epoch == self.planned_in.partition_epoch
            && old.leader_epoch == self.planned_in.leader_epoch
            && session.incarnation == self.incarnation
            && !session.is_fenced
            && tail_limits(catalog, self.key) == Some(self.limits)
            && old.log_start < self.log_start;
        // The ELR is kept, because its members lack no committed record from the new log start offset on.
        let state = Partition {
            log_start: self.log_start,
            // The new epoch fences the replication requests and uploads in flight.
            leader_epoch: LeaderEpoch(old.leader_epoch.0.checked_add(1)?),
            partition_epoch: old.partition_epoch + 1,
            ..old.clone()
        };
        is_valid.then_some(MetadataRecord::PartitionChanged { key: self.key, state })
    }
}

/// Returns the total retention limits, if the metadata allows applying them above the high watermark.
fn tail_limits(catalog: &Catalog, key: PartitionKey) -> Option<RetentionLimits> {
    let (image, entry) = (catalog.image(), catalog.topic_by_id(key.topic)?);
    let is_allowed = !entry.internal
        && entry.settings.cleanup.deletes()
        && !entry.has_enough_in_sync(image.partition(key)?)
        // The new log start offset would also hide uploaded records that have not expired.
        && image.remote_partition(key).is_none_or(|remote| remote.offsets().is_empty());
    is_allowed.then(|| RetentionLimits::from(&*entry.settings))
}
