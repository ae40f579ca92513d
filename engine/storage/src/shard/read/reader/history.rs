//! Queries of a partition's leader epoch history and producer state.

use base::io::Disk;
use base::{LeaderEpoch, Offset, PartitionKey};

use super::state::LogReader;
use crate::log::{EpochEnd, LeaderEpochs};
use crate::partition::hosted::Partition;
use crate::shard::read::fetched::FetchError;

/// A producer's state in one partition, as reported by DescribeProducers (KIP-664).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProducerView {
    /// The producer ID.
    pub id: i64,
    /// The producer epoch.
    pub epoch: i16,
    /// The sequence number of the producer's last record, or -1 if it has written none in this epoch.
    pub last_sequence: i32,
    /// The record timestamp of the producer's last write in milliseconds, or -1 if unknown.
    pub last_timestamp: i64,
    /// The epoch of the coordinator that wrote the producer's last transaction marker, or -1 if there is none.
    pub coordinator_epoch: i32,
    /// The first offset of the producer's open transaction, if any.
    pub txn_first_offset: Option<Offset>,
}

impl<D: Disk> LogReader<D> {
    /// Returns the end offset of a leader epoch (KIP-101, KIP-320), or `None` if the epoch is negative or newer than
    /// the current one.
    ///
    /// # Errors
    /// As `PartitionTable::bounds`.
    pub fn epoch_end(
        &self,
        key: PartitionKey,
        requested: LeaderEpoch,
    ) -> Result<Option<EpochEnd>, FetchError> {
        self.table.bounds(key)?;
        Ok(epoch_end_in(&*self.table.hosted(key)?, requested))
    }

    /// Returns the leader epoch of the record at `offset`, or `None` if there is no such record below the high
    /// watermark.
    #[must_use]
    pub fn epoch_at(&self, key: PartitionKey, offset: Offset) -> Option<LeaderEpoch> {
        let table = self.table.borrow();
        let partition = table.by_key(key).filter(|p| offset < p.offsets().high_watermark())?;
        partition.epochs().epoch_of(offset)
    }

    /// Returns a partition's producers sorted by ID.
    ///
    /// # Errors
    /// As `PartitionTable::bounds`.
    pub fn producers(&self, key: PartitionKey) -> Result<Vec<ProducerView>, FetchError> {
        self.table.bounds(key)?;
        let partition = self.table.hosted(key)?;
        let views = partition.producers().sorted().map(|(id, entry)| ProducerView {
            id,
            epoch: entry.epoch,
            last_sequence: entry.last_sequence(),
            last_timestamp: entry.last_timestamp,
            coordinator_epoch: entry.coordinator_epoch,
            txn_first_offset: entry.txn_first_offset,
        });
        Ok(views.collect())
    }
}

/// Returns the end offset of the `requested` epoch as the leader reports it to fetchers.
///
/// This uses the log end offset, because a new leader's high watermark can briefly lag the previous leader's. A
/// consumer whose position is between the two high watermarks would otherwise detect a false truncation, and reread
/// or skip records.
pub(super) fn epoch_end_in<D: Disk>(partition: &Partition<D>, requested: LeaderEpoch) -> Option<EpochEnd> {
    epoch_end(partition.epochs(), requested, partition.leader_epoch(), partition.log_end())
}

/// Returns the end offset of the `requested` epoch in a log that ends at `end`. The `current` epoch exists even before
/// its first batch, in which case it starts at the log end offset.
fn epoch_end(
    epochs: &LeaderEpochs,
    requested: LeaderEpoch,
    current: LeaderEpoch,
    end: Offset,
) -> Option<EpochEnd> {
    if requested.0 < 0 || requested > current {
        return None;
    }
    if requested == current {
        return Some(EpochEnd { epoch: requested, end });
    }
    epochs.end_offset_for(requested, end).or_else(|| {
        // The requested epoch is newer than every batch but older than the current epoch, so it has no records.
        let epoch = epochs.latest().unwrap_or(requested);
        Some(EpochEnd { epoch, end })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(entries: &[(i32, i64)], requested: i32) -> Option<(i32, i64)> {
        let mut epochs = LeaderEpochs::new();
        for &(epoch, start) in entries {
            epochs.assign(LeaderEpoch(epoch), Offset(start));
        }
        epoch_end(&epochs, LeaderEpoch(requested), LeaderEpoch(5), Offset(100)).map(|e| (e.epoch.0, e.end.0))
    }

    #[test]
    fn epoch_without_batches_has_an_end_offset() {
        assert_eq!(end(&[], 5), Some((5, 100)), "the current epoch");
        assert_eq!(end(&[], 3), Some((3, 100)), "nothing was ever written");
        assert_eq!(end(&[(0, 0), (2, 10)], 5), Some((5, 100)));
        assert_eq!(end(&[(0, 0), (2, 10)], 3), Some((2, 100)), "the latest epoch with batches");
        assert_eq!(end(&[(0, 0), (2, 10)], 2), Some((2, 100)));
        assert_eq!(end(&[(0, 0), (2, 10)], 1), Some((0, 10)));
        assert_eq!(end(&[(0, 0), (5, 10)], 0), Some((0, 10)));
        assert_eq!(end(&[(0, 0)], 6), None, "newer than the leader");
        assert_eq!(end(&[(0, 0)], -1), None);
    }
}
