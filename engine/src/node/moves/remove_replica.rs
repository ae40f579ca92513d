//! Removes a local replica after its partition was reassigned to other brokers.
//!
//! | step | state after a crash that follows the step |
//! |---|---|
//! | 1. Drop the replica from memory, reject replication and fail waiters | intact, but unassigned in the metadata |
//! | 2. Write both checkpoints without it, covering all its journal records | orphaned files |
//! | 3. Delete its files | any remaining files are deleted at the next start |
//!
//! If the replica is assigned here again in the meantime, it is recreated after step 3, and its leader retries until
//! then. The files must outlive step 2: otherwise a restart that finds the replica assigned here again would report
//! them as missing.
//!
//! Adding a replica starts a new leader epoch, and a broker never follows an epoch that is not yet in its own metadata.
//! A broker that has not seen its replica removed and added again therefore never acknowledges records that it is about
//! to delete.

use std::rc::Rc;
use std::time::Duration;

use super::state::PartitionMover;
use crate::base::{Bug, PartitionKey, planted};
use crate::io::Runtime;
use crate::node::catalog::{TopicEntry, hosted};
use crate::shard::WithdrawnReplica;

/// The pause after a failed checkpoint or deletion.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

impl<R: Runtime> PartitionMover<R> {
    /// Starts removing a replica that the committed metadata no longer assigns to this broker.
    pub(in crate::node) fn start_replica_removal(self: &Rc<Self>, key: PartitionKey) {
        self.replicas.stop_leading(key);
        if planted(Bug::KeepMoved) {
            return;
        }
        let withdrawn = self.shard.host().withdraw(key);
        self.removals.borrow_mut().insert(key, withdrawn);
        if !self.is_removing.replace(true) {
            self.context.runtime.spawn(self.clone().remove_replicas());
        }
    }

    /// Whether an earlier replica of the partition is still being removed.
    fn is_being_removed(&self, key: PartitionKey) -> bool {
        self.removals.borrow().contains_key(&key)
    }

    async fn remove_replicas(self: Rc<Self>) {
        let mut has_warned = false;
        while !self.context.is_stopping() && !self.context.node.read_only {
            let pending: Vec<WithdrawnReplica> = self.removals.borrow().values().copied().collect();
            if pending.is_empty() {
                break;
            }
            let removed = self.shard.host().remove_withdrawn(&pending).await;
            if removed != Ok(true) {
                if let Err(error) = removed
                    && !std::mem::replace(&mut has_warned, true)
                {
                    tracing::warn!(%error, "failed to remove replicas that were reassigned to other brokers; retrying");
                }
                self.context.runtime.sleep(RETRY_BACKOFF).await;
                continue;
            }
            for WithdrawnReplica { key, .. } in pending {
                self.removals.borrow_mut().remove(&key);
                let catalog = self.context.catalog();
                let entry = catalog.topic_by_id(key.topic);
                let topic = entry.map(|entry| entry.topic.name.as_str());
                tracing::info!(topic, partition = %key, "removed a replica that was reassigned to another broker");
                if let Some(entry) =
                    entry.filter(|entry| self.context.own_partitions(entry).any(|own| own == key))
                {
                    self.host_partition(entry, key);
                    self.replicas.apply_replica_role(catalog.image(), entry, key);
                }
            }
        }
        self.is_removing.set(false);
    }

    /// Removes the files of reassigned replicas that the previous run left on disk.
    pub(in crate::node) async fn remove_stray_replicas(self: Rc<Self>) {
        let catalog = self.context.catalog();
        for entry in catalog.topics() {
            let is_elsewhere = |key: PartitionKey| {
                let catalog = self.context.catalog();
                let state = catalog.image().partition(key);
                state.is_some_and(|state| {
                    !self.context.node.has_replica(state)
                        && self.context.node.core_of(state) == self.context.id
                })
            };
            if !entry.topic.keyed().any(|(key, _)| is_elsewhere(key)) {
                continue;
            }
            match self.shard.host().partitions_with_files(entry.topic.id).await {
                // Check again, because a partition may have been assigned here during the listing.
                Ok(on_disk) => on_disk
                    .into_iter()
                    .filter(|key| is_elsewhere(*key))
                    .for_each(|key| self.start_replica_removal(key)),
                Err(error) => {
                    tracing::warn!(
                        topic = entry.topic.name,
                        %error,
                        "failed to list stray replicas for removal; retrying at the next start"
                    )
                }
            }
        }
    }

    /// Creates a local replica. If an earlier replica of the partition is still being removed, the removal task creates
    /// the new one when it has finished.
    pub(in crate::node) fn host_partition(&self, entry: &TopicEntry, key: PartitionKey) {
        if !self.is_being_removed(key) {
            self.shard.create(hosted(&self.context.node, entry, key));
        }
    }
}
