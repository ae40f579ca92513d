//! Timestamp searches across both tiers. Timestamps need not be monotonic, so the bucket is searched first.

use std::ops::Range;

use base::io::Runtime;
use base::{Instant, Offset, PartitionKey};
use metadata::RemotePartition;
use storage::log::{CorruptRange, timestamp_lookup};
use storage::shard::{FetchError, TimedOffset};

use super::batches;
use super::state::{RemoteReads, read_error};
use super::tiers::Tiers;

/// The largest batch, after decompression, in which individual records are searched, as in the local log. A larger
/// batch matches with its first offset.
const DECOMPRESSED_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The result of searching the bucket for a timestamp.
enum RemoteSearch {
    Found(TimedOffset),
    /// No record below this offset matches.
    NoneBelow(Offset),
}

impl<R: Runtime> RemoteReads<R> {
    /// Returns the first record of either tier whose timestamp is at or after `timestamp`.
    ///
    /// # Errors
    /// See [`FetchError`]. Only the search of the bucket is limited by `deadline`.
    pub(in crate::node) async fn offset_for_time(
        &self,
        key: PartitionKey,
        timestamp: i64,
        deadline: Instant,
    ) -> Result<Option<TimedOffset>, FetchError> {
        let mut searched = Offset::ZERO;
        loop {
            let (tiers, log_start) = self.known_tiers(key)?;
            searched = searched.max(log_start);
            if searched < tiers.local_start {
                let remote = self.find_remote(key, searched, self.shard.bounds(key)?)?;
                let search = self.search_bucket(&remote, timestamp, searched, tiers.local_start);
                match self.run_until(deadline, Box::pin(search)).await? {
                    RemoteSearch::Found(found) => return Ok(Some(found)),
                    RemoteSearch::NoneBelow(end) => searched = end,
                }
                continue;
            }
            let found = self.shard.reader().offset_for_time(key, timestamp).await;
            // Local retention may have deleted records before the search reached them.
            let (tiers, log_start) = self.known_tiers(key)?;
            if tiers.local_start <= searched.max(log_start) {
                return self.search_corrupt_ranges(key, timestamp, found?, deadline).await;
            }
        }
    }

    /// Corrects the result of a local search, which skips corrupt ranges, with their copies in the bucket.
    async fn search_corrupt_ranges(
        &self,
        key: PartitionKey,
        timestamp: i64,
        local: Option<TimedOffset>,
        deadline: Instant,
    ) -> Result<Option<TimedOffset>, FetchError> {
        for (remote, offsets) in self.corrupt_range_copies(key) {
            if local.is_some_and(|local| local.offset < offsets.start) {
                break;
            }
            let search = self.search_bucket(&remote, timestamp, offsets.start, offsets.end);
            if let RemoteSearch::Found(found) = self.run_until(deadline, Box::pin(search)).await? {
                return Ok(Some(found));
            }
        }
        Ok(local)
    }

    fn corrupt_range_copies(&self, key: PartitionKey) -> Vec<(RemotePartition, Range<Offset>)> {
        self.shard
            .scrubber()
            .corrupt_ranges(key)
            .iter()
            .filter_map(|range| self.copy_of(key, range))
            .collect()
    }

    /// Returns the retained offsets of a corrupt local range, if all of them are uploaded. Searches include these.
    pub(in crate::node) fn copy_of(
        &self,
        key: PartitionKey,
        range: &CorruptRange,
    ) -> Option<(RemotePartition, Range<Offset>)> {
        let (remote, first) = (self.uploaded(key)?, range.first.max(self.shard.bounds(key).ok()?.log_start));
        (remote.offsets().start <= first && range.end <= remote.log.end())
            .then_some((remote, first..range.end))
    }

    /// Returns the first record of either tier that has the largest timestamp (KIP-734).
    ///
    /// # Errors
    /// As [`Self::offset_for_time`].
    pub(in crate::node) async fn max_timestamp(
        &self,
        key: PartitionKey,
        deadline: Instant,
    ) -> Result<Option<TimedOffset>, FetchError> {
        // Search the disk first, so that records which leave it meanwhile are found in the bucket.
        let local = self.shard.reader().max_timestamp(key).await?;
        let (tiers, log_start) = self.known_tiers(key)?;
        let needs_bucket = log_start < tiers.local_start || !self.corrupt_range_copies(key).is_empty();
        let Some(remote) = tiers.remote.filter(|_| needs_bucket) else { return Ok(local) };
        if remote.log.end() < tiers.local_start {
            return Err(self.gap_error(key, remote.log.end(), tiers.local_start));
        }
        let low = local.map_or(0, |local| local.timestamp);
        if remote.log.max_timestamp.is_some_and(|max| max < low) {
            return Ok(local);
        }
        let search = async {
            // Any upper bound will do. The searches fail only if they need an object that is unreadable.
            let bound = match self.require_reader(key)?.max_timestamp(&remote).await {
                Err(error) if !error.is_transient() => remote.log.max_timestamp.unwrap_or(i64::MAX),
                bound => bound.map_err(read_error)?.unwrap_or(-1),
            };
            let first_since = async |timestamp| self.offset_for_time(key, timestamp, deadline).await;
            find_largest(low, bound, first_since).await
        };
        Ok(self.run_until(deadline, Box::pin(search)).await?.or(local))
    }

