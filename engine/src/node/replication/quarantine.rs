//! Handles the replicas that recovery found to have lost records or files.
//!
//! If no other broker can supply a quarantined replica's missing records, the replica stays offline until an unclean
//! election accepts the loss. A replica that lacks files stays offline until the files are restored or salvaged.
//!
//! A broker without peers keeps serving a quarantined partition's remaining records, so that they can be exported.
//! Fetches at its end fail, and `ringlog cluster status` reports it.

use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{CoreId, PartitionKey};
use cluster::controller::decline_leadership;
use metadata::BrokerSession;
use storage::shard::DISCREPANCY_REMEDY;

use crate::node::context::catalog::Catalog;
use crate::node::context::limits::STATUS_TIMEOUT;
use crate::node::control::quorum::change_log::ChangeCause;
use crate::node::core::Core;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The maximum number of partitions that the status names. A lost journal can quarantine thousands.
const PARTITIONS_NAMED_MAX: usize = 20;

impl<R: Runtime> Core<R> {
    /// Describes this broker's quarantined partitions that still have it as their leader, if there are any. The
    /// metadata does not show their loss.
    pub(in crate::node) async fn quarantine_problem(&self) -> Option<String> {
        let mut names = Vec::new();
        for core in (0..self.node.cores).map(CoreId) {
            let query = self
                .context
                .call_shard(core, |shard| async move { shard.replica_log().quarantined_sole_replicas() });

            // A hung core must not keep the operator from seeing the rest of the status.
            let keys = self.runtime.run_with_timeout(STATUS_TIMEOUT, query).await.unwrap_or_default();
            for key in keys {
                names.extend(self.context.topic_name(key).map(|topic| format!("{topic}/{}", key.index)));
            }
        }
        if names.is_empty() {
            return None;
        }

        names.sort_unstable();
        if names.len() > PARTITIONS_NAMED_MAX {
            let unnamed = names.split_off(PARTITIONS_NAMED_MAX).len();
            names.push(format!("and {unnamed} more"));
        }
        Some(format!(
            "broker {} has quarantined partitions that may have lost records and reject writes: {}. Stop the broker, \
             back up its data directory and run `ringlog log salvage DIR`",
            self.node.id.0,
            names.join(", ")
        ))
    }

    /// Runs until every replica that recovery quarantined on this core is back in service or deleted.
    pub(in crate::node) async fn resolve_quarantine(self: Rc<Self>, session: BrokerSession) {
        let mut keys = self.shard.replica_log().quarantined_followers();
        // Wait until this broker has registered. Before that, the metadata may show a leader election from before the
        // records were lost, which must not count as accepting the loss.
        self.context.until_registered(&session).await;
        keys.iter().for_each(|&key| self.log_if_offline(key));
        let mut incomplete: Vec<_> =
            self.node.incomplete_at_start.get().into_iter().flatten().copied().collect();
        while !keys.is_empty() || !incomplete.is_empty() {
            for &key in &keys {
                self.resume_if_elected(key).await;
            }
            incomplete.retain(|&key| self.shard.replica_log().is_incomplete(key));
            self.decline_elections(&incomplete).await;
            self.runtime.sleep(POLL_INTERVAL).await;
            keys.retain(|&key| self.shard.replica_log().is_quarantined(key));
        }
    }

    /// Gives up the leadership of partitions whose files are missing on this broker, so that the metadata does not
    /// name a leader that cannot serve them.
    async fn decline_elections(self: &Rc<Self>, incomplete: &[PartitionKey]) {
        let (node, mut keys) = (self.node.id, incomplete.to_vec());
        keys.retain(|&key| !self.shard.replica_log().is_quarantined(key));
        if decline_leadership(self.catalog().image(), node, &keys).is_empty() {
            return;
        }
        let decide = move |catalog: &Catalog| (decline_leadership(catalog.image(), node, &keys), ());
        // A failed metadata change is retried on the next call.
        if self.metadata.change_metadata_confirmed(ChangeCause::DataLoss(node), decide).await.is_ok() {
            tracing::error!("declined to lead partitions whose files are missing: {DISCREPANCY_REMEDY}");
        }
    }

    fn log_if_offline(&self, key: PartitionKey) {
        let catalog = self.catalog();
        if let Some(state) = catalog.image().partition(key)
            && state.eligible().next().is_none()
        {
            tracing::error!(
                topic = catalog.topic_by_id(key.topic).map_or("", |entry| &entry.topic.name),
                partition = key.index,
                log_end = self.shard.replica_log().replica_offsets(key).map(|ends| ends.log_end.0),
                "partition is offline unless another replica is intact: this copy may have lost records. Its files are kept, and \
                 `ringlog log salvage` recovers what they hold. To accept the loss of all records from log_end on \
                 instead, back up the data directory and run `ringlog partition elect --unclean` for it"
            );
        }
    }

    async fn resume_if_elected(self: &Rc<Self>, key: PartitionKey) {
        let catalog = self.catalog();
        let Some(state) = catalog.image().partition(key).filter(|state| self.node.leads(state)) else {
            return;
        };
        // Resume only after an unclean election, which accepts the data loss. A partition's only replica was removed
        // from the ISR when its broker registered, so it can lead again only through such an election.
        let is_accepted = state.replicas.len() == 1 || state.unclean_epoch == Some(state.leader_epoch);
        let Some(ends) = self
            .shard
            .replica_log()
            .replica_offsets(key)
            .filter(|_| is_accepted && self.shard.replica_log().is_quarantined(key))
        else {
            return;
        };
        let resume = async {
            self.shard.set_aside().keep_unrecovered(key).await.map_err(|error| error.to_string())?;
            self.shard
                .truncate(key, ends.log_end, state.leader_epoch)
                .await
                .map_err(|error| error.to_string())
        };
        if let Err(error) = resume.await
            && let Some(suppressed) = self.context.log_limiter.admit(self.monotonic())
        {
            tracing::warn!(
                suppressed,
                topic = self.context.topic_name(key),
                partition = %key,
                %error,
                "failed to resume a quarantined partition; retrying"
            );
        }
        let catalog = self.catalog();
        if let Some(entry) = catalog.topic_by_id(key.topic) {
            self.replicas.apply_replica_role(catalog.image(), entry, key);
            if entry.internal {
                self.reconcile_coordinators();
            }
        }
    }
}
