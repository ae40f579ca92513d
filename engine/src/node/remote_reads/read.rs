//! Reads below the local log start without waiting. A block that is not in memory is loaded in the background, and the
//! purgatory then wakes the partition's fetches.

use std::time::Duration;

use base::io::{Runtime, Slice};
use base::{LeaderEpoch, Offset, PartitionKey};
use bytes::Bytes;
use metadata::RemotePartition;
use storage::log::AbortedTxn;
use storage::shard::{FetchError, FetchedBatches, Isolation, LogBounds, PeekPosition, PeekResult};
use tiering::{RemoteAborted, RemoteBatches};

use super::batches;
use super::state::{RemoteReads, read_error};
use super::tiers::OffsetLocation;

/// The data that is available at a consumer's position in either tier.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TieredPeek {
    /// The available bytes, and the bounds of the local log.
    pub(crate) result: PeekResult,
    /// The log start offset of both tiers, if the topic is tiered.
    pub(crate) log_start: Option<Offset>,
    /// Whether the position is in the bucket and its block is not in memory yet.
    pub(crate) is_loading: bool,
}

impl<R: Runtime> RemoteReads<R> {
    /// Extends the result of peeking at the local log to both tiers.
    pub(in crate::node) fn peek(
        &self,
        position: PeekPosition,
        peek_local: impl FnOnce(PeekPosition) -> Result<PeekResult, FetchError>,
    ) -> Result<TieredPeek, FetchError> {
        let PeekPosition { key, from, .. } = position;
        let local = |result, log_start| TieredPeek { result, log_start, is_loading: false };
        if !self.is_tiered(key) {
            return match peek_local(position) {
                Err(FetchError::OutOfRange(bounds))
                    if self.tiers(key, bounds.log_start).locate(from) == OffsetLocation::Unknown =>
                {
                    Err(FetchError::Moved)
                }
                result => result.map(|result| local(result, None)),
            };
        }
        let bounds = self.shard.bounds(key)?;
        let tiers = self.tiers(key, bounds.log_start);
        let log_start = Some(tiers.reported_log_start());
        if from >= bounds.log_start {
            return peek_local(position).map(|result| local(result, log_start));
        }
        // The consumer's last epoch is not checked, because the local log has dropped the epochs of these offsets.
        let is_loading = self.try_read_block(key, from, bounds, (0, false))?.is_none();
        let bytes = tiers.remote.filter(|_| !is_loading).map_or(0, |remote| {
            let at_local_start =
                PeekPosition { from: bounds.log_start, last_epoch: LeaderEpoch(-1), ..position };
            let local_bytes = self.shard.reader().peek(at_local_start).map_or(0, |peeked| peeked.bytes);
            remote.log.bytes().saturating_add(local_bytes).max(1)
        });
        let result = PeekResult { bounds, bytes, is_in_memory: false, diverging: None };
        Ok(TieredPeek { result, log_start, is_loading })
    }

    /// Reads batches of one block, starting with the batch that contains `from`, which must be below the local start in
    /// `bounds`. The limits are a size in bytes, and whether the first batch may exceed it. Returns `None` while the
    /// block is loading or the bucket is unreachable.
    ///
    /// # Errors
    /// [`FetchError::OutOfRange`], with the log start offset of both tiers, only if the offset has been deleted.
    pub(in crate::node) fn try_read(
        &self,
        (key, from): (PartitionKey, Offset),
        bounds: LogBounds,
        isolation: Isolation,
        limits: (usize, bool),
    ) -> Result<Option<FetchedBatches<Bytes>>, FetchError> {
        let block = self.try_read_block(key, from, bounds, limits)?;
        Ok(block.map(|block| to_fetched(block, bounds, isolation)))
    }

    fn try_read_block(
        &self,
        key: PartitionKey,
        from: Offset,
        bounds: LogBounds,
        (bytes_max, at_least_one): (usize, bool),
    ) -> Result<Option<RemoteBatches>, FetchError> {
        let remote = self.find_remote(key, from, bounds)?;
        match self.require_reader(key)?.try_read(&remote, from, bytes_max, at_least_one) {
            Err(error) if error.is_transient() => Ok(None),
            result => result.map_err(read_error),
        }
    }

