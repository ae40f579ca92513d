//! Connects replication to each partition's `TombstoneGuard`, whose module explains the rules.

use base::io::Disk;
use base::{LeaderEpoch, Offset, PartitionKey, Tombstones};

use super::state::ReplicaLog;

impl<D: Disk> ReplicaLog<D> {
    /// Lets the leader of `epoch` remove tombstones and markers below `end`, the offset that all its followers have
    /// reached. If a follower's log end offset decreases, the caller must report the lower `end` before reading
    /// batches for that follower.
    pub fn set_replicated_end(&self, key: PartitionKey, epoch: LeaderEpoch, end: Offset) {
        let mut table = self.table.borrow_mut();
        if let Some(partition) = table.slot(key).and_then(|slot| table.partition(slot)) {
            partition.tombstones_mut().note_replicated(epoch, end);
        }
    }

    /// Whether batches read from offset `from` may be missing tombstones. Call it after the read, since compaction runs
    /// concurrently.
    pub fn tombstones_from(&self, key: PartitionKey, from: Offset) -> Tombstones {
        self.view(key).map_or(Tombstones::Complete, |replica| replica.tombstones_from(from))
    }

    /// Records that an empty log is about to be filled by the leader of `epoch`.
    pub fn note_empty_follower(&self, key: PartitionKey, epoch: LeaderEpoch) {
        let mut table = self.table.borrow_mut();
        // A log with an open transaction does not count as empty. The transaction outlives its deleted records and
        // still needs its marker.
        if let Some(partition) = table.slot(key).and_then(|slot| table.partition(slot))
            && partition.producers().open_len() == 0
        {
            partition.tombstones_mut().note_empty(epoch);
        }
    }

    /// If the log has an open transaction, makes [`Self::is_copied_from`] false until the log is copied again.
    pub fn forget_source_if_in_transaction(&self, key: PartitionKey) {
        let mut table = self.table.borrow_mut();
        if let Some(partition) = table.slot(key).and_then(|slot| table.partition(slot))
            && partition.producers().open_len() > 0
        {
            partition.tombstones_mut().forget_source();
        }
    }

    /// Whether the whole log was copied from the leader of `epoch`.
    pub fn is_copied_from(&self, key: PartitionKey, epoch: LeaderEpoch) -> bool {
        self.source_epoch(key) == Some(epoch)
    }

    /// The epoch of the leader that started to fill the log when it was empty. A restart or truncation forgets it.
    pub fn source_epoch(&self, key: PartitionKey) -> Option<LeaderEpoch> {
        self.table.borrow().by_key(key)?.tombstones().source_epoch()
    }
}
