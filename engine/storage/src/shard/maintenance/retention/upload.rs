//! What an upload needs to know about a log's producers and its corrupt segments.

use std::ops::Range;

use base::io::Disk;
use base::{Now, Offset, PartitionKey, WallMs};

use super::state::Retention;
use crate::log::CorruptRange;
use crate::log::producers::ProducerTally;

/// The least ratio of uploaded batches to producer snapshots, in bytes. A higher one makes a replay longer.
const BATCH_BYTES_PER_SNAPSHOT_BYTE: u64 = 32;

impl<D: Disk> Retention<D> {
    /// Encodes the producer state at `base`, if the object at these `positions` of the remote log is due for a snapshot.
    /// The choice depends on no earlier upload, so it is the same after a restart or a failover.
    #[must_use]
    pub fn producers_for_upload(
        &self,
        key: PartitionKey,
        base: Offset,
        positions: Range<u64>,
    ) -> Option<Vec<u8>> {
        let table = self.table.borrow();
        let producers = table.by_key(key)?.producers();
        let bytes = ProducerTally::of(producers).stored_bytes as u64;
        let interval = (bytes * BATCH_BYTES_PER_SNAPSHOT_BYTE).next_power_of_two();
        (positions.start.next_multiple_of(interval) < positions.end).then(|| producers.encode_uploaded(base))
    }

    /// Returns the timestamp below which a producer's last batch makes the producer expire.
    #[must_use]
    pub fn producers_expire_before(&self, now: Now) -> WallMs {
        WallMs(self.clock.trusted_time(now).0.saturating_sub_unsigned(self.producer_expiration_ms.get()))
    }

    /// Returns an upper bound on the timestamps in a corrupt range.
    #[must_use]
    pub fn max_timestamp_of(&self, key: PartitionKey, range: &CorruptRange) -> Option<i64> {
        Some(self.table.borrow().by_key(key)?.written().find(range.segment)?.max.timestamp)
    }
}
