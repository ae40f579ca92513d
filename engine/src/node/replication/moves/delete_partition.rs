//! Removes this core's partitions of deleted topics, one at a time.
//!
//! A quorum recovery may restore a topic meanwhile. Its partitions are then created like replicas that were reassigned
//! away and back, so only after their old files are gone and no checkpoint lists them.

use std::rc::Rc;

use base::io::{DiskResult, Runtime};
use base::{PartitionKey, TopicId};
use storage::shard::WithdrawnReplica;

use super::remove_replica::RETRY_BACKOFF;
use super::state::PartitionMover;
use crate::node::context::catalog::TopicEntry;

impl<R: Runtime> PartitionMover<R> {
    /// Removes a partition of a deleted topic from memory, and starts to remove its files.
    pub(in crate::node) fn start_partition_deletion(self: &Rc<Self>, key: PartitionKey) {
        let withdrawn = self.shard.host().withdraw(key);
        self.deletions.borrow_mut().entry(key).or_insert(withdrawn);

        if !self.is_deleting.replace(true) {
            self.context.runtime.spawn(self.clone().delete_partitions());
        }
    }

    /// Records that a deleted topic exists again.
    pub(in crate::node) fn note_restored(&self, topic: TopicId) {
        self.restored_topics.borrow_mut().insert(topic);
    }

    /// Whether no deletion on this core can still remove files of these replicas. This core may not have the metadata
    /// yet in which the topics of the `restored` ones exist again.
    pub(super) fn has_ended_deletions(&self, others: &[PartitionKey], restored: &[PartitionKey]) -> bool {
        restored.iter().for_each(|key| self.note_restored(key.topic));

        let is_pending = others.iter().chain(restored).any(|key| self.deletions.borrow().contains_key(key));
        !is_pending && (restored.is_empty() || !self.is_removing_leftovers.get())
    }

    /// Removes the files that the previous run left of deleted topics, unless those topics exist again.
    pub(in crate::node) async fn remove_leftovers(&self, topics: &[TopicId]) -> DiskResult<()> {
        let is_deleted = |topic: &TopicId| !self.restored_topics.borrow().contains(topic);
        let deleted: Vec<_> = topics.iter().copied().filter(is_deleted).collect();

        self.is_removing_leftovers.set(true);
        let removed = self.shard.host().remove_deleted_topics(&deleted).await;
        self.is_removing_leftovers.set(false);
        removed
    }

    /// Creates a replica that the previous metadata did not assign to this broker.
    pub(in crate::node) fn host_new_replica(self: &Rc<Self>, entry: &TopicEntry, key: PartitionKey) {
        if self.restored_topics.borrow().contains(&key.topic) {
            self.start_replica_removal(key);
        } else {
            self.host_partition(entry, key);
        }
    }

    async fn delete_partitions(self: Rc<Self>) {
        let mut has_logged = false;
        while !self.deletions.borrow().is_empty() {
            let pending: Vec<WithdrawnReplica> = self.deletions.borrow().values().copied().collect();
            let mut must_retry = false;

            for replicas in pending.chunk_by(|a, b| a.key.topic == b.key.topic) {
                let deleted = self.delete_topic_files(replicas[0].key.topic, replicas).await;
                must_retry |= deleted != Ok(true);
                if let Err(error) = deleted
                    && !std::mem::replace(&mut has_logged, true)
                {
                    tracing::error!(%error, "failed to remove the files of a deleted partition; retrying");
                }
            }

            if must_retry && self.context.is_stopping() {
                break;
            } else if must_retry {
                self.context.runtime.sleep(RETRY_BACKOFF).await;
            }
        }
        self.is_deleting.set(false);
    }

    /// Returns whether all `replicas` are gone. One that is locked or fails does not delay the others, because their space
    /// may be what it waits for.
    async fn delete_topic_files(
        self: &Rc<Self>,
        topic: TopicId,
        replicas: &[WithdrawnReplica],
    ) -> DiskResult<bool> {
        let (host, mut result) = (self.shard.host(), Ok(true));
        for (index, replica) in replicas.iter().enumerate() {
            let mut deleted = host.remove_deleted(replica).await;
            if deleted == Ok(true) && index + 1 == replicas.len() {
                deleted = host.remove_topic_dir(topic).await.map(|()| true);
            }

            if deleted == Ok(true) {
                self.deletions.borrow_mut().remove(&replica.key);
                self.host_if_assigned(replica.key);
            } else {
                result = result.and(deleted);
            }
        }
        result
    }
}
