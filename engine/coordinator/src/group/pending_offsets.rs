//! Offsets committed in open transactions, which take effect when their transaction commits (KIP-98, KIP-447).

use std::collections::{BTreeMap, BTreeSet};

use base::{ProducerId, WallMs};

use super::request::CommitOffset;
use super::response::OffsetAndMetadata;
use super::sizes::offset_bytes;

/// The maximum number of pending transactional offsets per coordinator. Further commits fail with
/// COORDINATOR_NOT_AVAILABLE.
pub(super) const OPEN_OFFSETS_MAX: usize = 200_000;

/// A topic and a partition.
type PendingOffsetKey = (String, i32);

/// The offsets committed in open transactions, by producer, group and partition.
#[derive(Debug, Default)]
pub(super) struct PendingTxnOffsets {
    /// The pending offsets of each producer. An offset is `None` if a later commit or deletion has superseded it.
    by_producer:
        BTreeMap<ProducerId, BTreeMap<String, BTreeMap<PendingOffsetKey, Option<OffsetAndMetadata>>>>,
    /// An index into `by_producer`, so that a lookup does not visit the transactions of other groups.
    producers_by_group: BTreeMap<String, BTreeSet<ProducerId>>,
    count: usize,
}

impl PendingTxnOffsets {
    /// Returns the memory of the pending offsets. They are short-lived, so their names and metadata are not counted.
    pub(super) fn bytes(&self) -> usize {
        self.count * offset_bytes("", "")
    }

    /// Lists the groups of each transaction with the memory of their pending offsets.
    pub(super) fn sizes(&self) -> impl Iterator<Item = (&str, usize)> {
        let groups = self.by_producer.values().flatten();
        groups.map(|(group, offsets)| (group.as_str(), offsets.len() * offset_bytes("", "")))
    }

    pub(super) fn is_full(&self) -> bool {
        self.count >= OPEN_OFFSETS_MAX
    }

    pub(super) fn keep(
        &mut self,
        producer: ProducerId,
        group: &str,
        place: PendingOffsetKey,
        committed: OffsetAndMetadata,
    ) {
        let groups = self.by_producer.entry(producer).or_default();
        if !groups.contains_key(group) {
            self.producers_by_group.entry(group.to_owned()).or_default().insert(producer);
        }

        let before = groups.entry(group.to_owned()).or_default().insert(place, Some(committed));
        self.count += usize::from(before.is_none());
    }

    /// Marks a group's pending transactional offsets for one partition as superseded, so that they never take effect.
    /// Call this after a later non-transactional commit or a deletion.
    pub(super) fn pass_over(&mut self, group: &str, place: &PendingOffsetKey) {
        for producer in self.producers_by_group.get(group).into_iter().flatten() {
            let offsets = self.by_producer.get_mut(producer).and_then(|groups| groups.get_mut(group));
            if let Some(open) = offsets.and_then(|offsets| offsets.get_mut(place)) {
                *open = None;
            }
        }
    }

    /// Marks all pending transactional offsets of a deleted group as superseded, so that they never take effect.
    pub(super) fn pass_over_all(&mut self, group: &str) {
        for producer in self.producers_by_group.get(group).into_iter().flatten() {
            let offsets = self.by_producer.get_mut(producer).and_then(|groups| groups.get_mut(group));
            offsets.into_iter().flat_map(BTreeMap::values_mut).for_each(|open| *open = None);
        }
    }

    /// Returns whether a group's partition has an offset in an open transaction.
    pub(super) fn has(&self, group: &str, place: &PendingOffsetKey) -> bool {
        self.of(group).any(|offsets| offsets.contains_key(place))
    }

    /// Returns the partitions for which a group has offsets in open transactions.
    pub(super) fn places(&self, group: &str) -> impl Iterator<Item = &PendingOffsetKey> {
        self.of(group).flat_map(BTreeMap::keys)
    }

    fn of(
        &self,
        group: &str,
    ) -> impl Iterator<Item = &BTreeMap<PendingOffsetKey, Option<OffsetAndMetadata>>> {
        let producers = self.producers_by_group.get(group).into_iter().flatten();
        producers.filter_map(move |producer| self.by_producer.get(producer)?.get(group))
    }

    /// Returns every group and partition with an offset in an open transaction.
    pub(super) fn all(&self) -> impl Iterator<Item = (&String, &PendingOffsetKey)> {
        let groups = self.by_producer.values().flatten();
        groups.flat_map(|(group, offsets)| offsets.keys().map(move |place| (group, place)))
    }

    /// Removes and returns the offsets of a producer's completed transaction, except for superseded ones.
    pub(super) fn end(&mut self, producer: ProducerId) -> Vec<(String, PendingOffsetKey, OffsetAndMetadata)> {
        let mut ended = Vec::new();
        for (group, offsets) in self.by_producer.remove(&producer).into_iter().flatten() {
            let producers = self.producers_by_group.get_mut(&group).expect("the group is in the index");
            producers.remove(&producer);
            if producers.is_empty() {
                self.producers_by_group.remove(&group);
            }

            self.count -= offsets.len();
            let offsets = offsets.into_iter().filter_map(|(place, open)| Some((place, open?)));
            ended.extend(offsets.map(|(place, committed)| (group.clone(), place, committed)));
        }
        ended
    }
}

/// Converts the offsets of a commit request into their stored form.
pub(super) fn committed(
    offsets: Vec<CommitOffset>,
    at: WallMs,
    expires: Option<i64>,
) -> impl Iterator<Item = (PendingOffsetKey, OffsetAndMetadata)> {
    offsets.into_iter().map(move |offset| {
        let committed = OffsetAndMetadata {
            offset: offset.offset,
            leader_epoch: offset.leader_epoch,
            metadata: offset.metadata,
            timestamp: at.0,
            expires,
        };
        ((offset.topic, offset.partition), committed)
    })
}
