//! DeleteRecords on a replicated partition. It succeeds once the ISR has deleted the records and the new log start
//! offset is in the metadata, where the other replicas find it.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{Bug, Instant, LeaderEpoch, Offset, PartitionKey, planted};
use cluster::controller::deletion_record;
use storage::shard::{DeleteRecords, DeleteRecordsError};

use super::state::ReplicaManager;
use crate::node::context::catalog::Catalog;
use crate::node::control::quorum::requested_change::ChangeTimeout;

/// How often a deletion checks the progress of the followers.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The maximum number of DeleteRecords operations in one metadata change. It keeps the change well below the size
/// limit of a metadata log entry.
pub(super) const DELETIONS_PER_CHANGE: usize = 1000;

/// A partition's new log start offset, and the leader epoch in which the deletion began.
pub(super) type Deletion = (PartitionKey, (Offset, Option<LeaderEpoch>));

/// The new log start offset, an error, or `None` on timeout.
pub(super) type DeletionOutcome = Option<Result<Offset, DeleteRecordsError>>;

impl<R: Runtime> ReplicaManager<R> {
    /// Deletes records on the leader and waits up to `timeout` for the ISR to do the same. Followers
    /// still apply a deletion that timed out.
    pub(in crate::node) async fn delete_records_on_isr(
        self: &Rc<Self>,
        deletions: &[DeleteRecords],
        timeout: Duration,
    ) -> Vec<DeletionOutcome> {
        let catalog = self.context.catalog();
        let (tiered, local): (Vec<DeleteRecords>, Vec<DeleteRecords>) =
            deletions.iter().partition(|deletion| is_tiered(&catalog, deletion.key));
        let deadline = self.context.monotonic().after(timeout);
        let mut local = self.delete_local_records(&local, timeout).await.into_iter();
        let mut tiered = self.delete_tiered_records(&tiered, deadline).await.into_iter();
        let outcome = |deletion: &DeleteRecords| {
            if is_tiered(&catalog, deletion.key) { tiered.next() } else { local.next() }.flatten()
        };
        deletions.iter().map(outcome).collect()
    }

    async fn delete_local_records(
        self: &Rc<Self>,
        deletions: &[DeleteRecords],
        timeout: Duration,
    ) -> Vec<DeletionOutcome> {
        let before = self.context.catalog();
        let outcomes = self.shard.retention().delete_records(deletions).await;
        let client_outcome = |(deletion, outcome): (&DeleteRecords, Result<_, _>)| {
            // If tiering was enabled meanwhile, the deleted records may be uploaded too. The client's retry hides them.
            if is_tiered(&self.context.catalog(), deletion.key) {
                return Some(Err(DeleteRecordsError::Moved));
            }
            Some(outcome.map_err(|error| self.client_delete_error(deletion.key, error)))
        };
        let mut outcomes: Vec<_> = deletions.iter().zip(outcomes).map(client_outcome).collect();
        let deadline = self.context.monotonic().after(timeout);
        for (deletion, outcome) in deletions.iter().zip(&mut outcomes) {
            let Some(Ok(log_start)) = *outcome else { continue };
            *outcome = self.until_isr_has_deleted(deletion.key, log_start, deadline).await;
        }
        let mut unrecorded = BTreeMap::new();
        for (&DeleteRecords { key, .. }, outcome) in deletions.iter().zip(&outcomes) {
            if let Some(Ok(log_start)) = *outcome
                && deletion_record(self.context.catalog().image(), key, log_start).is_some()
                && !planted(Bug::DeleteAlone)
            {
                unrecorded.insert(key, (log_start, leader_epoch(&before, key)));
            }
        }
        let mut failures = BTreeMap::new();
        for chunk in Vec::from_iter(unrecorded).chunks(DELETIONS_PER_CHANGE) {
            failures.extend(self.record_deletions(chunk, deadline.since(self.context.monotonic())).await);
        }
        let outcomes = deletions.iter().zip(outcomes);
        outcomes.map(|(deletion, outcome)| failures.get(&deletion.key).copied().unwrap_or(outcome)).collect()
    }

    /// Waits until the whole ISR has deleted the records below `log_start`.
    pub(super) async fn until_isr_has_deleted(
        &self,
        key: PartitionKey,
        log_start: Offset,
        deadline: Instant,
    ) -> DeletionOutcome {
        self.wake_partition(key, self.context.monotonic());
        loop {
            match self.isr_has_deleted(key, log_start) {
                None => return Some(Err(DeleteRecordsError::Moved)),
                Some(true) => return Some(Ok(log_start)),
                Some(false) if self.context.monotonic() >= deadline => return None,
                Some(false) => self.context.runtime.sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Commits deletions to the metadata, and returns the outcomes of those that failed.
    pub(super) async fn record_deletions(
        &self,
        deletions: &[Deletion],
        timeout: Duration,
    ) -> Vec<(PartitionKey, DeletionOutcome)> {
        let owned = deletions.to_vec();
        let decide = move |catalog: &Catalog| {
            let (mut records, mut failures) = (Vec::new(), Vec::new());
            for &(key, (log_start, epoch)) in &owned {
                // Record the deletion only if the leader epoch is unchanged, because a later leader may have other
                // records at these offsets.
                if leader_epoch(catalog, key) == epoch {
                    records.extend(deletion_record(catalog.image(), key, log_start));
                } else {
                    failures.push((key, Some(Err(DeleteRecordsError::Moved))));
                }
            }
            (records, failures)
        };
        let timeout =
            ChangeTimeout::from_millis(i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX).max(1));
        let changed = self.metadata.change_metadata_within(timeout, decide).await;
        changed.unwrap_or_else(|_| deletions.iter().map(|(key, _)| (*key, None)).collect())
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

fn is_tiered(catalog: &Catalog, key: PartitionKey) -> bool {
    catalog.image().remote().generation(key.topic).is_some()
}

fn leader_epoch(catalog: &Catalog, key: PartitionKey) -> Option<LeaderEpoch> {
    catalog.image().partition(key).map(|state| state.leader_epoch)
}
