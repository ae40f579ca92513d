//! Finds a follower whose records differ from the leader's although their offsets and leader epochs match.
//!
//! Two metadata histories can give one epoch to different leaders, and a quorum recovery brings their logs together.
//! A follower whose log predates the recovery therefore compares its last batch before it rejoins the ISR.

use std::rc::Rc;

use base::io::Runtime;
use base::record::BatchHeader;
use base::{LeaderEpoch, NodeId, Offset, PartitionKey};
use cluster::controller::spans_quorum_recovery;
use cluster::replica::ReplicatePartition;
use storage::shard::ReplicaOffsets;

use super::state::{BatchComparison, ReplicaRepair};

impl<R: Runtime> ReplicaRepair<R> {
    /// Returns how the follower's last batch compares with the leader's, and starts that comparison if necessary.
    pub(super) fn compare_last_batch(
        self: &Rc<Self>,
        request: &ReplicatePartition,
        ends: &ReplicaOffsets,
    ) -> BatchComparison {
        let ReplicatePartition { key, epoch, log_start, .. } = *request;
        let own = self.context.node.id;
        if !spans_quorum_recovery(ends.last_epoch, epoch)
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
        self.context.runtime.spawn(self.clone().run_comparison(key, epoch, ends.log_end));
        BatchComparison::Running
    }

    async fn run_comparison(self: Rc<Self>, key: PartitionKey, epoch: LeaderEpoch, end: Offset) {
        let last = end.plus(-1);
        let (local, leader) = (self.read_header(key, last).await, self.sample_leader(key, last..end).await);
        let mut comparisons = self.comparisons.borrow_mut();
        let is_running = comparisons.get(&key) == Some(&(epoch, BatchComparison::Running));
        if leader.is_none() && is_running && self.context.catalog().image().records_history() {
            // The leader has not responded, so its next request repeats the comparison.
            comparisons.remove(&key);
            return;
        }
        // A batch that is compacted or corrupt on either side must not keep the follower out of the ISR.
        let differs = local.zip(leader).is_some_and(|(local, leader)| {
            is_original(&local) && is_original(&leader) && local.crc() != leader.crc()
        });
        let result = if differs { BatchComparison::Different } else { BatchComparison::Consistent };
        comparisons.insert(key, (epoch, result));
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
