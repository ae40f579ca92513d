//! The leader changes of this broker's partitions that its own metadata does not have yet.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{PoisonError, RwLock};

use base::{LeaderEpoch, NodeId, PartitionKey};

/// A committed leader change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Successor {
    pub(crate) leader: Option<NodeId>,
    pub(crate) epoch: LeaderEpoch,
}

/// Shared by all cores. It is empty unless the metadata log is waiting for a slow disk.
#[derive(Debug, Default)]
pub(crate) struct Successors {
    has_any: AtomicBool,
    partitions: RwLock<BTreeMap<PartitionKey, Successor>>,
}

impl Successors {
    #[inline]
    pub(crate) fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Relaxed)
    }

    /// Returns the partition's leader if it has changed after `epoch`.
    #[inline]
    pub(crate) fn after(&self, key: PartitionKey, epoch: LeaderEpoch) -> Option<Successor> {
        if !self.has_any() {
            return None;
        }

        let partitions = self.partitions.read().unwrap_or_else(PoisonError::into_inner);
        partitions.get(&key).copied().filter(|successor| successor.epoch > epoch)
    }

    /// The partitions that have a successor.
    pub(in crate::node) fn keys(&self) -> Vec<PartitionKey> {
        self.partitions.read().unwrap_or_else(PoisonError::into_inner).keys().copied().collect()
    }

    /// Replaces all entries, and returns the partitions that were added, changed or removed.
    pub(in crate::node) fn replace(&self, new: BTreeMap<PartitionKey, Successor>) -> Vec<PartitionKey> {
        let mut partitions = self.partitions.write().unwrap_or_else(PoisonError::into_inner);
        let added = new.keys().filter(|key| partitions.get(key) != new.get(key));
        let changed = added.chain(partitions.keys().filter(|key| !new.contains_key(key))).copied().collect();

        self.has_any.store(!new.is_empty(), Ordering::Relaxed);
        *partitions = new;
        changed
    }
}