    /// Returns a partition's tiers and its log start offset. Fails if this replica cannot know them.
    pub(in crate::node) fn known_tiers(&self, key: PartitionKey) -> Result<(Tiers, Offset), FetchError> {
        let tiers = self.tiers(key, self.shard.bounds(key)?.log_start);
        Ok((tiers, tiers.log_start().ok_or(FetchError::Moved)?))
    }

    /// Searches the uploaded records from offset `from` on, up to `end` or the end of the remote log.
    async fn search_bucket(
        &self,
        remote: &RemotePartition,
        timestamp: i64,
        mut from: Offset,
        end: Offset,
    ) -> Result<RemoteSearch, FetchError> {
        let reader = self.require_reader(remote.key)?;
        let end = end.min(remote.log.end());
        while from < end {
            let located = reader.locate_timestamp(remote, timestamp, from..end).await.map_err(read_error)?;
            let Some(located) = located else { break };
            from = located;
            let block = self.read_block(remote, from).await?;
            for (_, batch) in
                batches::split(&block.block[block.range]).take_while(|(header, _)| header.base_offset() < end)
            {
                let work = self.context.begin_work();
                let found =
                    timestamp_lookup::first_at_or_after(batch, from, timestamp, DECOMPRESSED_BYTES_MAX);
                self.context.end_work(work).await;
                if let Some(found) = found {
                    return Ok(RemoteSearch::Found(found));
                }
            }
            from = block.next.min(end).max(from.plus(1));
        }
        Ok(RemoteSearch::NoneBelow(end))
    }
}

/// Returns the first record with the largest timestamp, if that is at least `low`. `first_since` finds the first record
/// at or after a timestamp. `high` is usually the largest timestamp, but its record may have been deleted.
async fn find_largest<E>(
    mut low: i64,
    mut high: i64,
    first_since: impl AsyncFn(i64) -> Result<Option<TimedOffset>, E>,
) -> Result<Option<TimedOffset>, E> {
    let (mut best, mut probe) = (None, high);
    while low <= high {
        match first_since(probe).await? {
            Some(found) if found.timestamp >= high => return Ok(Some(found)),
            Some(found) => (best, low) = (Some(found), found.timestamp.max(probe) + 1),
            None => high = probe - 1,
        }
        probe = low.midpoint(high);
    }
    Ok(best)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use base::LeaderEpoch;
    use futures_util::FutureExt;

    use super::*;

    /// Returns the offset that is found in a log with these timestamps, and the number of searches.
    fn largest(timestamps: &[i64], low: i64, high: i64) -> (Option<i64>, usize) {
        let searches = Cell::new(0);
        let first_since = async |since| {
            searches.set(searches.get() + 1);
            let found = (0..).zip(timestamps).find(|(_, timestamp)| **timestamp >= since);
            Ok::<_, ()>(found.map(|(offset, &timestamp)| TimedOffset {
                offset: Offset(offset),
                timestamp,
                leader_epoch: LeaderEpoch(0),
            }))
        };
        let found = find_largest(low, high, first_since).now_or_never().unwrap().unwrap();
        (found.map(|found| found.offset.0), searches.get())
    }

    #[test]
    fn an_exact_bound_needs_one_search() {
        assert_eq!(largest(&[3, 9, 4, 9], 0, 9), (Some(1), 1));
        assert_eq!(largest(&[3, 9, 4, 9], 9, 9), (Some(1), 1), "a tie with the local log goes to the bucket");
        assert_eq!(largest(&[3, i64::MAX], 0, i64::MAX), (Some(1), 1));
    }

    #[test]
    fn a_bound_below_the_local_maximum_needs_no_search() {
        assert_eq!(largest(&[3, 9], 10, 9), (None, 0));
        assert_eq!(largest(&[-1], 0, -1), (None, 0));
    }

    #[test]
    fn the_largest_timestamp_is_found_below_the_bound_of_a_deleted_record() {
        for high in [10, 11, 17, 1000, i64::MAX] {
            let (found, searches) = largest(&[3, 8, 9, 4, 9, 0], 0, high);
            assert_eq!(found, Some(2), "bound {high}");
            assert!(searches <= 65);
        }
        assert_eq!(largest(&[3, 4], 5, 100).0, None);
    }
}
