//! The delivery state of one coordinator's share groups.
//!
//! An update is *staged* when its record is queued, and becomes durable when the append completes. Updates are
//! validated against the latest staged entry, because that is the one they follow in the log. Queries see only
//! durable entries.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use base::{Bug, PartitionKey, TopicId, planted};
use metadata::Image;
use wire::DecodeError;
use wire::stored::share_group::{STATE_KEY, StateKey, key_bytes, read_key};

use super::entry::ShareStateEntry;
use super::messages::StoredShareState;
use crate::group::limits::SHARE_STATE_BYTES_MAX;
use crate::group::managed::Record;
use crate::share::ShareSnapshot;

/// The state of a partition that was added after the group began to read its topic. It is implied instead of stored,
/// so it holds as soon as the partition exists, even if the group has no members or no coordinator.
static ADDED_PARTITION: StoredShareState =
    StoredShareState { snapshot: ShareSnapshot::UNREAD, leader_epoch: None };

/// The versions of one partition's entry. `None` is a tombstone.
#[derive(Debug, Default)]
struct EntryVersions {
    durable: Option<ShareStateEntry>,
    staged: VecDeque<Option<ShareStateEntry>>,
}

impl EntryVersions {
    fn latest(&self) -> Option<&ShareStateEntry> {
        self.staged.back().unwrap_or(&self.durable).as_ref()
    }

    fn heap_bytes(&self) -> usize {
        self.durable.as_ref().map_or(0, ShareStateEntry::heap_bytes)
    }
}

/// The group ID is counted for each partition, because each record repeats it.
fn entry_overhead(group: &str) -> usize {
    size_of::<(PartitionKey, EntryVersions)>() + group.len()
}

fn record_key(group: &str, key: PartitionKey) -> Vec<u8> {
    key_bytes(STATE_KEY, &StateKey { group, topic_id: key.topic.0, partition: key.index })
}

/// The updates of one append.
#[derive(Default)]
pub(crate) struct StagedUpdates {
    pub(crate) partitions: Vec<(String, PartitionKey)>,
    pub(crate) records: Vec<Record>,
}

#[derive(Debug, Default)]
pub(crate) struct ShareStateStore {
    groups: BTreeMap<String, BTreeMap<PartitionKey, EntryVersions>>,
    bytes: usize,
}

impl ShareStateStore {
    /// The groups that have any state.
    pub(crate) fn groups(&self) -> impl Iterator<Item = &String> {
        self.groups.keys()
    }

