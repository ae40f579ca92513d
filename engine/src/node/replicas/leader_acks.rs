//! Protects the records that a leader has acknowledged alone, with `acks=1`, when its broker is sick.
//!
//! The leader is replaced only once they are replicated. So that this
//! wait ends, a slow broker acknowledges further records only once its followers have them, and keeps
//! those followers in the ISR however far they lag.

use std::sync::atomic::Ordering::Relaxed;

use base::io::Runtime;
use base::{Instant, Offset, PartitionKey};
use metadata::{DirectoryHealth, METADATA_DIRECTORY, Partition};

use super::state::ReplicaManager;
use crate::node::purgatory::produce::Acks;

impl<R: Runtime> ReplicaManager<R> {
    /// Whether this broker leads a partition that it must give up, and a healthy follower could take over.
    pub(in crate::node) fn expects_handover(&self, partition: &Partition, now: Instant) -> bool {
        let (own, catalog) = (self.context.node.id, self.context.catalog());
        let is_degraded = |node| {
            self.is_slow(node, now)
                || self.is_full(node, METADATA_DIRECTORY)
                || catalog.image().directory_health(node, partition) == DirectoryHealth::Degraded
        };
        partition.leader == Some(own)
            && is_degraded(own)
            && !partition.isr.iter().all(|node| is_degraded(*node))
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
