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
pub struct Withdrawn {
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
        let settings = state.shared.of(settings);
        if let Some(slot) = state.slot(key)
            && let Some(partition) = state.partition(slot)
        {
            let becomes_durable = partition.settings.is_relaxed() && !settings.is_relaxed();
            partition.follow(settings);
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
        let time = self.offer_time(key);
        let Some(slot) = self.take_out(key) else { return Ok(()) };
        self.until_let_go(slot).await;
        let dir = FileName::partition_dir(key);
        for entry in self.inner.disk.list(&dir).await? {
            self.offer_file(key, &entry.name, entry.len, time).await?;
        }
        self.inner.disk.remove(&dir).await?;
        self.remove_topic_dir(key.topic).await
    }

    /// Stops hosting a replica that was reassigned to another broker. Its files remain until
    /// [`Shard::remove_withdrawn`].
    pub fn withdraw(&self, key: PartitionKey) -> Withdrawn {
        Withdrawn { key, slot: self.take_out(key) }
    }

    /// Deletes the files of withdrawn replicas, after checkpointing so that recovery no longer needs them. Returns
    /// false if the checkpoints cannot be taken now.
    ///
    /// # Errors
    /// Returns any disk error.
    pub async fn remove_withdrawn(&self, replicas: &[Withdrawn]) -> DiskResult<bool> {
        for slot in replicas.iter().filter_map(|withdrawn| withdrawn.slot) {
            self.until_let_go(slot).await;
        }
        self.until_certain(self.last_ticket()).await;
        if self.inner.closing.get() || self.inner.settings.read_only || !self.checkpoint_both().await? {
            return Ok(false);
        }
        for Withdrawn { key, .. } in replicas {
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
    pub(super) fn take_out(&self, key: PartitionKey) -> Option<u32> {
        let inner = &self.inner;
        let (slot, partition) = {
            let mut state = inner.state.borrow_mut();
            let slot = state.by_key.remove(&key)?;
            let partition =
                state.partitions[slot as usize].take().expect("by_key contains only hosted partitions");
            state.forget_read(key);
            let holders = [partition.writing, partition.tended].into_iter().filter(|holds| *holds).count();
            state.segments.abandon(key, slot, holders);
            state.tails.forget(partition.tail.unwritten_bytes());
            state.note_gone(key);
            state.drop_void_copied(key);
            (slot, partition)
        };
        drop(partition);
        // Wake the requests that are waiting on the partition.
        inner.committed.notify();
        inner.room.notify();
        // A checkpoint may be waiting for the partition to be written.
        inner.files.notify();
        Some(slot)
    }

    /// Waits until no task holds a lock on a removed partition, since such a task could recreate its files.
    async fn until_let_go(&self, slot: u32) {
        loop {
            let wait = self.inner.files.wait();
            if !self.inner.state.borrow().segments.is_held(slot) {
                return;
            }
            wait.await;
        }
    }
}
