//! The delivery state of one coordinator's share groups.
//!
//! An update is *staged* when its record is queued, and becomes durable when the append completes. A new update is
//! validated against the latest staged entry, because it follows that entry in the log. Queries see only durable
//! entries.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use base::{Bug, PartitionKey, TopicId, planted};
use metadata::Image;
use wire::DecodeError;
use wire::stored::share_group::{STATE_KEY, StateKey, key_bytes, read_key};

use super::entry::ShareStateEntry;
use super::messages::StoredShareState;
use crate::budget::BudgetCharge;
use crate::group::limits::SHARE_STATE_BYTES_MAX;
use crate::group::managed::Record;
use crate::share::ShareSnapshot;

/// The factor by which half-full B-tree nodes enlarge the entries.
const NODE_SLACK: usize = 2;

/// The default state for a partition that was added after the group began to read its topic. This state is not
/// stored, so it applies as soon as the partition exists, even if the group has no members or no coordinator.
static ADDED_PARTITION: StoredShareState =
    StoredShareState { snapshot: ShareSnapshot::UNREAD, leader_epoch: None };

/// The durable delivery state of one partition, and its updates that are still being written. An update of `None` is
/// a tombstone.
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

/// Returns the fixed memory cost of one partition's entry. It includes the group ID, because each partition's record
/// repeats that ID.
fn entry_overhead(group: &str) -> usize {
    size_of::<(PartitionKey, EntryVersions)>() + group.len()
}

fn record_key(group: &str, key: PartitionKey) -> Vec<u8> {
    key_bytes(STATE_KEY, &StateKey { group, topic_id: key.topic.0, partition: key.index })
}

/// The delivery state updates that are written together in one append.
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

    /// Returns the partitions for which a group has delivery state, including state that is not durable yet.
    pub(crate) fn partitions(&self, group: &str) -> impl Iterator<Item = PartitionKey> + use<'_> {
        self.groups.get(group).into_iter().flat_map(|entries| entries.keys().copied())
    }

    /// Returns the groups and partitions whose durable state lists pending dead letters.
    pub(crate) fn pending_dead_letters(&self) -> impl Iterator<Item = (&String, PartitionKey)> {
        self.groups.iter().flat_map(|(group, entries)| {
            entries.iter().filter_map(move |(key, versions)| {
                let state = versions.durable.as_ref()?.state.as_ref()?;
                state.snapshot.dead_letters().next().map(|_| (group, *key))
            })
        })
    }

    /// The topics for which a group has any state.
    pub(crate) fn topics(&self, group: &str) -> BTreeSet<TopicId> {
        self.partitions(group).map(|key| key.topic).collect()
    }

    /// Returns a partition's durable state, or the default state if the partition was added after the group began to
    /// read its topic. Returns `None` if `share.auto.offset.reset` has yet to be applied.
    pub(crate) fn durable(&self, group: &str, key: PartitionKey, image: &Image) -> Option<&StoredShareState> {
        let stored = || self.groups.get(group)?.get(&key)?.durable.as_ref()?.state.as_ref();
        stored().or_else(|| image.partition(key).and(self.implied(group, key)))
    }

    /// Returns the default state to use if none is stored. Only a partition that was added after the group began to
    /// read its topic has such a default.
    pub(crate) fn implied(&self, group: &str, key: PartitionKey) -> Option<&'static StoredShareState> {
        let is_added = key.index >= self.initial_partitions(group, key.topic)?;
        (is_added && !planted(Bug::SkipAddedPartition)).then_some(&ADDED_PARTITION)
    }

    /// Creates an entry without delivery state for a partition of `topic`, which must exist in `image`.
    pub(crate) fn new_entry(&self, group: &str, topic: TopicId, image: &Image) -> ShareStateEntry {
        let current = image.topic_by_id(topic).map_or(0, |topic| topic.partitions.len() as i32);
        ShareStateEntry::new(image, self.initial_partitions(group, topic).unwrap_or(current))
    }

    /// Returns the topic's partition count from when the group first stored state for it. Every entry of the topic
    /// has the same count, so only the first entry is read.
    fn initial_partitions(&self, group: &str, topic: TopicId) -> Option<i32> {
        let keys = PartitionKey { topic, index: 0 }..=PartitionKey { topic, index: i32::MAX };
        let first = self.groups.get(group)?.range(keys).find_map(|(_, versions)| versions.latest())?;
        Some(first.initial_partitions)
    }

    pub(crate) fn latest(&self, group: &str, key: PartitionKey) -> Option<&ShareStateEntry> {
        self.groups.get(group)?.get(&key)?.latest()
    }

    /// Returns whether the memory limit allows state for `added` more partitions of a group. Existing entries can
    /// always be updated.
    pub(crate) fn has_capacity(&self, group: &str, added: usize, charge: &BudgetCharge) -> bool {
        let bytes = added * entry_overhead(group);
        added == 0
            || self.bytes + bytes <= SHARE_STATE_BYTES_MAX && charge.admits_growth(group, NODE_SLACK * bytes)
    }

    /// Returns the memory of all delivery state.
    pub(crate) fn bytes(&self) -> usize {
        NODE_SLACK * self.bytes
    }

    /// Lists the groups with the memory of their delivery state.
    pub(crate) fn sizes(&self) -> impl Iterator<Item = (&str, usize)> {
        self.groups().map(move |group| (group.as_str(), NODE_SLACK * self.group_bytes(group)))
    }

    /// A group's partitions whose topics have been deleted.
    pub(crate) fn orphans(&self, group: &str, image: &Image) -> Vec<PartitionKey> {
        let is_orphan = |key: &PartitionKey| {
            self.latest(group, *key).is_some_and(|entry| entry.is_topic_deleted(key.topic, image))
        };
        self.partitions(group).filter(is_orphan).collect()
    }

    /// Queues a new entry or a deletion for the next append. The caller must call [`ShareStateStore::complete`] when
    /// that append succeeds or fails.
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

    /// Completes a partition's oldest pending update. The update is applied if `is_durable` is set, and discarded
    /// otherwise.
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

    /// Returns the tombstones that delete a group's delivery state. The caller must not queue updates for the group
    /// while these records are in flight.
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
