//! Creates, reconfigures and deletes the partitions of a shard.

use super::state::Shard;
use crate::base::{PartitionKey, TopicId};
use crate::config::TopicSettings;
use crate::io::{Disk, DiskResult, FileName};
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

impl<D: Disk> Shard<D> {
    /// Hosts a new, empty partition. No files are created until its first records are written to a segment.
    pub fn create(&self, hosted: HostedPartition) {
        let state = PartitionState::new(hosted.key, hosted.leader_epoch);
        let mut shard = self.inner.state.borrow_mut();
        let partition = Partition::from_state(hosted, state, &mut shard.shared);
        shard.insert(partition);
    }

    /// Applies new topic settings from the next append on. Switching from relaxed to durable also flushes earlier
    /// records.
    pub fn update(&self, key: PartitionKey, settings: TopicSettings) {
        let mut state = self.inner.state.borrow_mut();
        let settings = state.shared.intern(settings);
        if let Some(slot) = state.slot(key)
            && let Some(partition) = state.partition(slot)
        {
            let becomes_durable = partition.settings.is_relaxed() && !settings.is_relaxed();
            partition.update_settings(settings);
            if becomes_durable {
                drop(state);
                self.request_flush();
            }
        }
    }

    /// The size of a partition's log in bytes, including batches not yet written to segments. `None` if the shard does
    /// not host the partition.
    #[must_use]
    pub fn log_bytes(&self, key: PartitionKey) -> Option<u64> {
        self.inner.state.borrow().by_key(key).map(|p| p.head.bytes())
    }

    /// Deletes a partition and its files, and wakes the requests waiting on it.
    ///
    /// # Errors
    /// Returns any disk error. The partition is still removed from memory, and recovery does not restore it because it
    /// is no longer in the metadata.
    pub async fn delete(&self, key: PartitionKey) -> DiskResult<()> {
        let time = self.reuse_window(key);
        let Some(slot) = self.remove_from_memory(key) else { return Ok(()) };
        self.until_unlocked(slot).await;
        let dir = FileName::partition_dir(key);
        for entry in self.inner.disk.list(&dir).await? {
            self.delete_or_keep_for_reuse(key, &entry.name, entry.len, time).await?;
        }
        self.inner.disk.remove(&dir).await?;
        self.remove_topic_dir(key.topic).await
    }

    /// Stops hosting a replica that was reassigned to another broker. Its files remain until
    /// [`Shard::remove_withdrawn`].
    pub fn withdraw(&self, key: PartitionKey) -> WithdrawnReplica {
        WithdrawnReplica { key, slot: self.remove_from_memory(key) }
    }

    /// Deletes the files of withdrawn replicas, after checkpointing so that recovery no longer needs them. Returns
    /// false if the checkpoints cannot be taken now.
    ///
    /// # Errors
    /// Returns any disk error.
    pub async fn remove_withdrawn(&self, replicas: &[WithdrawnReplica]) -> DiskResult<bool> {
        for slot in replicas.iter().filter_map(|withdrawn| withdrawn.slot) {
            self.until_unlocked(slot).await;
        }
        self.until_eventually_durable(self.last_ticket()).await;
        if self.inner.closing.get() || self.inner.settings.read_only || !self.checkpoint_both().await? {
            return Ok(false);
        }
        for WithdrawnReplica { key, .. } in replicas {
            self.delete_dir(&FileName::partition_dir(*key)).await?;
            self.remove_topic_dir(key.topic).await?;
        }
        Ok(true)
    }

    /// Lists the partitions of a topic that have a directory on this broker.
    ///
    /// # Errors
    /// Returns any disk error.
    pub async fn partitions_with_files(&self, topic: TopicId) -> DiskResult<Vec<PartitionKey>> {
        let entries = self.inner.disk.list(&FileName::topic_dir(topic)).await?;
        let dirs = entries.iter().filter(|entry| entry.is_dir);
        let indexes = dirs.filter_map(|entry| entry.name.base().parse().ok());
        Ok(indexes.map(|index| PartitionKey { topic, index }).collect())
    }

    /// Removes a partition from memory, wakes the requests waiting on it, and returns its slot.
    pub(super) fn remove_from_memory(&self, key: PartitionKey) -> Option<u32> {
        let inner = &self.inner;
        let (slot, partition) = {
            let mut state = inner.state.borrow_mut();
            let slot = state.by_key.remove(&key)?;
            let partition =
                state.partitions[slot as usize].take().expect("by_key contains only hosted partitions");
            state.invalidate_read_caches(key);
            let holders =
                [partition.writing, partition.maintenance_locked].into_iter().filter(|holds| *holds).count();
            state.segments.remove_partition(key, slot, holders);
            state.tails.discard_unwritten(partition.tail.unwritten_bytes());
            state.note_removed(key);
            state.discard_stale_segment_copy(key);
            (slot, partition)
        };
        drop(partition);
        // Wake the requests that are waiting on the partition.
        inner.committed.notify();
        inner.capacity_freed.notify();
        // A checkpoint may be waiting for the partition to be written.
        inner.files.notify();
        Some(slot)
    }

    /// Waits until no task holds a lock on a removed partition, since such a task could recreate its files.
    async fn until_unlocked(&self, slot: u32) {
        loop {
            let wait = self.inner.files.wait();
            if !self.inner.state.borrow().segments.is_still_locked(slot) {
                return;
            }
            wait.await;
        }
    }
}
