//! Delays a follower's truncation until any records that may have been acknowledged are copied to the `set-aside/`
//! directory.
//!
//! The copy runs in its own task, so that other partitions keep replicating. The leader retries meanwhile.

use std::rc::Rc;

use base::io::Runtime;
use base::{Bug, LeaderEpoch, Offset, planted};
use cluster::replica::{LeaderProducers, ReplicateMode, ReplicatePartition};
use storage::log::set_aside::{SetAsideManifest, SetAsideReason};
use storage::shard::{QuiesceError, SetAsideError};

use super::state::{Follower, TailAtRisk, TailCopy};
use crate::node::context::sync::permits::Permit;

impl<R: Runtime> Follower<R> {
    /// Returns whether the truncation that `request` demands may proceed. If it may not, a background task is still
    /// saving the records to be truncated.
    pub(super) fn is_tail_safe(self: &Rc<Self>, request: &ReplicatePartition) -> bool {
        if let Some(TailCopy::Running) = self.tail_copies.borrow().get(&request.key) {
            return false;
        }
        let previous = self.tail_copies.borrow_mut().remove(&request.key);
        let Some(tail) = self.tail_at_risk(request) else { return true };
        if matches!(previous, Some(TailCopy::Complete(saved)) if saved == tail) {
            return true;
        }
        self.tail_copies.borrow_mut().insert(request.key, TailCopy::Running);
        self.context.runtime.spawn(self.clone().run_tail_copy(tail, request.epoch));
        false
    }

    fn tail_at_risk(&self, request: &ReplicatePartition) -> Option<TailAtRisk> {
        let ReplicatePartition { key, from, previous_epoch, .. } = *request;
        let catalog = self.context.catalog();
        let state = catalog.image().partition(key)?;
        let log = self.shard.set_aside().describe(key, SetAsideReason::Truncated)?;
        if !self.context.node.may_hold_last_copy(catalog.image(), key, log.last_epoch)
            || planted(Bug::TruncateLastCopy)
        {
            return None;
        }
        let is_tiered_start = matches!(request.producers, Some(LeaderProducers::TieredStart(_)));
        let is_tiered = catalog.image().remote().generation(key.topic).is_some() || is_tiered_start;
        // A follower that is catching up starts again whenever local retention overtakes it.
        if is_tiered && self.shard.replica_log().is_copied_from(key, request.epoch) {
            return None;
        }
        let kept_end = match request.mode {
            _ if is_tiered_start => log.first,
            ReplicateMode::Reset if from == log.end => log.end,
            ReplicateMode::Reset => log.first,
            _ => self.shard.replica_log().follower_truncation_offset(key, previous_epoch, from),
        };
        // If the histories may differ, ignore the leader's log start offset. The leader's retention may have deleted
        // different records at the same offsets.
        let is_unclean = state.unclean_epoch > Some(log.last_epoch);
        let may_differ = is_unclean || self.context.node.is_undrained(key, log.last_epoch);
        let redundant_end = match (is_tiered, may_differ) {
            // Local retention moves the leader's log start offset, so only the uploaded records are redundant.
            (true, _) => {
                let remote = catalog.image().remote().log(key).filter(|_| !may_differ);
                let expired_end = remote.map_or(Offset::ZERO, |remote| remote.expired_below);
                state.log_start.max(expired_end).max(self.replicas.known_uploaded_end(catalog.image(), key))
            }
            (false, true) => state.log_start,
            (false, false) => request.log_start,
        };
        let first = kept_end.max(redundant_end);
        let has_unrecovered = is_unclean && self.shard.replica_log().is_quarantined(key);
        let records = SetAsideManifest { first, ..log };
        let may_be_uploaded = is_tiered && first < request.log_start;
        (first < records.end || has_unrecovered).then_some(TailAtRisk {
            records,
            has_unrecovered,
            may_be_uploaded,
        })
    }

    async fn run_tail_copy(self: Rc<Self>, tail: TailAtRisk, epoch: LeaderEpoch) {
        let key = tail.records.key;
        let Err(error) = self.copy_tail(&tail, epoch).await else {
            self.tail_copies.borrow_mut().insert(key, TailCopy::Complete(tail));
            return;
        };
        if let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic()) {
            tracing::warn!(
                topic = tail.records.topic,
                partition = %key,
                %error,
                suppressed,
                "failed to set records aside before a truncation; the replica stays out of the ISR until a retry succeeds"
            );
        }
        // A copy in steps truncates the log. If corruption blocks that, only a repair or a rebuild lets it finish.
        if let SetAsideError::Truncate(error) = error {
            self.repair.record_truncation(key, epoch, &Err(error));
        }
        self.tail_copies.borrow_mut().remove(&key);
    }

    async fn copy_tail(&self, tail: &TailAtRisk, epoch: LeaderEpoch) -> Result<(), SetAsideError> {
        let ticket = self.shard.journal().last_ticket();
        let permit = self.acquire_copy_permit(&tail.records).await?;
        self.shard.until_durable(ticket).await.map_err(|_| QuiesceError::Offline)?;
        if tail.has_unrecovered {
            self.shard.set_aside().keep_unrecovered(tail.records.key).await?;
        }
        // The bucket may be unavailable, which must not delay the copies of other partitions.
        drop(permit);

        let mut records = tail.records.clone();
        if tail.may_be_uploaded {
            records.first =
                self.remote_reads.first_not_uploaded(records.key, records.first..records.end).await?;
        }

        if records.first < records.end {
            let _permit = self.acquire_copy_permit(&records).await?;
            self.shard.set_aside().save_tail(&records, epoch).await?;
        }
        Ok(())
    }

    /// Waits until few other copies are running. Fails if the log no longer ends with `records` by then.
    async fn acquire_copy_permit(&self, records: &SetAsideManifest) -> Result<Permit, SetAsideError> {
        let permit = self.replicas.tail_copy_permits.acquire(1).await;
        if self.context.is_stopping() {
            return Err(QuiesceError::Offline.into());
        }

        let log = self.shard.set_aside().describe(records.key, records.reason);
        let is_unchanged =
            log.is_some_and(|log| (log.end, log.last_epoch) == (records.end, records.last_epoch));
        if is_unchanged { Ok(permit) } else { Err(SetAsideError::Changed) }
    }
}
