//! Estimates what a fetch would return without reading any records.

use base::io::Disk;
use base::{Bug, LeaderEpoch, Offset, PartitionKey, planted};

use super::history::epoch_end_in;
use super::state::LogReader;
use crate::log::EpochEnd;
use crate::partition::hosted::Partition;
use crate::shard::read::fetched::{FetchError, Isolation, LogBounds};

/// A consumer's position in a partition, as given in a fetch request.
#[derive(Clone, Copy, Debug)]
pub struct PeekPosition {
    /// The partition to read.
    pub key: PartitionKey,
    /// The fetch offset.
    pub from: Offset,
    /// The leader epoch of the last record that the consumer fetched, or -1 if unknown.
    pub last_epoch: LeaderEpoch,
    /// The consumer's isolation level.
    pub isolation: Isolation,
}

/// Describes the data available at a fetch position.
#[derive(Clone, Copy, Debug)]
pub struct PeekResult {
    /// The partition's current bounds.
    pub bounds: LogBounds,
    /// The bytes available to the consumer. This is exact for data in memory, and otherwise an upper bound.
    pub bytes: u64,
    /// Whether the fetch can be served from memory without waiting.
    pub is_in_memory: bool,
    /// Where the fetcher's log diverges from this one, if it does (KIP-320). The fetcher must rewind to that offset.
    pub diverging: Option<EpochEnd>,
}

impl<D: Disk> LogReader<D> {
    /// Reports how much data is available at a fetch position, without reading it.
    ///
    /// # Errors
    /// The shard does not host the partition, the position is out of range, or its records may be lost.
    pub fn peek(&self, position: PeekPosition) -> Result<PeekResult, FetchError> {
        let table = self.table.borrow();
        let partition = table.by_key(position.key).ok_or_else(|| table.not_hosted_error(position.key))?;
        let bounds = LogBounds::of(partition);
        let empty = PeekResult { bounds, bytes: 0, is_in_memory: true, diverging: None };
        let PeekPosition { from, last_epoch, isolation, .. } = position;

        // An empty response would hide the loss, and a divergence or `OutOfRange` would make the consumer move its offset.
        if partition.is_end_lost() && from >= partition.log_end() {
            return Err(FetchError::EndLost(partition.log_end()));
        }

        if last_epoch.0 >= 0 {
            let end = epoch_end_in(partition, last_epoch).ok_or(FetchError::OutOfRange(bounds))?;
            if end.epoch < last_epoch || end.end < from {
                return Ok(PeekResult { diverging: Some(end), ..empty });
            }
        }
        let end = if planted(Bug::DenyUnsettled) { bounds.high_watermark } else { partition.log_end() };
        if from < bounds.log_start || from > end {
            return Err(FetchError::OutOfRange(bounds));
        }
        let (bytes, is_hot) = (bytes_from(partition, from), is_in_memory(partition, from));
        if isolation == Isolation::ReadUncommitted || !partition.producers().has_transactions() {
            return Ok(PeekResult { bytes, is_in_memory: is_hot, ..empty });
        }
        let bytes = match from < bounds.last_stable {
            // Subtract the bytes above the last stable offset. Only those in memory can be counted.
            true => bytes.saturating_sub(partition.tail().bytes_from(bounds.last_stable)).max(1),
            false => 0,
        };
        Ok(PeekResult { bytes, is_in_memory: is_hot && partition.has_aborted_txns_in_memory(from), ..empty })
    }

    /// The size of the batches that overlap `from..end`, or `None` if the first of them is not in memory.
    #[must_use]
    pub fn bytes_in_memory(&self, key: PartitionKey, from: Offset, end: Offset) -> Option<usize> {
        let table = self.table.borrow();
        let batches = table.by_key(key)?.tail().iter_from(from).take_while(|batch| batch.base_offset < end);
        batches.map(|batch| batch.bytes as usize).reduce(|sum, bytes| sum + bytes)
    }

    /// Whether a read at `from` is served from memory without waiting.
    ///
    /// Other reads may wait for the disk and for read buffers. To avoid deadlock, a caller must not hold the buffers of
    /// one disk read while awaiting another. It must copy the data if it needs several results at once.
    #[must_use]
    pub fn is_in_memory(&self, key: PartitionKey, from: Offset) -> bool {
        self.table.borrow().by_key(key).is_none_or(|partition| is_in_memory(partition, from))
    }
}

fn is_in_memory<D: Disk>(partition: &Partition<D>, from: Offset) -> bool {
    from >= partition.offsets().high_watermark()
        || partition.tail().first_offset().is_some_and(|first| first <= from)
}

fn bytes_from<D: Disk>(partition: &Partition<D>, from: Offset) -> u64 {
    if from >= partition.offsets().high_watermark() {
        return 0;
    }
    if partition.tail().first_offset().is_some_and(|first| first <= from) {
        return partition.tail().bytes_from(from);
    }
    let segments = partition.written().iter().rev().take_while(|s| partition.written().end_of(s.base) > from);
    segments.map(|s| u64::from(s.bytes)).sum::<u64>() + partition.tail().unwritten_bytes() as u64
}
