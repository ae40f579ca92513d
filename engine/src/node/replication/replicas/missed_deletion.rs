//! Makes a newly elected leader apply any DeleteRecords that it missed before it serves the partition. The deletions
//! that `expired_tail` records are applied in the same way.

use std::rc::Rc;
use std::time::Duration;

use base::PartitionKey;
use base::io::Runtime;
use cluster::controller::leader_may_lack;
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
        let permit = self.adjustment_permits.acquire(1).await;
        let deleted = if self.is_deletion_current(key, &state) {
            Some(self.apply_missed_deletion(key, &state).await)
        } else {
            None
        };
        drop(permit);

        match deleted {
            None => {}
            Some(Ok(())) if is_serving => {}
            Some(Ok(())) => {
                tracing::info!(topic, partition = %key, log_start, "deleted the records below the log start offset in the metadata")
            }
            Some(Err(error)) => {
                if let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic()) {
                    tracing::warn!(topic, partition = %key, error, suppressed, "failed to delete the records below the log start offset; the partition is unavailable until a retry succeeds");
                }
                self.context.runtime.sleep(RETRY_BACKOFF).await;
            }
        }

        self.adjusting.borrow_mut().remove(&key);
        self.reapply_replica_role(key);
    }

    /// Whether the deletion that `state` demanded still applies. The leader can change while a task waits for a permit.
    fn is_deletion_current(&self, key: PartitionKey, state: &Partition) -> bool {
        self.context.catalog().image().partition(key).is_some_and(|current| {
            current.leader_epoch == state.leader_epoch && current.log_start >= state.log_start
        })
    }

    async fn apply_missed_deletion(&self, key: PartitionKey, state: &Partition) -> Result<(), String> {
        let start = state.log_start;
        let Some(ends) = self.shard.replica_log().replica_offsets(key).filter(|ends| ends.log_end < start)
        else {
            return self
                .shard
                .retention()
                .delete_confirmed(key, start)
                .await
                .map_err(|error| error.to_string());
        };
        let truncator = self.shard.truncator();
        let producers = truncator.last_batches_below(key, ends.log_end);
        // A cleanly elected log lacks only an expired tail, so it can still detect the retries of committed batches.
        let keeps_producers = !producers.is_empty() && !leader_may_lack(state, ends.last_epoch);
        let restarted = if keeps_producers {
            let mut bytes = Vec::new();
            producers.encode(&mut bytes);
            truncator.restart_with_producers(key, start, state.leader_epoch, &bytes).await
        } else {
            truncator.truncate_fully_and_start_at(key, start, state.leader_epoch).await
        };
        restarted.map_err(|error| error.to_string())
    }
}
