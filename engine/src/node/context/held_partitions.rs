//! Sets of partitions whose `acks=1` requests wait before they are appended.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{PoisonError, RwLock};

use base::{LeaderEpoch, PartitionKey};
use rustc_hash::FxHashMap;

/// Shared by all cores, because any of them can receive a partition's requests. While it is empty, no lock is taken.
#[derive(Debug, Default)]
pub(crate) struct HeldPartitions {
    has_any: AtomicBool,
    /// The last leader epoch in which each partition is held.
    partitions: RwLock<FxHashMap<PartitionKey, LeaderEpoch>>,
}

impl HeldPartitions {
    #[inline]
    pub(crate) fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Relaxed)
    }

    #[inline]
    pub(crate) fn contains(&self, key: PartitionKey, epoch: LeaderEpoch) -> bool {
        if !self.has_any() {
            return false;
        }

        let partitions = self.partitions.read().unwrap_or_else(PoisonError::into_inner);
        partitions.get(&key).is_some_and(|held| epoch <= *held)
    }

    /// Releases some partitions and then holds others, in one step.
    pub(in crate::node) fn update(
        &self,
        released: impl IntoIterator<Item = PartitionKey>,
        held: impl IntoIterator<Item = (PartitionKey, LeaderEpoch)>,
    ) {
        let mut partitions = self.partitions.write().unwrap_or_else(PoisonError::into_inner);
        for key in released {
            partitions.remove(&key);
        }
        partitions.extend(held);

        self.has_any.store(!partitions.is_empty(), Ordering::Relaxed);
    }
}
