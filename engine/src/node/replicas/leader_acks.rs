//! Protects the records that a leader has acknowledged alone, with `acks=1`, when its broker is sick.
//!
//! The leader is replaced only once they are replicated. So that this
//! wait ends, a slow broker acknowledges further records only once its followers have them.

use std::sync::atomic::Ordering::Relaxed;

use base::io::Runtime;
use base::{Bug, Instant, Offset, PartitionKey, planted};
use metadata::{DirectoryHealth, Partition};

use super::state::ReplicaManager;
use crate::node::catalog::TopicEntry;
use crate::node::purgatory::produce::Acks;

impl<R: Runtime> ReplicaManager<R> {
    /// Whether a request for these partitions must wait for the followers, because this broker is about to lose one of
    /// them. It need not if a small ISR would then fail it.
    #[inline]
    pub(in crate::node) fn expects_handover<'a>(
        &self,
        partitions: impl Iterator<Item = (&'a TopicEntry, &'a Partition)>,
        now: Instant,
    ) -> bool {
        if !self.reports.has_any.get() || planted(Bug::AcknowledgeAloneDuringHandover) {
            return false;
        }

        let (node, catalog) = (self.context.node.id, self.context.catalog());
        let mut is_degraded = self.is_slow(node, now);
        for (topic, partition) in partitions.filter(|(_, partition)| partition.leader == Some(node)) {
            if !topic.has_enough_in_sync(partition) {
                return false;
            }
            is_degraded |= catalog.image().directory_health(node, partition) == DirectoryHealth::Degraded;
        }
        is_degraded
    }

    /// Call this for each batch that a producer has appended to a partition of this core.
    #[inline]
    pub(in crate::node) fn record_produced(&self, key: PartitionKey, end: Offset, acks: Acks) {
        if acks == Acks::Leader
            && let Some(leader) = self.leaders.borrow_mut().get_mut(&key)
        {
            leader.record_leader_ack(end);
        }
    }

    /// Tells core 0 whether an in-sync follower lacks records that this core has acknowledged.
    pub(super) fn publish_unreplicated_acks(&self, has_any: bool) {
        self.context.node.has_unreplicated_acks[usize::from(self.context.id.0)].store(has_any, Relaxed);
    }
}
