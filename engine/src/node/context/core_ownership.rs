//! Keeps each local replica on its core, unless this broker process is ready to move it.
//!
//! The metadata can name another core if a move was committed after the broker gave up or crashed, or if the broker or
//! the quorum was restored. The cores then apply an image in which the replica keeps its core number, and the broker
//! commits that correction. The core that an applied image names therefore always hosts the replica.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard};

use base::{CoreId, NodeId, PartitionKey};
use cluster::controller::with_core_number;
use metadata::{Image, MetadataRecord, PartitionState};

/// The progress of a replica's move.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum MoveStage {
    /// No other move of the replica can start.
    Claimed,
    /// The old core and core `number` both hold the quiesced replica, as it was in `partition_epoch`.
    Ready { number: CoreId, partition_epoch: i32 },
    /// The image with this metadata index transfers the replica.
    Published(u64),
}

#[derive(Debug, Default)]
struct OwnershipState {
    moves: BTreeMap<PartitionKey, MoveStage>,
    /// The partitions for which the committed metadata has another core number than the applied image.
    uncommitted: BTreeSet<PartitionKey>,
}

/// The broker's running moves between cores or log directories. Only moves and metadata changes take the lock.
#[derive(Debug, Default)]
pub struct CoreOwnership(Mutex<OwnershipState>);

/// The exclusive right to move a replica, until it is dropped.
pub(in crate::node) struct MoveClaim<'a> {
    ownership: &'a CoreOwnership,
    key: PartitionKey,
}

impl CoreOwnership {
    fn lock(&self) -> MutexGuard<'_, OwnershipState> {
        self.0.lock().expect("the lock is never poisoned")
    }

    /// Returns `None` if the replica is already moving, or if its core number awaits a correction.
    pub(in crate::node) fn claim(&self, key: PartitionKey) -> Option<MoveClaim<'_>> {
        let mut state = self.lock();
        if state.moves.contains_key(&key) || state.uncommitted.contains(&key) {
            return None;
        }
        state.moves.insert(key, MoveStage::Claimed);
        Some(MoveClaim { ownership: self, key })
    }

    /// Whether both cores of a move still wait for the metadata to transfer the replica.
    pub(in crate::node) fn awaits_transfer(&self, key: PartitionKey) -> bool {
        matches!(self.lock().moves.get(&key), Some(MoveStage::Ready { .. }))
    }

    /// Returns the image that the cores of broker `node` apply after `old`, given the `committed` metadata.
    pub(in crate::node) fn next_image(&self, node: NodeId, old: &Image, committed: &Image) -> Image {
        // Concurrent publications reach the other cores in any order, so a repeated one needs the corrections too.
        if committed.position() <= old.position() {
            return old.clone();
        }
        let mut next = committed.clone();
        let mut state = self.lock();
        state.uncommitted.clear();
        for topic in committed.topics_unlike(Some(old)) {
            let Some(previous) = old.topic_by_id(topic.id) else { continue };
            for ((key, after), before) in topic.keyed().zip(&previous.partitions) {
                let (kept, number) = (before.core_number(node), after.core_number(node));
                // Under older metadata versions, a broker moves its sole replica by changing the shared number.
                if kept == number || before.core != after.core && !before.replicas.contains(&node) {
                    continue;
                }
                let ready = MoveStage::Ready { number, partition_epoch: before.partition_epoch };
                if state.moves.get(&key) == Some(&ready) && after.replicas.contains(&node) {
                    state.moves.insert(key, MoveStage::Published(committed.position().index));
                } else {
                    next.override_partition(key, &with_core_number(after, node, kept));
                    state.uncommitted.insert(key);
                }
            }
        }
        next
    }

    /// The partitions whose core number in the applied image is not committed yet.
    #[must_use]
    pub fn uncommitted(&self) -> Vec<PartitionKey> {
        self.lock().uncommitted.iter().copied().collect()
    }

    /// Returns up to `limit` records that commit the actual core numbers, which `applied` contains.
    pub(in crate::node) fn corrections(&self, applied: &Image, limit: usize) -> Vec<MetadataRecord> {
        let correction = |&key: &PartitionKey| {
            let old = applied.partition(key)?;
            let state =
                PartitionState { partition_epoch: old.partition_epoch.saturating_add(1), ..old.clone() };
            Some(MetadataRecord::PartitionChanged { key, state })
        };
        self.lock().uncommitted.iter().filter_map(correction).take(limit).collect()
    }
}

impl MoveClaim<'_> {
    /// Lets the next change of the partition after `partition_epoch` transfer the replica to core `number`.
    pub(in crate::node) fn allow_transfer(&self, number: CoreId, partition_epoch: i32) {
        self.ownership.lock().moves.insert(self.key, MoveStage::Ready { number, partition_epoch });
    }

    /// Returns the metadata index that has transferred the replica. After `None`, no later image will transfer it.
    pub(in crate::node) fn settle(&self) -> Option<u64> {
        match self.ownership.lock().moves.insert(self.key, MoveStage::Claimed) {
            Some(MoveStage::Published(index)) => Some(index),
            _ => None,
        }
    }
}

impl Drop for MoveClaim<'_> {
    fn drop(&mut self) {
        self.ownership.lock().moves.remove(&self.key);
    }
}
