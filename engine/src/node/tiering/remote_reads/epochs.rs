//! Finds the end offset of a leader epoch that the local log has dropped.
//!
//! For such an epoch, the local log reports its own start. That is an upper bound, so a consumer in the remote part
//! sees no truncation and keeps its position. Only if records were lost since that epoch can the position be beyond
//! the epoch's real end. The bucket is then searched, or the consumer would skip the records that replaced them.

use std::ops::Range;

use base::io::Runtime;
use base::{Instant, LeaderEpoch, Offset, PartitionKey};
use bytes::Bytes;
use storage::log::EpochEnd;
use storage::shard::FetchError;

use super::batches;
use super::state::RemoteReads;

impl<R: Runtime> RemoteReads<R> {
    /// Returns the end of `epoch` in the bucket. Returns `None` if the result of the local log is sufficient.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub(in crate::node) async fn dropped_epoch_end(
        &self,
        key: PartitionKey,
        epoch: LeaderEpoch,
        deadline: Instant,
    ) -> Result<Option<EpochEnd>, FetchError> {
        let last_loss =
            self.context.catalog().image().partition(key).and_then(|state| state.last_risky_election());
        if epoch.0 < 0 || last_loss <= Some(epoch) || !self.is_tiered(key) {
            return Ok(None);
        }
        let (tiers, log_start) = self.known_tiers(key)?;
        let Some(remote) = tiers.remote.filter(|_| log_start < tiers.local_start) else { return Ok(None) };
        if self.shard.reader().epoch_end(key, epoch)?.is_none_or(|local| local.end > tiers.local_start) {
            return Ok(None);
        }
        let offsets = log_start..remote.log.end().min(tiers.local_start);
        let read = async |from| self.read_block(&remote, from).await.map(|block| block.bytes());
        self.run_until(deadline, Box::pin(find_epoch_end(epoch, offsets, read))).await.map(Some)
    }
}

/// Finds the end of `epoch` within `offsets` by binary search. `read` returns batches from the one at an offset on.
async fn find_epoch_end<E>(
    epoch: LeaderEpoch,
    offsets: Range<Offset>,
    read: impl AsyncFn(Offset) -> Result<Bytes, E>,
) -> Result<EpochEnd, E> {
    // No batch below `found.end` has a later epoch, and every batch from `high` on has one.
    let (mut found, mut high) = (EpochEnd { epoch, end: offsets.start }, offsets.end);
    while found.end < high {
        let middle = found.end.plus((high.0 - found.end.0) / 2);
        let block = read(middle).await?;
        let mut headers = batches::split(&block).map(|(header, _)| header).peekable();
        let mut position = middle;
        while let Some(header) = headers.next_if(|header| header.leader_epoch() <= epoch) {
            position = header.next_offset().max(position.plus(1));
            found = EpochEnd { epoch: header.leader_epoch(), end: position };
        }
        if position == middle || headers.peek().is_some() {
            high = position;
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    /// Searches a log of one-record batches, given as (offset, epoch), in blocks of `block` batches.
    fn end(log: &[(i64, i32)], block: usize, epoch: i32) -> (i32, i64) {
        let read = async |from: Offset| {
            let block = log.chunks(block).find(|block| block.iter().any(|(offset, _)| *offset >= from.0));
            let rest = block.unwrap().iter().filter(|(offset, _)| *offset >= from.0);
            let rest: Vec<_> = rest.map(|&(offset, epoch)| (offset, epoch, 0)).collect();
            Ok::<_, ()>(Bytes::from(batches::build(&rest)))
        };
        let offsets = Offset(log[0].0)..Offset(log[log.len() - 1].0 + 1);
        let found = find_epoch_end(LeaderEpoch(epoch), offsets, read).now_or_never().unwrap().unwrap();
        (found.epoch.0, found.end.0)
    }

    #[test]
    fn the_end_of_an_epoch_is_found_with_any_block_size() {
        let log = [(10, 2), (11, 2), (12, 2), (13, 4), (14, 7), (15, 7), (16, 7), (17, 8)];
        for block in 1..=log.len() {
            let ends = [1, 2, 3, 4, 6, 7, 8, 9].map(|epoch| end(&log, block, epoch));
            assert_eq!(ends, [(1, 10), (2, 13), (2, 13), (4, 14), (4, 14), (7, 17), (8, 18), (8, 18)]);
        }
    }

    #[test]
    fn offsets_without_batches_do_not_stop_the_search() {
        let log = [(0, 1), (40, 1), (90, 3), (200, 5)];
        for block in 1..=log.len() {
            assert_eq!([1, 3, 5].map(|epoch| end(&log, block, epoch)), [(1, 41), (3, 91), (5, 201)]);
        }
    }
}