    /// Returns the remote log that holds `from`, which must be below the local start in `bounds`.
    pub(super) fn find_remote(
        &self,
        key: PartitionKey,
        from: Offset,
        bounds: LogBounds,
    ) -> Result<RemotePartition, FetchError> {
        let tiers = self.tiers(key, bounds.log_start);
        match tiers.locate(from) {
            OffsetLocation::Remote(remote) => Ok(*remote),
            OffsetLocation::Deleted => {
                Err(FetchError::OutOfRange(LogBounds { log_start: tiers.reported_log_start(), ..bounds }))
            }
            OffsetLocation::Gap => Err(self.gap_error(key, from, bounds.log_start)),
            OffsetLocation::Unknown | OffsetLocation::Local => Err(FetchError::Moved),
        }
    }

    /// Waits for the block that contains `from`, and returns its batches from that offset on. It starts no read-ahead.
    pub(super) async fn read_block(
        &self,
        remote: &RemotePartition,
        from: Offset,
    ) -> Result<RemoteBatches, FetchError> {
        self.require_reader(remote.key)?.read_block(remote, from).await.map_err(read_error)
    }

    /// If `from` is only in the bucket, waits up to `limit` for its block to be in memory. Errors are left to the read
    /// that follows.
    pub(in crate::node) async fn prefetch(&self, key: PartitionKey, from: Offset, limit: Duration) {
        let Ok(bounds) = self.shard.bounds(key) else { return };
        if let OffsetLocation::Remote(remote) = self.tiers(key, bounds.log_start).locate(from) {
            let _ =
                self.run_until(self.context.monotonic().after(limit), self.read_block(remote, from)).await;
        }
    }
}

/// Converts batches from the bucket into the result of a read. It ends at the local start, because later uploads may
/// be above this replica's high watermark.
fn to_fetched(block: RemoteBatches, bounds: LogBounds, isolation: Isolation) -> FetchedBatches<Bytes> {
    let whole = (block.range.len(), block.next);
    let (bytes, next) = if block.next > bounds.log_start {
        batches::prefix_below(&block.bytes(), bounds.log_start).unwrap_or(whole)
    } else {
        whole
    };
    let is_listed =
        |txn: &&RemoteAborted| isolation == Isolation::ReadCommitted && bytes > 0 && txn.first < next;
    let aborted = block.aborted.iter().filter(is_listed).map(|txn| AbortedTxn {
        producer: txn.producer,
        first: txn.first,
        last: txn.last,
        // Only searches of the local transaction index use this field.
        last_stable: txn.first,
    });
    let (aborted, full) = (aborted.collect(), block.full && bytes == whole.0);
    let slices = (bytes > 0).then(|| Slice::new(block.block, block.range.start, bytes)).into_iter().collect();
    FetchedBatches { bounds, next, slices, bytes, full, aborted }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(local_start: i64, isolation: Isolation) -> FetchedBatches<Bytes> {
        let aborted = |producer, first| RemoteAborted { producer, first: Offset(first), last: Offset(20) };
        let bytes = batches::build(&[(4, 0, 0), (5, 0, 0), (6, 0, 0), (7, 0, 0)]);
        let block = RemoteBatches {
            range: bytes.len() / 4..bytes.len(),
            block: bytes.into(),
            next: Offset(8),
            full: true,
            aborted: vec![aborted(1, 2), aborted(2, 7)],
        };
        let start = Offset(local_start);
        let bounds = LogBounds {
            log_start: start,
            high_watermark: start,
            last_stable: start,
            leader_epoch: LeaderEpoch(0),
        };
        to_fetched(block, bounds, isolation)
    }

    fn summary(fetched: &FetchedBatches<Bytes>) -> (usize, i64, bool, Vec<i64>) {
        let producers = fetched.aborted.iter().map(|txn| txn.producer).collect();
        (batches::split(&fetched.slices[0]).count(), fetched.next.0, fetched.full, producers)
    }

    #[test]
    fn batches_and_aborted_transactions_end_at_the_local_start() {
        assert_eq!(summary(&read(8, Isolation::ReadCommitted)), (3, 8, true, vec![1, 2]));
        assert_eq!(summary(&read(7, Isolation::ReadCommitted)), (2, 7, false, vec![1]));
    }

    #[test]
    fn read_uncommitted_lists_no_aborted_transactions() {
        assert_eq!(summary(&read(8, Isolation::ReadUncommitted)), (3, 8, true, vec![]));
    }
}
