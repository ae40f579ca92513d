//! Starts a follower of a tiered partition at the leader's local log start offset.
//!
//! The leader cannot compare the follower's records below that offset with its own, and never sends them. The follower
//! therefore replaces its whole log with an empty one that has the leader's producer state at that offset.
//!
//! Other followers get only the producers' last batches, which is enough to detect retries.

use base::io::Runtime;
use base::{Offset, PartitionKey};
use bytes::Bytes;
use cluster::replica::{LeaderProducers, ReplicateMode, ReplicatePlan};

use super::state::ReplicaManager;
use crate::node::context::peers::queues::PeerCore;

impl<R: Runtime> ReplicaManager<R> {
    /// Returns the request that replaces `plan`, if the follower must start at the local log start offset.
    pub(super) fn start_of_follower(&self, key: PartitionKey, plan: &ReplicatePlan) -> Option<ReplicatePlan> {
        if !matches!(plan.mode, ReplicateMode::Truncate | ReplicateMode::Reset) {
            return None;
        }
        self.context.catalog().image().remote().generation(key.topic)?;
        let from = self.shard.replica_log().replica_offsets(key)?.log_start;
        // Local retention may have passed the planned offset.
        let mode = if plan.from < from { ReplicateMode::Reset } else { plan.mode };
        (from > Offset::ZERO && plan.from <= from).then_some(ReplicatePlan { mode, from, ..*plan })
    }

    /// Returns the encoded producer state at offset `at`, or `None` if the request must be tried again later.
    pub(super) async fn producers_for_follower(
        &self,
        peer: PeerCore,
        key: PartitionKey,
        at: Offset,
    ) -> Option<LeaderProducers> {
        if self.peers.connection(peer) == 0 {
            return None;
        }
        let producers = self.shard.truncator().encode_producers_at(key, at).await;
        // If local retention has deleted the segment meanwhile, the state is incomplete or the read failed.
        if self.shard.replica_log().replica_offsets(key)?.log_start != at {
            return None;
        }
        if let Err(error) = &producers
            && let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic())
        {
            tracing::error!(
                suppressed,
                topic = self.context.topic_name(key),
                partition = %key,
                %error,
                "failed to read the producer state for a follower; it cannot catch up until the leader's log is readable"
            );
        }
        producers.ok().map(Bytes::from).map(LeaderProducers::TieredStart)
    }

    /// Returns the producers' last batches before `plan`, if the follower will never receive those batches, or may be
    /// unable to read them.
    pub(super) fn last_batches_for_follower(
        &self,
        peer: PeerCore,
        key: PartitionKey,
        plan: &ReplicatePlan,
    ) -> Option<LeaderProducers> {
        if !matches!(plan.mode, ReplicateMode::Truncate | ReplicateMode::Reset) {
            return None;
        }
        let catalog = self.context.catalog();
        // A follower that cannot replay its log for a truncation is rebuilt, but not from a corrupt leader. It must be
        // out of the ISR, because its state is complete only once it has caught up.
        let may_be_blocked = !catalog.image().partition(key)?.isr.contains(&peer.0)
            && !self.shard.scrubber().corrupt_ranges(key).is_empty();
        let is_needed = may_be_blocked || plan.mode == ReplicateMode::Reset;
        if !is_needed {
            return None;
        }
        let producers = self.shard.truncator().last_batches_below(key, plan.from);
        let mut bytes = Vec::new();
        producers.encode(&mut bytes);
        (may_be_blocked || !producers.is_empty()).then(|| LeaderProducers::LastBatches(bytes.into()))
    }
}
