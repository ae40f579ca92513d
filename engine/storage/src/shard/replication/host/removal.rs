//! Removes the partitions of deleted topics and the replicas that were reassigned.
//!
//! A topic's deletion is committed to the metadata log before any of its files is removed, so a crash can leave
//! orphaned files. The next startup removes them, but only for topics whose deletion is recorded in the metadata. Files
//! of topics that are merely unknown are kept.

use std::collections::BTreeSet;
use std::time::Duration;

use base::io::{Disk, DiskFault, DiskResult, FileName};
use base::{PartitionKey, TopicId};
use rustc_hash::FxHashMap;

use super::state::PartitionHost;

/// A replica that was removed from memory but whose files still exist.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WithdrawnReplica {
    /// The replica's partition.
    pub key: PartitionKey,
    slot: Option<u32>,
    /// The size of its segments.
    bytes: u64,
    /// How long its segment files may be kept for reuse.
    reuse_window: Duration,
}

impl<D: Disk> PartitionHost<D> {
    /// Stops hosting a replica, and wakes the requests waiting on it. Its files remain until
    /// [`PartitionHost::remove_deleted`] or [`PartitionHost::remove_withdrawn`].
    pub fn withdraw(&self, key: PartitionKey) -> WithdrawnReplica {
        let bytes = self.table.borrow().by_key(key).map_or(0, |partition| partition.written().bytes());

        // Reusing a file with residue again would postpone the erasure of its older records.
        let has_residue = self.table.borrow().by_key(key).is_some_and(|partition| partition.has_residue());
        let reuse_window = if has_residue { Duration::ZERO } else { self.recycler.reuse_window(key) };

        WithdrawnReplica { key, slot: self.remove_from_memory(key), bytes, reuse_window }
    }

    /// Deletes a partition and its files.
    ///
    /// # Errors
    /// Returns any disk error. The partition is still removed from memory, and recovery does not restore it because it
    /// is no longer in the metadata.
    pub async fn delete(&self, key: PartitionKey) -> DiskResult<()> {
        let replica = self.withdraw(key);
        let Some(slot) = replica.slot else { return Ok(()) };
        self.table.until_unlocked(slot).await;

        self.remove_deleted(&replica).await?;
        self.remove_topic_dir(key.topic).await
    }

    /// Deletes the files of a deleted topic's partition. Returns false at once if a task still holds one of its locks.
    /// Call [`PartitionHost::remove_topic_dir`] after the topic's last partition.
    ///
    /// # Errors
    /// Returns any disk error. The call can be repeated.
    pub async fn remove_deleted(&self, replica: &WithdrawnReplica) -> DiskResult<bool> {
        let Some(slot) = replica.slot else { return Ok(true) };
        if self.table.borrow().is_still_locked(slot) {
            return Ok(false);
        }

        self.recycler.keep_segments_for_reuse(replica.key, replica.bytes, replica.reuse_window).await?;
        self.delete_partition_dir(replica).await.map(|()| true)
    }

    /// Deletes the files of replicas that were reassigned to another broker, after checkpointing so that recovery no
    /// longer needs those files. Returns false if the checkpoints cannot be taken now.
    ///
    /// # Errors
    /// Returns any disk error.
    pub async fn remove_withdrawn(&self, replicas: &[WithdrawnReplica]) -> DiskResult<bool> {
        for slot in replicas.iter().filter_map(|withdrawn| withdrawn.slot) {
            self.table.until_unlocked(slot).await;
        }
        self.journal.until_eventually_durable(self.journal.last_ticket()).await;
        if self.health.is_closing()
            || self.env.settings().read_only
            || !self.checkpointer.checkpoint_both().await?
        {
            return Ok(false);
        }

        for replica in replicas {
            self.delete_partition_dir(replica).await?;
        }

        // After a quorum recovery, startup would mistake a directory that reappears for the current replica.
        let topics: BTreeSet<TopicId> = replicas.iter().map(|replica| replica.key.topic).collect();
        if !topics.is_empty() {
            self.env.disk.sync_dir(&FileName::core_dir(self.env.core)).await?;
        }
        for topic in topics {
            self.sync_topic_dir(topic).await?;
            if let Err(error) = self.remove_topic_dir(topic).await {
                tracing::debug!(%error, "failed to remove a topic's directory; it may stay behind empty");
            }
        }
        Ok(true)
    }

    async fn delete_partition_dir(&self, replica: &WithdrawnReplica) -> DiskResult<()> {
        let deleted =
            self.recycler.remover.delete_dir(&FileName::partition_dir(replica.key), replica.bytes).await;

        // The last holder of a lock may have opened a file again. A returning replica must not write to it.
        self.files.forget_all(replica.key);
        deleted
    }

    async fn sync_topic_dir(&self, topic: TopicId) -> DiskResult<()> {
        for dir in [FileName::topic_dir(topic), FileName::new("topics")] {
            match self.env.disk.sync_dir(&dir).await {
                // Another core has removed the topic's directory, or no segment was ever written.
                Err(error) if error.fault == DiskFault::NotFound => {}
                synced => return synced,
            }
        }
        Ok(())
    }

    /// Removes a topic's directory if it is empty, as it is when the last core has deleted its partitions.
    ///
    /// # Errors
    /// Returns any disk error.
    pub async fn remove_topic_dir(&self, topic: TopicId) -> DiskResult<()> {
        self.env.disk.remove_if_empty(&FileName::topic_dir(topic)).await
    }

    /// Removes the files of the `deleted` topics that an earlier run of the broker left behind. No shard may be
    /// hosting those topics.
    ///
    /// # Errors
    /// Returns any disk error.
    pub async fn remove_deleted_topics(&self, deleted: &[TopicId]) -> DiskResult<()> {
        if deleted.is_empty() || self.env.settings().read_only {
            return Ok(());
        }

        let deleted: FxHashMap<FileName, TopicId> =
            deleted.iter().map(|&topic| (FileName::topic_dir(topic), topic)).collect();
        let mut orphaned = self.env.disk.list(&FileName::new("topics")).await?;
        orphaned.retain(|entry| entry.is_dir && deleted.contains_key(&entry.name));
        if orphaned.is_empty() {
            return Ok(());
        }

        for topic in &orphaned {
            for partition in self.env.disk.list(&topic.name).await? {
                if partition.is_dir && partition.name.base().parse::<u32>().is_ok() {
                    self.recycler.remover.delete_dir(&partition.name, 0).await?;
                }
            }
            self.remove_topic_dir(deleted[&topic.name]).await?;
        }
        tracing::info!(topics = orphaned.len(), "removed leftover files of deleted topics");
        Ok(())
    }
}
