//! Finds a follower whose records differ from the leader's although their offsets and leader epochs match.
//!
//! Two metadata histories can give one epoch to different leaders, and a quorum recovery brings their logs together.
//! A follower whose log predates the recovery therefore compares the first and last batch of its last epoch before it
//! rejoins the ISR. So does a broker that cannot tell which history its logs belong to. Comparing every batch would
//! keep all followers out of the ISR until the cluster has read all its logs.

use std::ops::Range;
use std::rc::Rc;

use base::io::Runtime;
use base::record::BatchHeader;
use base::{LeaderEpoch, NodeId, Offset, PartitionKey};
use cluster::controller::spans_quorum_recovery;
use cluster::replica::ReplicatePartition;
use storage::shard::ReplicaOffsets;

use super::state::{BatchComparison, ReplicaRepair};

impl<R: Runtime> ReplicaRepair<R> {
    /// Whether local records of `last_epoch` may differ from those that the leader of `epoch` has in the same epoch.
    pub(in crate::node) fn may_have_other_history(
        &self,
        last_epoch: LeaderEpoch,
        epoch: LeaderEpoch,
    ) -> bool {
        self.context.node.is_history_unknown || spans_quorum_recovery(last_epoch, epoch)
    }

    /// Returns how the follower's last batch compares with the leader's, and starts that comparison if necessary.
    pub(super) fn compare_last_batch(
        self: &Rc<Self>,
        request: &ReplicatePartition,
        ends: &ReplicaOffsets,
    ) -> BatchComparison {
        let ReplicatePartition { key, epoch, log_start, .. } = *request;
        let own = self.context.node.id;
        if !self.may_have_other_history(ends.last_epoch, epoch)
            || ends.log_end <= ends.log_start.max(log_start)
            || self.shard.replica_log().is_copied_from(key, epoch)
            || self.context.catalog().image().partition(key).is_none_or(|state| state.isr.contains(&own))
        {
            return BatchComparison::Consistent;
        }
        let known = self.comparisons.borrow().get(&key).copied();
        if let Some((compared_in, result)) = known
            && (compared_in == epoch || result == BatchComparison::Running)
        {
            return result;
        }
        self.comparisons.borrow_mut().insert(key, (epoch, BatchComparison::Running));
        let epoch_start = match ends.last_epoch.0 {
            ..=0 => ends.log_start,
            last => {
                self.shard.replica_log().follower_truncation_offset(key, LeaderEpoch(last - 1), ends.log_end)
            }
        };
        self.context.runtime.spawn(self.clone().run_comparison(
            key,
            epoch,
            epoch_start.max(log_start)..ends.log_end,
        ));
        BatchComparison::Running
    }

    async fn run_comparison(self: Rc<Self>, key: PartitionKey, epoch: LeaderEpoch, offsets: Range<Offset>) {
        let last = offsets.end.plus(-1);
        let mut differs = self.differs_from_leader(key, last..offsets.end).await;
        // A producer can send the same batch to both histories, which diverged where the epoch starts.
        if differs == Some(false) && offsets.start < last {
            differs = self.differs_from_leader(key, offsets).await;
        }
        let mut comparisons = self.comparisons.borrow_mut();
        let is_running = comparisons.get(&key) == Some(&(epoch, BatchComparison::Running));
        if differs.is_none() && is_running {
            // The leader has not responded, so its next request repeats the comparison.
            comparisons.remove(&key);
            return;
        }
        let result =
            if differs == Some(true) { BatchComparison::Different } else { BatchComparison::Consistent };
        comparisons.insert(key, (epoch, result));
    }

    /// Compares the first batch of `offsets`. Returns `None` if the leader provides none.
    async fn differs_from_leader(self: &Rc<Self>, key: PartitionKey, offsets: Range<Offset>) -> Option<bool> {
        let first = offsets.start;
        let permit = self.comparison_reads.acquire(1).await;
        let local = self.read_header(key, first).await;
        drop(permit);

        let leader = self.sample_leader(key, offsets).await?;
        // A batch that is compacted or corrupt on either side must not keep the follower out of the ISR.
        let is_comparable = |batch: &BatchHeader| is_original(batch) && batch.base_offset() <= first;
        Some(local.is_some_and(|local| {
            is_comparable(&local) && is_comparable(&leader) && local.crc() != leader.crc()
        }))
    }

    /// Ends a running comparison, because the leader has responded that it lacks the batch.
    pub(super) fn record_missing_sample(&self, sender: NodeId, key: PartitionKey) {
        if self.context.catalog().image().partition(key).is_some_and(|state| state.leader == Some(sender))
            && let Some((_, result)) = self.comparisons.borrow_mut().get_mut(&key)
            && *result == BatchComparison::Running
        {
            *result = BatchComparison::Consistent;
        }
    }
}

fn is_original(batch: &BatchHeader) -> bool {
    !batch.is_compacted() && batch.delete_horizon().is_none()
}
