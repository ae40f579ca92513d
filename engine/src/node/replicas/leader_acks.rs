//! Protects the records that a leader has acknowledged alone, with `acks=1`, when its broker is to give up leaderships.
//!
//! The leader is replaced only once they are replicated. So that this wait ends, the broker acknowledges further records
//! only once its followers have them, and keeps those followers in the ISR however far they lag.

use std::sync::atomic::Ordering::Relaxed;

use base::io::Runtime;
use base::{Instant, NodeId, Offset, PartitionKey};
use cluster::controller::is_in_maintenance;
use metadata::{DirectoryHealth, METADATA_DIRECTORY, Partition};

use super::state::ReplicaManager;
use crate::node::purgatory::produce::Acks;

impl<R: Runtime> ReplicaManager<R> {
    /// Whether this broker leads a partition that it must give up, and a follower could take over.
    pub(in crate::node) fn expects_handover(&self, partition: &Partition, now: Instant) -> bool {
        let own = self.context.node.id;
        partition.leader == Some(own)
            && (self.has_planned_handover() || self.is_degraded(own, partition, now))
            && self.has_eligible_follower(partition, now)
    }

    /// Whether a shutdown, maintenance mode or a preferred leader election waits for this broker.
    pub(in crate::node) fn has_planned_handover(&self) -> bool {
        let node = &self.context.node;
        node.is_draining_to_stop.load(Relaxed)
            || node.is_drain_requested.load(Relaxed)
            || is_in_maintenance(self.context.catalog().image(), node.id)
    }

    /// Whether another broker could lead a partition. Otherwise its records must not delay the handover of the others.
    pub(super) fn has_successor(&self, key: PartitionKey, now: Instant) -> bool {
        !self.has_health_reports()
            || self
                .context
                .catalog()
                .image()
                .partition(key)
                .is_some_and(|state| self.has_eligible_follower(state, now))
    }

    /// A sick follower replaces only a leader that stops.
    fn has_eligible_follower(&self, partition: &Partition, now: Instant) -> bool {
        let own = &self.context.node;
        let is_stopping = own.is_draining_to_stop.load(Relaxed);
        partition
            .isr
            .iter()
            .any(|node| *node != own.id && (is_stopping || !self.is_degraded(*node, partition, now)))
    }

    fn is_degraded(&self, node: NodeId, partition: &Partition, now: Instant) -> bool {
        self.is_slow(node, now)
            || self.is_full(node, METADATA_DIRECTORY)
            || self.context.catalog().image().directory_health(node, partition) == DirectoryHealth::Degraded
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
