//! DeleteRecords on a tiered partition.
//!
//! | step | state after a crash |
//! |---|---|
//! | 1. Check the client's offset against the high watermark | nothing is deleted |
//! | 2. Record that offset in the metadata, which hides the uploaded records | the next leader completes the deletion |
//! | 3. Delete the local records on the ISR | the same |
//!
//! Other partitions are deleted first and recorded afterwards. Here, a crash between those steps would leave a gap
//! between the uploaded records and the local log. The local log start offset is never recorded, because that would
//! delete the uploaded records below it.

use std::collections::BTreeMap;

use base::io::Runtime;
use base::{Instant, Offset, PartitionKey};
use metadata::RemotePartition;
use storage::shard::{DeleteRecords, DeleteRecordsError};

use super::delete::{DELETIONS_PER_CHANGE, Deletion, DeletionOutcome};
use super::state::ReplicaManager;

impl<R: Runtime> ReplicaManager<R> {
    /// Deletes records in both tiers. Each successful outcome is the log start offset of the two tiers together.
    pub(super) async fn delete_tiered_records(
        &self,
        requests: &[DeleteRecords],
        deadline: Instant,
    ) -> Vec<DeletionOutcome> {
        let (mut outcomes, mut deletions) = (BTreeMap::new(), Vec::new());
        for request in requests {
            match self.check_deletion(request) {
                Ok(deletion) => deletions.push(deletion),
                Err(error) => {
                    outcomes.insert(request.key, Some(Err(self.client_delete_error(request.key, error))));
                }
            }
        }
        for chunk in deletions.chunks(DELETIONS_PER_CHANGE) {
            outcomes.extend(self.record_deletions(chunk, deadline.since(self.context.monotonic())).await);
        }
        deletions.retain(|(key, _)| !outcomes.contains_key(key));
        let local: Vec<_> =
            deletions.iter().map(|&(key, (offset, _))| DeleteRecords { key, before: Some(offset) }).collect();
        let results = self.shard.retention().delete_records(&local).await;
        for ((key, (offset, _)), result) in deletions.into_iter().zip(results) {
            let outcome = match result {
                Ok(local_start) => {
                    let confirmed = self.until_isr_has_deleted(key, offset, deadline).await;
                    confirmed.map(|result| result.map(|_| self.low_watermark(key, offset, local_start)))
                }
                // The offset was valid in step 1, so this replica has stopped leading since.
                Err(DeleteRecordsError::OutOfRange { .. }) => Some(Err(DeleteRecordsError::Moved)),
                Err(error) => Some(Err(error)),
            };
            outcomes.insert(key, outcome);
        }
        requests.iter().map(|request| outcomes.get(&request.key).copied().flatten()).collect()
    }

    /// Resolves and validates a client's offset.
    fn check_deletion(&self, request: &DeleteRecords) -> Result<Deletion, DeleteRecordsError> {
        let (key, catalog) = (request.key, self.context.catalog());
        if self.context.node.read_only || self.shard.is_offline() {
            return Err(DeleteRecordsError::Offline);
        }
        let state = catalog.image().partition(key).ok_or(DeleteRecordsError::UnknownPartition)?;
        let ends = self.shard.replica_log().replica_offsets(key).filter(|_| self.leads(key, state));
        let high_watermark = ends.ok_or(DeleteRecordsError::Moved)?.high_watermark;
        let asked = request.before.unwrap_or(high_watermark);
        if asked < Offset::ZERO || asked > high_watermark {
            return Err(DeleteRecordsError::OutOfRange { asked, high_watermark });
        }
        Ok((key, (asked, Some(state.leader_epoch))))
    }

    /// The log start offset of both tiers after a deletion up to `offset`, which this core's metadata may not have yet.
    fn low_watermark(&self, key: PartitionKey, offset: Offset, local_start: Offset) -> Offset {
        self.context.catalog().image().remote_partition(key).map_or(local_start, |remote| {
            RemotePartition { deleted_below: remote.deleted_below.max(offset), ..remote }
                .log_start(local_start)
        })
    }
}
