//! The partitions that a shard hosts: they come, change their settings, and go.

use super::state::Shard;
use crate::base::{PartitionKey, TopicId};
use crate::config::TopicSettings;
use crate::io::{Disk, DiskResult, FileName};
use crate::partition::assignment::HostedPartition;
use crate::partition::hosted::Partition;
use crate::partition::stored::PartitionState;

/// A replica that was taken out of memory, and whose files are there still.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Withdrawn {
    /// Which.
    pub key: PartitionKey,
    slot: Option<u32>,
}

impl<D: Disk> Shard<D> {
    /// Hosts a new, empty partition. It costs no file until its first records reach a segment.
    pub fn create(&self, hosted: HostedPartition) {
        let state = PartitionState::new(hosted.key, hosted.leader_epoch);
        let mut shard = self.inner.state.borrow_mut();
        let partition = Partition::from_state(hosted, state, &mut shard.shared);
        shard.insert(partition);
    }

    /// Applies changed settings from the next append on. A partition that becomes durable has its earlier records flushed.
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

    /// Bytes of a partition's log, those that are not in its segments yet included. `None` if the shard
    /// does not host it.
    #[must_use]
    pub fn log_bytes(&self, key: PartitionKey) -> Option<u64> {
        self.inner.state.borrow().by_key(key).map(|p| p.head.bytes())
    }

    /// Forgets a partition and gives its space back. Waiters on it wake and find it gone.
    ///
    /// # Errors
    /// The disk's. The partition is gone from memory all the same, and recovery hosts only what
    /// the metadata names.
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

    /// The cluster has moved a replica elsewhere: nothing is taken for it here from now on. Its files stay until
    /// [`Shard::remove_withdrawn`].
    pub fn withdraw(&self, key: PartitionKey) -> Withdrawn {
        Withdrawn { key, slot: self.take_out(key) }
    }

    /// Removes the files of replicas that were withdrawn, once no start would look for any of it. False if that cannot be now.
    ///
    /// # Errors
    /// The disk's.
    pub async fn remove_withdrawn(&self, gone: &[Withdrawn]) -> DiskResult<bool> {
        for slot in gone.iter().filter_map(|withdrawn| withdrawn.slot) {
            self.until_let_go(slot).await;
        }
        self.until_certain(self.last_ticket()).await;
        if self.inner.closing.get() || self.inner.settings.read_only || !self.checkpoint_both().await? {
            return Ok(false);
        }
        for Withdrawn { key, .. } in gone {
            self.delete_dir(&FileName::partition_dir(*key)).await?;
            self.remove_topic_dir(key.topic).await?;
        }
        Ok(true)
    }

    /// The partitions of a topic that have files here.
    ///
    /// # Errors
    /// The disk's.
    pub async fn partitions_with_files(&self, topic: TopicId) -> DiskResult<Vec<PartitionKey>> {
        let entries = self.inner.disk.list(&FileName::topic_dir(topic)).await?;
        let dirs = entries.iter().filter(|entry| entry.is_dir);
        let indexes = dirs.filter_map(|entry| entry.name.base().parse().ok());
        Ok(indexes.map(|index| PartitionKey { topic, index }).collect())
    }

    /// Takes a partition out of memory, and gives its slot. Waiters on it wake and find it gone.
    pub(super) fn take_out(&self, key: PartitionKey) -> Option<u32> {
        let inner = &self.inner;
        let (slot, partition) = {
            let mut state = inner.state.borrow_mut();
            let slot = state.by_key.remove(&key)?;
            let partition = state.partitions[slot as usize].take().expect("a key leads to its partition");
            state.forget_read(key);
            let holders = [partition.writing, partition.tended].into_iter().filter(|holds| *holds).count();
            state.segments.abandon(key, slot, holders);
            state.tails.forget(partition.tail.unwritten_bytes());
            state.note_gone(key);
            state.drop_void_copied(key);
            (slot, partition)
        };
        drop(partition);
        // Whoever waits for it need not any longer.
        inner.committed.notify();
        inner.room.notify();
        // A checkpoint may have waited for it.
        inner.files.notify();
        Some(slot)
    }

    /// Waits until nobody holds a deleted partition: its files would be made again.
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
