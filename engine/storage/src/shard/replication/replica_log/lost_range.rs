//! Describes a leader's corrupt range to a follower, without reading its batches.

use base::io::Disk;
use base::record::HEADER_BYTES;
use base::{Offset, PartitionKey};

use super::state::ReplicaLog;
use crate::log::lost_range::LostRange;
use crate::log::{AbortedTxn, CorruptRange};
use crate::shard::read::fetched::FetchError;

impl<D: Disk> ReplicaLog<D> {
    /// Describes the offsets from `first` to the end of `range`. `is_lost` returns whether no replica can repair a
    /// corrupt range.
    ///
    /// # Errors
    /// If the aborted transactions cannot be read now, but may be readable later.
    pub async fn describe_lost_range(
        &self,
        key: PartitionKey,
        first: Offset,
        range: CorruptRange,
        is_lost: impl Fn(&CorruptRange) -> bool,
    ) -> Result<LostRange, FetchError> {
        let end = range.end.min(first.plus(i64::from(i32::MAX)));
        let read = async || self.reader.read_aborted_txns(key, first, end).await;
        let overlapping = self.reader.read_at_stable_revision(key, read).await;
        let (overlapping, bytes) = match overlapping {
            Ok(overlapping) => (overlapping, range.end_position - range.position),
            // The outcomes are lost too. An invalid index entry makes the follower's `read_committed` reads fail as
            // they do here. The batches alone would not restore its later indexes, so it reserves no space for a
            // repair in place, and is rebuilt if an intact copy appears.
            Err(FetchError::Quarantined(hiding)) if is_lost(&hiding) => {
                (vec![AbortedTxn { producer: -1, first, last: first, last_stable: Offset::ZERO }], 0)
            }
            Err(error) => return Err(error),
        };
        let (aborted, aborted_later): (Vec<AbortedTxn>, Vec<AbortedTxn>) =
            overlapping.into_iter().partition(|aborted| aborted.last < end);
        let partition = self.table.hosted(key)?;
        let segment = partition.written().find(range.segment).ok_or(FetchError::Quarantined(range))?;
        Ok(LostRange {
            first,
            end,
            bytes: bytes.max(HEADER_BYTES as u32),
            max_timestamp: segment.max.timestamp,
            may_be_compacted: partition.may_have_gaps(),
            epochs: partition.epochs().clone(),
            aborted,
            producers: partition.producers().rolled_back(end, &aborted_later),
        })
    }
}
