//! Creates and reconfigures the partitions of a shard.

use base::io::{Disk, DiskResult, FileName};
use base::{PartitionKey, TopicId};
use metadata::config::TopicSettings;

use super::state::PartitionHost;
use crate::partition::assignment::HostedPartition;
use crate::partition::hosted::Partition;
use crate::partition::stored::PartitionState;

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

    /// Whether the partition has files in this log directory.
    ///
    /// # Errors
    /// Returns any disk error.
    pub async fn has_files(&self, key: PartitionKey) -> DiskResult<bool> {
        Ok(!self.env.disk.list(&FileName::partition_dir(key)).await?.is_empty())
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
            self.recycler.note_deletion();
            self.buffer.discard_partition(slot, &partition);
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
