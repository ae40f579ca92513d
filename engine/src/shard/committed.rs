//! Which records of a replica are known to have been committed.

use super::state::Shard;
use crate::base::{Bug, Offset, PartitionKey, planted};
use crate::io::Disk;

impl<D: Disk> Shard<D> {
    /// The high watermark, or the one stored before a restart if that is higher. Every leader must have the records
    /// below it.
    #[must_use]
    pub fn committed_end(&self, key: PartitionKey) -> Offset {
        self.inner.state.borrow().by_key(key).map_or(Offset::ZERO, |partition| {
            let current = partition.offsets.high_watermark();
            let stored = partition.recovered_hw.valid_end(&partition.epochs, partition.log_end());
            if planted(Bug::TrustRestartedReplica) { current } else { current.max(stored) }
        })
    }
}
