//! Reads from the bucket without waiting: below the local log start, and where the local copy is corrupt. A block that is
//! not in memory is loaded in the background, and the purgatory then wakes the partition's fetches.

use std::hash::{BuildHasher, Hash};
use std::time::Duration;

use base::io::{Runtime, Slice};
use base::{LeaderEpoch, Offset, PartitionKey};
use bytes::Bytes;
use metadata::RemotePartition;
use rustc_hash::FxBuildHasher;
use storage::log::{AbortedTxn, CorruptRange};
use storage::shard::{FetchError, FetchedBatches, Isolation, LogBounds, PeekPosition, PeekResult};
use tiering::{ConsumerId, RemoteAborted, RemoteBatches, RemoteError, RemotePosition};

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

/// Consecutive offsets that the local log cannot serve.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RemoteSpan {
    /// The bounds of the local log.
    pub(crate) bounds: LogBounds,
    /// The offset at which reads from the bucket end. Later uploads may be above this replica's high watermark.
    pub(crate) end: Offset,
    /// The local corruption, or `None` below the local start.
    corrupt: Option<CorruptRange>,
}

impl RemoteSpan {
    fn below_local_start(bounds: LogBounds) -> RemoteSpan {
        RemoteSpan { bounds, end: bounds.log_start, corrupt: None }
    }
}

/// Identifies a consumer by its address, or a share group by its name. A collision only merges two shares of memory.
pub(crate) fn consumer_id(name: impl Hash) -> ConsumerId {
    ConsumerId(FxBuildHasher.hash_one(name) as u32)
}

impl<R: Runtime> RemoteReads<R> {
    /// Extends the result of peeking at the local log to both tiers.
    pub(in crate::node) fn peek(
        &self,
        consumer: ConsumerId,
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
            let result = peek_local(position)?;
            // A failure is left to the read, which tries the disk first.
            let is_loading = self.corrupt_span(key, from, position.isolation).is_some_and(|span| {
                matches!(self.try_read_block(consumer, (key, from), span, (0, false)), Ok(None))
            });
            let bytes = if is_loading { 0 } else { result.bytes };
            return Ok(TieredPeek { result: PeekResult { bytes, ..result }, log_start, is_loading });
        }
        // The consumer's last epoch is not checked, because the local log has dropped the epochs of these offsets.
        let span = RemoteSpan::below_local_start(bounds);
        let is_loading = self.try_read_block(consumer, (key, from), span, (0, false))?.is_none();
        let bytes = tiers.remote.filter(|_| !is_loading).map_or(0, |remote| {
            let at_local_start =
                PeekPosition { from: bounds.log_start, last_epoch: LeaderEpoch(-1), ..position };
            let local_bytes = self.shard.reader().peek(at_local_start).map_or(0, |peeked| peeked.bytes);
            remote.log.bytes().saturating_add(local_bytes).max(1)
        });
        let result = PeekResult { bounds, bytes, is_in_memory: false, diverging: None };
        Ok(TieredPeek { result, log_start, is_loading })
    }

    /// Returns the offsets to read from the bucket after a local read at `from` has failed with `error`, if any.
    pub(in crate::node) fn span_after(
        &self,
        error: &FetchError,
        (key, from): (PartitionKey, Offset),
        isolation: Isolation,
    ) -> Option<RemoteSpan> {
        match error {
            FetchError::OutOfRange(bounds) if from < bounds.log_start => {
                Some(RemoteSpan::below_local_start(*bounds))
            }
            FetchError::Quarantined(_) | FetchError::Repairing(_) => self.corrupt_span(key, from, isolation),
            _ => None,
        }
    }

    fn corrupt_span(&self, key: PartitionKey, from: Offset, isolation: Isolation) -> Option<RemoteSpan> {
        let ranges = self.shard.scrubber().corrupt_ranges(key);
        let range = ranges.into_iter().find(|range| (range.first..range.end).contains(&from))?;
        let (uploaded, bounds) = (self.uploaded(key)?.offsets(), self.shard.bounds(key).ok()?);
        let end = range.end.min(uploaded.end).min(bounds.end_for(isolation));
        (uploaded.start..end).contains(&from).then_some(RemoteSpan { bounds, end, corrupt: Some(range) })
    }

    /// Reads batches of one block, starting with the batch that contains `from`, which must be in `span`. The limits are
    /// a size in bytes, and whether the first batch may exceed it. Returns `None` while the block is loading, and below
    /// the local start also while the bucket is unreachable.
    ///
    /// # Errors
    /// [`FetchError::OutOfRange`], with the log start offset of both tiers, only if the offset has been deleted.
    /// [`FetchError::Quarantined`] if the local copy is corrupt, and the bucket has no intact one either.
    /// [`FetchError::Remote`] for `read_committed` if the transaction outcomes were lost before the upload.
    pub(in crate::node) fn try_read(
        &self,
        consumer: ConsumerId,
        at: (PartitionKey, Offset),
        span: RemoteSpan,
        isolation: Isolation,
        limits: (usize, bool),
    ) -> Result<Option<FetchedBatches<Bytes>>, FetchError> {
        let block = self.try_read_block(consumer, at, span, limits)?;
        if isolation == Isolation::ReadCommitted
            && block.as_ref().is_some_and(|block| block.has_unknown_outcomes)
        {
            return Err(self.unknown_outcomes_error(at));
        }
        Ok(block.map(|block| to_fetched(block, span, isolation)))
    }

    fn try_read_block(
        &self,
        consumer: ConsumerId,
        (key, from): (PartitionKey, Offset),
        span: RemoteSpan,
        (bytes_max, at_least_one): (usize, bool),
    ) -> Result<Option<RemoteBatches>, FetchError> {
        let remote = match span.corrupt {
            Some(range) => self.uploaded(key).ok_or(FetchError::Quarantined(range))?,
            None => self.find_remote(key, from, span.bounds)?,
        };
        let position = RemotePosition { consumer, from, end: span.end };
        match (self.require_reader(key)?.try_read(&remote, position, bytes_max, at_least_one), span.corrupt) {
            (Err(error), None) if error.is_transient() => Ok(None),
            // A withheld object may be intact, so the reader must retry instead of giving the records up.
            (Err(error @ RemoteError::Unreadable { .. }), _) => Err(read_error(error)),
            (Err(error), Some(range)) if !error.is_transient() => Err(FetchError::Quarantined(range)),
            (result, _) => result.map_err(read_error),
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
        let needs_bucket =
            from < bounds.log_start || self.corrupt_span(key, from, Isolation::ReadUncommitted).is_some();
        if let Some(remote) =
            self.uploaded(key).filter(|remote| needs_bucket && remote.offsets().contains(&from))
        {
            let _ =
                self.run_until(self.context.monotonic().after(limit), self.read_block(&remote, from)).await;
        }
    }
}

/// Converts batches from the bucket into the result of a read that ends with `span`.
fn to_fetched(block: RemoteBatches, span: RemoteSpan, isolation: Isolation) -> FetchedBatches<Bytes> {
    let RemoteSpan { bounds, end, .. } = span;
    let whole = (block.range.len(), block.next);
    let (bytes, next) =
        if block.next > end { batches::prefix_below(&block.bytes(), end).unwrap_or(whole) } else { whole };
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
            has_unknown_outcomes: false,
        };
        let start = Offset(local_start);
        let bounds = LogBounds {
            log_start: start,
            high_watermark: start,
            last_stable: start,
            leader_epoch: LeaderEpoch(0),
        };
        to_fetched(block, RemoteSpan::below_local_start(bounds), isolation)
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
