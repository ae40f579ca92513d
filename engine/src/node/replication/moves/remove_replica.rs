//! Removes a local replica after it was reassigned to another broker or log directory.
//!
//! | step | state after a crash that follows the step |
//! |---|---|
//! | 1. Drop the replica from memory, reject replication and fail waiters | unassigned; recovery sets it aside |
//! | 2. Write both checkpoints without it, on every core that has journaled it | orphaned files |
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

use base::io::{DiskResult, Runtime};
use base::{Bug, CoreId, PartitionKey, planted};
use metadata::Partition;
use metadata::config::TopicSettings;
use storage::shard::WithdrawnReplica;

use super::state::PartitionMover;
use crate::node::context::catalog::{TopicEntry, hosted};

/// The pause after a failed checkpoint or deletion.
pub(super) const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// The pause between two batches of removals. Each batch takes two checkpoints of all partitions.
const BATCH_INTERVAL: Duration = Duration::from_millis(500);

impl<R: Runtime> PartitionMover<R> {
    /// Starts removing a replica that the committed metadata no longer assigns to this log directory.
    pub(in crate::node) fn start_replica_removal(self: &Rc<Self>, key: PartitionKey) {
        self.replicas.stop_leading(key);
        // If the replica's files are being set aside, that task starts the removal when it has finished.
        if self.replicas.is_retiring(key) || planted(Bug::KeepMoved) {
            return;
        }
        let withdrawn = self.shard.host().withdraw(key);
        self.removals.borrow_mut().entry(key).or_insert(withdrawn);
        if !self.is_removing.replace(true) {
            self.context.runtime.spawn(self.clone().remove_replicas());
        }
    }

    /// Whether an earlier replica of the partition is still being removed.
    pub(super) fn is_being_removed(&self, key: PartitionKey) -> bool {
        self.removals.borrow().contains_key(&key)
            || self.deletions.borrow().contains_key(&key)
            || self.replicas.is_retiring(key)
    }

    /// Whether the metadata assigns a replica of the partition to this core's log directory.
    pub(super) fn is_in_this_directory(&self, state: &Partition) -> bool {
        let node = &self.context.node;
        node.has_replica(state) && node.directory_of(state) == node.log_dirs.of_core(self.context.id).id
    }

    /// Whether this core must delete any files of the partition that it finds in its log directory.
    pub(super) fn is_stray(&self, key: PartitionKey) -> bool {
        let (log_dirs, id) = (&self.context.node.log_dirs, self.context.id);
        !self.reserved.borrow().contains(&key)
            && self.context.catalog().image().partition(key).is_some_and(|state| {
                !self.is_in_this_directory(state)
                    && log_dirs.core_in(log_dirs.of_core(id).id, state.core_number(self.context.node.id))
                        == Some(id)
            })
    }

    async fn remove_replicas(self: Rc<Self>) {
        let mut has_warned = false;
        while !self.context.is_stopping() && !self.context.node.read_only {
            let pending: Vec<WithdrawnReplica> = self.removals.borrow().values().copied().collect();
            if pending.is_empty() {
                break;
            }
            let removed = self.delete_withdrawn(&pending).await;
            if removed != Ok(true) {
                if let Err(error) = removed
                    && !std::mem::replace(&mut has_warned, true)
                {
                    tracing::warn!(%error, "failed to remove reassigned replicas; retrying");
                }
                self.context.runtime.sleep(RETRY_BACKOFF).await;
                continue;
            }
            for WithdrawnReplica { key, .. } in pending {
                self.removals.borrow_mut().remove(&key);
                tracing::info!(topic = self.context.topic_name(key), partition = %key, "removed a replica that was reassigned to another broker or log directory");
                self.host_if_assigned(key);
            }

            if !self.removals.borrow().is_empty() {
                self.context.runtime.sleep(BATCH_INTERVAL).await;
            }
        }
        self.is_removing.set(false);
    }

    /// Creates the replica that the metadata has assigned to this core during the removal of an earlier one, if any.
    pub(super) fn host_if_assigned(self: &Rc<Self>, key: PartitionKey) {
        let catalog = self.context.catalog();
        let is_assigned = catalog.image().partition(key).is_some_and(|state| self.context.owns(state));

        if let Some(entry) = catalog.topic_by_id(key.topic).filter(|_| is_assigned) {
            self.host_partition(entry, key);
            self.replicas.apply_replica_role(catalog.image(), entry, key);
        }
    }

    /// Steps 2 and 3 in the module documentation. Returns false if they must be retried.
    async fn delete_withdrawn(self: &Rc<Self>, replicas: &[WithdrawnReplica]) -> DiskResult<bool> {
        let keys: Vec<_> = replicas.iter().map(|replica| replica.key).collect();
        // A running move may still journal the replica on another core.
        if keys.iter().any(|key| self.leaving.borrow().contains_key(key)) {
            return Ok(false);
        }

        let is_restored = |key: &PartitionKey| self.restored_topics.borrow().contains(&key.topic);
        let restored: Vec<_> = keys.iter().copied().filter(is_restored).collect();
        let (node, id) = (&self.context.node, self.context.id);
        for core in (0..node.cores).map(CoreId) {
            let is_sibling = core != id && node.log_dirs.of_core(core).id == node.log_dirs.of_core(id).id;
            let (moved, restored) = (if is_sibling { keys.clone() } else { Vec::new() }, restored.clone());
            if moved.is_empty() && restored.is_empty() {
                continue;
            }

            let erase = move |mover: Rc<Self>| async move {
                let may_list_them = !restored.is_empty() && core != id;
                Ok(mover.has_ended_deletions(&moved, &restored)
                    && mover.shard.host().erase_moved(&moved, may_list_them).await?)
            };
            if !self.context.call(self, core, erase).await? {
                return Ok(false);
            }
        }
        self.shard.host().remove_withdrawn(replicas).await
    }

    /// Removes the files of reassigned replicas that the previous run left on disk.
    pub(in crate::node) async fn remove_stray_replicas(self: Rc<Self>) {
        let catalog = self.context.catalog();
        for entry in catalog.topics() {
            if !entry.topic.keyed().any(|(key, _)| self.is_stray(key)) {
                continue;
            }

            let listed = self.shard.host().partitions_with_files(entry.topic.id).await;
            // A removal retries until it succeeds, and keeps a returning replica away from the old files meanwhile.
            let candidates = listed.unwrap_or_else(|error| {
                let topic = &entry.topic.name;
                tracing::warn!(topic, %error, "failed to list stray replicas; removing any files of the partitions that are assigned elsewhere");
                entry.topic.keyed().map(|(key, _)| key).collect()
            });

            // Check again, because a partition may have been assigned here during the listing.
            for key in candidates.into_iter().filter(|key| self.is_stray(*key)) {
                self.retire_leftovers(key);
            }
        }
    }

    /// Creates a local replica. If an earlier replica of the partition is still being moved or removed, the removal task
    /// creates the new one when it has finished.
    pub(in crate::node) fn host_partition(&self, entry: &TopicEntry, key: PartitionKey) {
        if self.reserved.borrow().contains(&key) {
            self.shard.update(key, TopicSettings::clone(&entry.settings));
        } else if !self.is_being_removed(key) {
            self.shard.create(hosted(&self.context.node, entry, key));
        }
    }
}
