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

use crate::base::{Bug, LeaderEpoch, PartitionKey, planted};
use crate::io::Runtime;
use crate::node::core::Core;
use crate::shard::WithdrawnReplica;

/// How long a request with an unknown leader epoch waits for the metadata. It blocks later requests meanwhile.
const METADATA_WAIT: Duration = Duration::from_millis(100);

/// The pause after a failed checkpoint or deletion.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

impl<R: Runtime> Core<R> {
    /// Starts removing a replica that the committed metadata no longer assigns to this broker.
    pub(in crate::node) fn start_replica_removal(self: &Rc<Self>, key: PartitionKey) {
        self.stop_leading(key);
        if planted(Bug::KeepMoved) {
            return;
        }
        let withdrawn = self.shard.host().withdraw(key);
        self.moves.removals.borrow_mut().insert(key, withdrawn);
        if !self.moves.is_removing.replace(true) {
            self.runtime.spawn(self.clone().remove_replicas());
        }
    }

    /// Returns whether the local metadata has reached a leader epoch of the partition. It waits briefly, because all
    /// brokers receive a change at about the same time.
    pub(in crate::node) async fn wait_for_leader_epoch(&self, key: PartitionKey, epoch: LeaderEpoch) -> bool {
        let deadline = self.monotonic().after(METADATA_WAIT);
        loop {
            let metadata_applied = self.metadata_applied.wait();
            let catalog = self.catalog();
            let (image, timed_out_index) = (catalog.image(), &self.moves.timed_out_index);
            let known = image.partition(key).map(|state| state.leader_epoch);
            if known >= Some(epoch) {
                return true;
            }
            let now = self.monotonic();
            // Wait only once per metadata index, not per partition, in case this broker cannot reach the quorum.
            if now >= deadline || timed_out_index.get() == image.position().index {
                timed_out_index.set(image.position().index);
                return false;
            }
            self.wait_at_most(deadline.since(now), metadata_applied).await;
        }
    }

    /// Whether an earlier replica of the partition is still being removed.
    pub(in crate::node) fn is_being_removed(&self, key: PartitionKey) -> bool {
        self.moves.removals.borrow().contains_key(&key)
    }

    async fn remove_replicas(self: Rc<Self>) {
        let mut has_warned = false;
        while !self.is_stopping() && !self.node.read_only {
            let pending: Vec<WithdrawnReplica> = self.moves.removals.borrow().values().copied().collect();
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
                self.runtime.sleep(RETRY_BACKOFF).await;
                continue;
            }
            for WithdrawnReplica { key, .. } in pending {
                self.moves.removals.borrow_mut().remove(&key);
                let catalog = self.catalog();
                let entry = catalog.topic_by_id(key.topic);
                let topic = entry.map(|entry| entry.topic.name.as_str());
                tracing::info!(topic, partition = %key, "removed a replica that was reassigned to another broker");
                if let Some(entry) = entry.filter(|entry| self.own_partitions(entry).any(|own| own == key)) {
                    self.host_partition(entry, key);
                    self.apply_replica_role(catalog.image(), entry, key);
                }
            }
        }
        self.moves.is_removing.set(false);
    }

    /// Removes the files of reassigned replicas that the previous run left on disk.
    pub(in crate::node) async fn remove_stray_replicas(self: Rc<Self>) {
        let catalog = self.catalog();
        for entry in catalog.topics() {
            let is_elsewhere = |key: PartitionKey| {
                let catalog = self.catalog();
                let state = catalog.image().partition(key);
                state
                    .is_some_and(|state| !self.node.has_replica(state) && self.node.core_of(state) == self.id)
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
                    tracing::warn!(topic = entry.topic.name, %error, "failed to list stray replicas for removal; retrying at the next start")
                }
            }
        }
    }
}
