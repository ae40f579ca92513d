//! Makes a newly elected leader apply any DeleteRecords that it missed before it serves the partition.

use std::rc::Rc;
use std::time::Duration;

use base::PartitionKey;
use base::io::Runtime;
use metadata::{Image, Partition};

use super::state::ReplicaManager;

pub(super) const RETRY_BACKOFF: Duration = Duration::from_millis(100);

impl<R: Runtime> ReplicaManager<R> {
    /// Returns whether this newly elected leader missed a DeleteRecords. If so, hides the log from consumers and
    /// starts the deletion.
    ///
    /// A DeleteRecords on a tiered partition is recorded before it is applied. A leader that `is_serving` such a
    /// partition therefore continues to serve it during the deletion.
    pub(super) fn awaits_deletion(
        self: &Rc<Self>,
        image: &Image,
        key: PartitionKey,
        state: &Partition,
        is_serving: bool,
    ) -> bool {
        let log = self.shard.replica_log();
        let Some(ends) = log.replica_offsets(key) else { return false };
        // A quarantined replica can be skipped, because this check runs again when its quarantine ends.
        if ends.log_start >= state.log_start || !self.context.node.leads(state) || log.is_quarantined(key) {
            return false;
        }
        let keeps_serving = is_serving
            && state.log_start <= ends.high_watermark
            && image.remote().generation(key.topic).is_some();
        if !keeps_serving {
            self.suspend_leader(key, state.leader_epoch);
        }
        if self.adjusting.borrow_mut().insert(key) {
            self.context.runtime.spawn(self.clone().delete_then_lead(key, state.clone(), keeps_serving));
        }
        !keeps_serving
    }

    async fn delete_then_lead(self: Rc<Self>, key: PartitionKey, state: Partition, is_serving: bool) {
        let (topic, log_start) = (self.context.topic_name(key), state.log_start.0);
        match self.apply_missed_deletion(key, &state).await {
            Ok(()) if is_serving => {}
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
        self.adjusting.borrow_mut().remove(&key);
        self.reapply_replica_role(key);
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
