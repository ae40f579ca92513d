//! Offsets committed in open transactions, which take effect when their transaction commits (KIP-98, KIP-447).

use std::collections::BTreeMap;
use std::rc::Rc;

use base::{ProducerId, WallMs};

use super::request::CommitOffset;
use super::response::OffsetAndMetadata;
use super::sizes::offset_bytes;

/// The maximum number of pending transactional offsets per coordinator. Further commits fail with
/// COORDINATOR_NOT_AVAILABLE.
pub(super) const OPEN_OFFSETS_MAX: usize = 200_000;

/// A topic and a partition.
type PendingOffsetKey = (String, i32);

/// One transaction's offsets for one group, each with its partition's generation at the time of the commit.
type TransactionOffsets = BTreeMap<PendingOffsetKey, (u64, OffsetAndMetadata)>;

/// A partition for which a group has pending offsets.
#[derive(Debug, Default)]
struct PendingPartition {
    transactions: usize,
    /// Incrementing this supersedes the pending offsets without visiting their transactions.
    generation: u64,
}

/// The offsets committed in open transactions, by producer, group and partition.
#[derive(Debug, Default)]
pub(super) struct PendingTxnOffsets {
    /// Shares its group IDs with `by_group`, because they can be long.
    by_producer: BTreeMap<ProducerId, BTreeMap<Rc<str>, TransactionOffsets>>,
    by_group: BTreeMap<Rc<str>, BTreeMap<PendingOffsetKey, PendingPartition>>,
    count: usize,
    bytes: usize,
}

impl PendingTxnOffsets {
    /// Returns the memory of the pending offsets.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Lists the parts of [`Self::bytes`] with their groups.
    pub(super) fn sizes(&self) -> impl Iterator<Item = (&str, usize)> {
        let ids = self.by_group.keys().map(|group| (&**group, group.len()));
        let groups = self.by_producer.values().flatten();
        ids.chain(groups.map(|(group, offsets)| (&**group, transaction_bytes(offsets))))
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
        let group: Rc<str> = if let Some((known, _)) = self.by_group.get_key_value(group) {
            Rc::clone(known)
        } else {
            self.bytes += group.len();
            Rc::from(group)
        };
        let partition = self.by_group.entry(Rc::clone(&group)).or_default().entry(place.clone()).or_default();
        let offsets = self.by_producer.entry(producer).or_default().entry(group).or_default();

        let fixed = offset_bytes(&place.0, "");
        self.bytes += fixed + committed.metadata.len();
        if let Some((_, replaced)) = offsets.insert(place, (partition.generation, committed)) {
            self.bytes -= fixed + replaced.metadata.len();
        } else {
            partition.transactions += 1;
            self.count += 1;
        }
    }

    /// Marks a group's pending transactional offsets for one partition as superseded, so that they never take effect.
    /// Call this after a later non-transactional commit or a deletion.
    pub(super) fn pass_over(&mut self, group: &str, place: &PendingOffsetKey) {
        if let Some(partition) = self.by_group.get_mut(group).and_then(|pending| pending.get_mut(place)) {
            partition.generation += 1;
        }
    }

    /// Marks all pending transactional offsets of a deleted group as superseded, so that they never take effect.
    pub(super) fn pass_over_all(&mut self, group: &str) {
        for partition in self.by_group.get_mut(group).into_iter().flat_map(BTreeMap::values_mut) {
            partition.generation += 1;
        }
    }

    /// Returns the partitions for which a group has offsets in open transactions.
    pub(super) fn places(&self, group: &str) -> impl Iterator<Item = &PendingOffsetKey> {
        self.by_group.get(group).into_iter().flat_map(BTreeMap::keys)
    }

    /// Returns the number of partitions for which a group has offsets in open transactions.
    pub(super) fn partition_count(&self, group: &str) -> usize {
        self.by_group.get(group).map_or(0, BTreeMap::len)
    }

    /// Returns a test for whether a partition of `group` has an offset in an open transaction. The group is looked up
    /// only once, because its ID can be long.
    pub(super) fn unstable_in(&self, group: &str) -> impl Fn(&PendingOffsetKey) -> bool {
        let partitions = self.by_group.get(group);
        move |place: &PendingOffsetKey| partitions.is_some_and(|partitions| partitions.contains_key(place))
    }

    /// Returns the groups that have offsets in open transactions.
    pub(super) fn groups(&self) -> impl Iterator<Item = &str> {
        self.by_group.keys().map(|group| &**group)
    }

    /// Removes and returns the offsets of a producer's completed transaction, except for superseded ones.
    pub(super) fn end(
        &mut self,
        producer: ProducerId,
    ) -> Vec<(Rc<str>, PendingOffsetKey, OffsetAndMetadata)> {
        let mut ended = Vec::new();
        for (group, offsets) in self.by_producer.remove(&producer).into_iter().flatten() {
            self.count -= offsets.len();
            self.bytes -= transaction_bytes(&offsets);

            let partitions = self.by_group.get_mut(&group).expect("the group is in the index");
            for (place, (generation, committed)) in offsets {
                let partition = partitions.get_mut(&place).expect("the partition is in the index");
                let is_current = partition.generation == generation;
                partition.transactions -= 1;
                if partition.transactions == 0 {
                    partitions.remove(&place);
                }
                if is_current {
                    ended.push((Rc::clone(&group), place, committed));
                }
            }

            if partitions.is_empty() {
                self.by_group.remove(&group);
                self.bytes -= group.len();
            }
        }
        ended
    }
}

fn transaction_bytes(offsets: &TransactionOffsets) -> usize {
    offsets.iter().map(|((topic, _), (_, offset))| offset_bytes(topic, &offset.metadata)).sum()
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
