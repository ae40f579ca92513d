//! Makes a newly elected leader apply any DeleteRecords that it missed before it serves the partition.

use std::rc::Rc;
use std::time::Duration;

use base::PartitionKey;
use base::io::Runtime;
use metadata::Partition;
use storage::partition::Role;

use super::state::ReplicaManager;

const RETRY_BACKOFF: Duration = Duration::from_millis(100);

impl<R: Runtime> ReplicaManager<R> {
    /// Returns whether this newly elected leader missed a DeleteRecords. If so, hides the log from consumers and
    /// starts the deletion.
    pub(super) fn awaits_deletion(self: &Rc<Self>, key: PartitionKey, state: &Partition) -> bool {
        let log = self.shard.replica_log();
        let has_missed = log.replica_offsets(key).is_some_and(|ends| ends.log_start < state.log_start);
        // A quarantined replica can be skipped, because this check runs again when its quarantine ends.
        if !has_missed || !self.context.node.leads(state) || log.is_quarantined(key) {
            return false;
        }
        log.set_role(key, Role::Follower, state.leader_epoch);
        log.reset_high_watermark(key);
        self.stop_leading(key);
        if self.missed_deletions.borrow_mut().insert(key) {
            self.context.runtime.spawn(self.clone().delete_then_lead(key, state.clone()));
        }
        true
    }

    async fn delete_then_lead(self: Rc<Self>, key: PartitionKey, state: Partition) {
        let (topic, log_start) = (self.context.topic_name(key), state.log_start.0);
        match self.apply_missed_deletion(key, &state).await {
            Ok(()) => {
                tracing::info!(topic, partition = %key, log_start, "applied a DeleteRecords that the new leader had missed")
            }
            Err(error) => {
                if let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic()) {
                    tracing::warn!(topic, partition = %key, error, suppressed, "failed to apply a missed DeleteRecords; the partition is unavailable until a retry succeeds");
                }
                self.context.runtime.sleep(RETRY_BACKOFF).await;
            }
        }
        self.missed_deletions.borrow_mut().remove(&key);
        let catalog = self.context.catalog();
        if let Some(entry) = catalog.topic_by_id(key.topic)
            && self.context.own_partitions(entry).any(|own| own == key)
            && !self.context.is_stopping()
        {
            self.apply_replica_role(catalog.image(), entry, key);
        }
    }

    async fn apply_missed_deletion(&self, key: PartitionKey, state: &Partition) -> Result<(), String> {
        let start = state.log_start;
        if self.shard.replica_log().replica_offsets(key).is_some_and(|ends| ends.log_end < start) {
            let restart = self.shard.truncator().truncate_fully_and_start_at(key, start, state.leader_epoch);
            restart.await.map_err(|error| error.to_string())
        } else {
            self.shard.retention().delete_confirmed(key, start).await.map_err(|error| error.to_string())
        }
    }
}
