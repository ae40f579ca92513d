//! DeleteRecords on a replicated partition. It succeeds once no ISR member would serve the records if it were elected.

use std::rc::Rc;
use std::time::Duration;

use super::state::ReplicaManager;
use crate::base::{Bug, Offset, PartitionKey, planted};
use crate::controller::demote_elr_record;
use crate::io::Runtime;
use crate::shard::{DeleteRecords, DeleteRecordsError};

/// How often a deletion checks the progress of the followers.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl<R: Runtime> ReplicaManager<R> {
    /// Deletes records on the leader and waits up to `timeout` for the ISR to do the same. Each outcome is the new log
    /// start offset, an error, or `None` on timeout. Followers still apply a deletion that timed out.
    pub(in crate::node) async fn delete_records_on_isr(
        self: &Rc<Self>,
        deletions: &[DeleteRecords],
        timeout: Duration,
    ) -> Vec<Option<Result<Offset, DeleteRecordsError>>> {
        let outcomes = self.shard.retention().delete_records(deletions).await;
        let client_outcome = |(deletion, outcome): (&DeleteRecords, Result<_, _>)| {
            Some(outcome.map_err(|error| self.client_delete_error(deletion.key, error)))
        };
        let mut outcomes: Vec<_> = deletions.iter().zip(outcomes).map(client_outcome).collect();
        let deadline = self.context.monotonic().after(timeout);
        for (deletion, outcome) in deletions.iter().zip(&mut outcomes) {
            let Some(Ok(log_start)) = *outcome else { continue };
            self.wake_partition(deletion.key, self.context.monotonic());
            *outcome = loop {
                match self.isr_has_deleted(deletion.key, log_start) {
                    None => break Some(Err(DeleteRecordsError::Moved)),
                    Some(true) if !self.has_elr(deletion.key) => break Some(Ok(log_start)),
                    Some(_) if self.context.monotonic() >= deadline => break None,
                    Some(true) => self.demote_elr(deletion.key).await,
                    Some(false) => self.context.runtime.sleep(POLL_INTERVAL).await,
                }
            };
        }
        outcomes
    }

    fn has_elr(&self, key: PartitionKey) -> bool {
        self.context.catalog().image().partition(key).is_some_and(|state| !state.elr.is_empty())
    }

    /// An ELR member that missed the deletion would serve the deleted records again if it were elected.
    async fn demote_elr(self: &Rc<Self>, key: PartitionKey) {
        let node = self.context.node.id;
        // The caller retries until its request times out.
        let _ = self
            .metadata
            .change_metadata(move |catalog| {
                (demote_elr_record(catalog.image(), key, node).into_iter().collect(), ())
            })
            .await;
        self.context.runtime.sleep(POLL_INTERVAL).await;
    }

    /// Whether the whole ISR has deleted the records below `log_start`, or `None` if this broker is not the leader.
    fn isr_has_deleted(&self, key: PartitionKey, log_start: Offset) -> Option<bool> {
        let catalog = self.context.catalog();
        // This broker no longer tracks the followers if the leadership has moved.
        let state =
            catalog.image().partition(key).filter(|state| state.leader == Some(self.context.node.id))?;
        if state.replicas.len() > 1 && !planted(Bug::DeleteAlone) {
            self.has_deleted(key, log_start)
        } else {
            Some(true)
        }
    }
}
