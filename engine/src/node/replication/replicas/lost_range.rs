//! Lets followers continue after a corrupt range that no replica can repair.

use base::io::Runtime;
use base::{NodeId, Offset, PartitionKey};
use cluster::replica::LeaderProducers;
use storage::shard::FetchError;

use super::state::ReplicaManager;

impl<R: Runtime> ReplicaManager<R> {
    /// Handles a failed read for a follower whose log ends at `from`. If the batches are lost, returns their end offset
    /// and what to send in their place. Otherwise the follower waits.
    pub(super) async fn lost_range_for_follower(
        &self,
        follower: NodeId,
        key: PartitionKey,
        from: Offset,
        mut error: FetchError,
    ) -> Option<(Offset, LeaderProducers)> {
        if matches!(error, FetchError::Quarantined(range) if range.cause.is_lasting()) {
            self.repair.record_blocked_follower(key, follower);
        }
        if let FetchError::Quarantined(range) = error
            && from < range.end
            && self.repair.may_replicate_as_lost(key, &range, follower)
        {
            let log = self.shard.replica_log();
            match log
                .describe_lost_range(key, from, range, |other| {
                    self.repair.may_replicate_as_lost(key, other, follower)
                })
                .await
            {
                Ok(lost) => return Some((lost.end, LeaderProducers::LostRange(lost.encode().into()))),
                Err(failure) => error = failure,
            }
        }
        if let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic()) {
            tracing::error!(
                suppressed,
                topic = self.context.topic_name(key),
                partition = %key,
                %error,
                "failed to read batches for a follower; it waits while the disk returns errors or another replica, \
                 even one that is down, may have an intact copy"
            );
        }
        None
    }
}
