//! Creates, reconfigures and deletes the partitions of a shard.

use base::io::{Disk, DiskFault, DiskResult, FileName};
use base::{PartitionKey, TopicId};
use metadata::config::TopicSettings;

use super::state::PartitionHost;
use crate::partition::assignment::HostedPartition;
use crate::partition::hosted::Partition;
use crate::partition::stored::PartitionState;

/// A replica that was removed from memory but whose files still exist.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WithdrawnReplica {
    /// The replica's partition.
    pub key: PartitionKey,
    slot: Option<u32>,
}

impl<D: Disk> PartitionHost<D> {
    /// Hosts a new, empty partition. No files are created until its first records are written to a segment.
    pub fn create(&self, hosted: HostedPartition) {
        self.env.retain_topic_name(&hosted);
        let state = PartitionState::new(hosted.key, hosted.leader_epoch);
        let mut table = self.table.borrow_mut();
        let partition = Partition::from_state(hosted, state, table.shared_settings());
        table.insert(partition);
    }

    /// Applies new topic settings from the next append on. Switching from relaxed to durable also flushes earlier
    /// records.
    pub fn update(&self, key: PartitionKey, settings: TopicSettings) {
        let mut table = self.table.borrow_mut();
        let settings = table.shared_settings().intern(settings);
        if let Some(slot) = table.slot(key)
            && let Some(partition) = table.partition(slot)
        {
            let becomes_durable = partition.settings().is_relaxed() && !settings.is_relaxed();
            partition.update_settings(settings);
            if becomes_durable {
                drop(table);
                self.journal.flusher.request_flush();
            }
        }
    }

    /// Deletes a partition and its files, and wakes the requests waiting on it.
    ///
    /// # Errors
    /// Returns any disk error. The partition is still removed from memory, and recovery does not restore it because it
    /// is no longer in the metadata.
    pub async fn delete(&self, key: PartitionKey) -> DiskResult<()> {
        let time = self.recycler.reuse_window(key);
        let Some(slot) = self.remove_from_memory(key) else { return Ok(()) };
        self.table.until_unlocked(slot).await;
        let dir = FileName::partition_dir(key);
        for entry in self.env.disk.list(&dir).await? {
            self.recycler.delete_or_keep_for_reuse(key, &entry.name, entry.len, time).await?;
        }
        self.env.disk.remove(&dir).await?;
        self.recycler.remove_topic_dir(key.topic).await
    }

    /// Removes the files that a failed [`PartitionHost::delete`] has left.
    ///
    /// # Errors
    /// Returns any disk error.
    pub async fn remove_leftovers(&self, key: PartitionKey) -> DiskResult<()> {
        self.recycler.delete_dir(&FileName::partition_dir(key)).await?;
        self.recycler.remove_topic_dir(key.topic).await
    }

    /// Stops hosting a replica that was reassigned to another broker. Its files remain until
    /// [`PartitionHost::remove_withdrawn`].
    pub fn withdraw(&self, key: PartitionKey) -> WithdrawnReplica {
        WithdrawnReplica { key, slot: self.remove_from_memory(key) }
    }

    /// Deletes the files of replicas removed with [`PartitionHost::withdraw`], after checkpointing so that recovery
    /// no longer needs those files. Returns false if the checkpoints cannot be taken now.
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
        for WithdrawnReplica { key, .. } in replicas {
            self.recycler.delete_dir(&FileName::partition_dir(*key)).await?;

            // After a quorum recovery, startup would mistake a directory that reappears for the current replica.
            match self.env.disk.sync_dir(&FileName::topic_dir(key.topic)).await {
                // Another core has removed the topic's directory, or no segment was ever written.
                Err(error) if error.fault == DiskFault::NotFound => {
                    match self.env.disk.sync_dir(&FileName::new("topics")).await {
                        Err(error) if error.fault == DiskFault::NotFound => {}
                        synced => synced?,
                    }
                }
                synced => synced?,
            }
            self.recycler.remove_topic_dir(key.topic).await?;
        }
        Ok(true)
    }

    /// Lists the partitions of a topic that have a directory on this broker.
    ///
    /// # Errors
    /// Returns any disk error.
    pub async fn partitions_with_files(&self, topic: TopicId) -> DiskResult<Vec<PartitionKey>> {
        let entries = self.env.disk.list(&FileName::topic_dir(topic)).await?;
        let dirs = entries.iter().filter(|entry| entry.is_dir);
        let indexes = dirs.filter_map(|entry| entry.name.base().parse().ok());
        Ok(indexes.map(|index| PartitionKey { topic, index }).collect())
    }

    /// Removes a partition from memory, wakes the requests waiting on it, and returns its slot.
    pub(super) fn remove_from_memory(&self, key: PartitionKey) -> Option<u32> {
        let (slot, partition) = {
            let mut table = self.table.borrow_mut();
            let (slot, partition) = table.remove(key)?;
            self.env.release_topic_name(key);
            self.segment_reader.invalidate_read_caches(key);
            self.files.forget_all(key);
            self.recycler.forget_timeouts_in(&FileName::partition_dir(key));
            self.buffer.discard_partition(slot, partition.tail().unwritten_bytes());
            self.copier.discard_stale_segment_copy(&mut table, key);
            (slot, partition)
        };
        drop(partition);
        // Wake the requests that are waiting on the partition.
        self.env.signals.committed.notify();
        self.env.signals.capacity_freed.notify();
        // Wake any checkpoint that is waiting for this partition to be written.
        self.env.signals.files.notify();
        Some(slot)
    }
}