    /// A group's partitions, including those that are not durable yet.
    pub(crate) fn partitions(&self, group: &str) -> impl Iterator<Item = PartitionKey> + use<'_> {
        self.groups.get(group).into_iter().flat_map(|entries| entries.keys().copied())
    }

    /// The topics for which a group has any state.
    pub(crate) fn topics(&self, group: &str) -> BTreeSet<TopicId> {
        self.partitions(group).map(|key| key.topic).collect()
    }

    /// A partition's stored or implied state, or `None` if `share.auto.offset.reset` has yet to be applied.
    pub(crate) fn durable(&self, group: &str, key: PartitionKey, image: &Image) -> Option<&StoredShareState> {
        let stored = || self.groups.get(group)?.get(&key)?.durable.as_ref()?.state.as_ref();
        stored().or_else(|| image.partition(key).and(self.implied(group, key)))
    }

    /// The state of a partition that has none stored, if it was added after the group began to read its topic.
    pub(crate) fn implied(&self, group: &str, key: PartitionKey) -> Option<&'static StoredShareState> {
        let is_added = key.index >= self.initial_partitions(group, key.topic)?;
        (is_added && !planted(Bug::SkipAddedPartition)).then_some(&ADDED_PARTITION)
    }

    /// An unclaimed entry for a partition of a topic that exists in `image`.
    pub(crate) fn new_entry(&self, group: &str, topic: TopicId, image: &Image) -> ShareStateEntry {
        let current = image.topic_by_id(topic).map_or(0, |topic| topic.partitions.len() as i32);
        ShareStateEntry::new(image, self.initial_partitions(group, topic).unwrap_or(current))
    }

    /// Every entry of a topic repeats this count, so the first one is enough.
    fn initial_partitions(&self, group: &str, topic: TopicId) -> Option<i32> {
        let keys = PartitionKey { topic, index: 0 }..=PartitionKey { topic, index: i32::MAX };
        let first = self.groups.get(group)?.range(keys).find_map(|(_, versions)| versions.latest())?;
        Some(first.initial_partitions)
    }

    pub(crate) fn latest(&self, group: &str, key: PartitionKey) -> Option<&ShareStateEntry> {
        self.groups.get(group)?.get(&key)?.latest()
    }

    /// Whether a group may add this many partitions. Existing entries can always be updated.
    pub(crate) fn has_capacity(&self, group: &str, added: usize) -> bool {
        added == 0 || self.bytes + added * entry_overhead(group) <= SHARE_STATE_BYTES_MAX
    }

    /// A group's partitions whose topics have been deleted.
    pub(crate) fn orphans(&self, group: &str, image: &Image) -> Vec<PartitionKey> {
        let is_orphan = |key: &PartitionKey| {
            self.latest(group, *key).is_some_and(|entry| entry.is_topic_deleted(key.topic, image))
        };
        self.partitions(group).filter(is_orphan).collect()
    }

    /// Stages a new entry or a deletion. [`ShareStateStore::complete`] must follow.
    pub(crate) fn stage(
        &mut self,
        group: String,
        key: PartitionKey,
        entry: Option<ShareStateEntry>,
        updates: &mut StagedUpdates,
    ) {
        updates.records.push((record_key(&group, key), entry.as_ref().map(ShareStateEntry::encode)));
        self.modify(&group, key, |versions| versions.staged.push_back(entry));
        updates.partitions.push((group, key));
    }

    /// Applies or discards a partition's oldest staged update.
    pub(crate) fn complete(&mut self, group: &str, key: PartitionKey, is_durable: bool) {
        self.modify(group, key, |versions| {
            let entry = versions.staged.pop_front().expect("the update was staged");
            if is_durable {
                versions.durable = entry;
            }
            if versions.staged.is_empty() {
                versions.staged.shrink_to_fit();
            }
        });
    }

    pub(crate) fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), DecodeError> {
        let StateKey { group, topic_id, partition } = read_key(key)?;
        let entry = value.map(ShareStateEntry::decode).transpose()?;
        self.modify(group, PartitionKey { topic: TopicId(topic_id), index: partition }, |versions| {
            versions.durable = entry
        });
        Ok(())
    }

    /// The records that delete a group's state. Nothing may be staged for the group while they are in flight.
    pub(crate) fn tombstones(&self, group: &str) -> impl Iterator<Item = Record> {
        self.partitions(group).map(move |key| (record_key(group, key), None))
    }

    /// Drops a group's state once its tombstones are durable.
    pub(crate) fn remove_group(&mut self, group: &str) {
        self.bytes -= self.group_bytes(group);
        self.groups.remove(group);
    }

    pub(crate) fn assert_consistent(&self) {
        let bytes: usize = self.groups().map(|group| self.group_bytes(group)).sum();
        assert_eq!(self.bytes, bytes, "share state accounting is wrong");
    }

    fn group_bytes(&self, group: &str) -> usize {
        let entries = self.groups.get(group).into_iter().flat_map(BTreeMap::values);
        entries.map(|versions| entry_overhead(group) + versions.heap_bytes()).sum()
    }

    fn modify(&mut self, group: &str, key: PartitionKey, change: impl FnOnce(&mut EntryVersions)) {
        let entries = match self.groups.get_mut(group) {
            Some(entries) => entries,
            None => self.groups.entry(group.to_owned()).or_default(),
        };
        self.bytes -= entries.get(&key).map_or(0, |old| entry_overhead(group) + old.heap_bytes());
        let versions = entries.entry(key).or_default();
        change(versions);
        if versions.durable.is_some() || !versions.staged.is_empty() {
            self.bytes += entry_overhead(group) + versions.heap_bytes();
        } else if entries.len() > 1 {
            entries.remove(&key);
        } else {
            self.groups.remove(group);
        }
    }
}
