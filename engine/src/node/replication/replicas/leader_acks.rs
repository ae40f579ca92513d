//! Protects the records that this core's leaders have acknowledged alone, with `acks=1`: it bounds their backlog, and
//! finds the followers that lack them during a [drain](cluster::controller::DrainReports).

use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use base::io::Runtime;
use base::{Bug, Instant, PartitionKey, planted};
use cluster::controller::{DrainReport, DrainRequest};
use storage::shard::Appended;

use super::state::ReplicaManager;

/// How long a drain waits for all in-sync followers before it reports those that are done. Reporting the first one at once
/// would give most leaderships to the same broker.
pub(in crate::node) const DRAIN_ROUND: Duration = Duration::from_millis(100);

/// How often a drain checks the followers. Polling keeps a signal off the replication path.
const DRAIN_POLL: Duration = Duration::from_millis(2);

impl<R: Runtime> ReplicaManager<R> {
    /// Call this for each batch with `acks=1` that was appended to a partition of this core.
    #[inline]
    pub(super) fn record_leader_ack(&self, key: PartitionKey, appended: &Appended, bytes: usize) {
        if let Some(leader) = self.leaders.borrow_mut().get_mut(&key) {
            leader.record_leader_ack(appended.base_offset..appended.end, bytes);
        }
    }

    /// Whether this core leads a partition that is being drained.
    #[inline]
    pub(super) fn is_draining(&self, key: PartitionKey) -> bool {
        let draining = &self.context.node.draining;
        draining.has_any()
            && self.shard.table().leader_epoch(key).is_some_and(|epoch| draining.contains(key, epoch))
    }

    /// Waits at most one round for the in-sync followers of draining partitions. A partition gets no report if this core
    /// has not taken up its leader epoch by then.
    pub(in crate::node) async fn report_drains(
        self: Rc<Self>,
        requests: Vec<DrainRequest>,
    ) -> Vec<DrainReport> {
        let deadline = self.context.monotonic().after(DRAIN_ROUND);
        let mut pending = requests.clone();
        loop {
            pending.retain(|request| !self.is_drained(request));
            if pending.is_empty() || self.context.monotonic() >= deadline {
                break;
            }
            self.context.runtime.sleep(DRAIN_POLL).await;
        }

        requests.iter().filter_map(|request| self.drain_report(request)).collect()
    }

    fn is_drained(&self, request: &DrainRequest) -> bool {
        self.leaders.borrow().get(&request.key).is_some_and(|leader| {
            leader.epoch() == request.leader_epoch
                && !leader.lacking_followers().any(|node| leader.is_in_sync(node))
        })
    }

    fn drain_report(&self, request: &DrainRequest) -> Option<DrainReport> {
        let DrainRequest { key, leader_epoch, .. } = *request;
        if let Some(leader) = self.leaders.borrow().get(&key) {
            return (leader.epoch() == leader_epoch)
                .then(|| request.report(leader.lacking_followers().collect()));
        }

        // A replica that cannot lead replicates nothing, so waiting for it would be in vain.
        let catalog = self.context.catalog();
        let state = catalog.image().partition(key)?;
        let is_current = state.leader_epoch == leader_epoch && self.context.owns(state);
        let cannot_lead =
            self.has_stepped_down(key, leader_epoch) || self.shard.table().leader_epoch(key).is_none();
        (is_current && cannot_lead).then(|| request.report(Vec::new()))
    }

    /// Ends a tick. Holds the partitions whose successors are too far behind, and releases the others. `has_any` tells
    /// core 0 whether an in-sync follower lacks acknowledged records.
    pub(super) fn publish_ack_backlog(&self, has_any: bool, now: Instant) {
        let node = &self.context.node;
        node.has_unreplicated_acks[usize::from(self.context.id.0)].store(has_any, Relaxed);

        let excessive = self.ack_backlogs.borrow_mut().finish_tick(now);
        let released = self.backlogged.replace(excessive.iter().map(|(key, _)| *key).collect());
        let is_affected = !excessive.is_empty() || !released.is_empty();
        if is_affected && !planted(Bug::IgnoreAckBacklog) {
            node.backlogged.update(released, excessive);
        }
    }
}
