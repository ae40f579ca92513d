//! Looks up offsets by timestamp for consumers.
//!
//! The search skips corrupt ranges, so a consumer that seeks to its result could miss their records without an error.
//! A lookup therefore fails if such a range may hold a better match.

use base::io::Runtime;
use base::{Instant, PartitionKey};
use storage::log::CorruptRange;
use storage::shard::{FetchError, TimedOffset};

use super::state::FetchPlanner;

impl<R: Runtime> FetchPlanner<R> {
    /// Returns the first record whose timestamp is at or after `timestamp`. `deadline` limits the search of the bucket.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub(in crate::node) async fn offset_for_time(
        &self,
        key: PartitionKey,
        timestamp: i64,
        deadline: Instant,
    ) -> Result<Option<TimedOffset>, FetchError> {
        // A range can be released after the search has skipped it, so list the ranges beforehand too.
        let mut ranges = self.shard.scrubber().corrupt_ranges_since(key, timestamp);
        let found = self.remote_reads.offset_for_time(key, timestamp, deadline).await?;
        ranges.extend(self.shard.scrubber().corrupt_ranges_since(key, timestamp));

        for range in ranges {
            if found.is_none_or(|found| range.first < found.offset) {
                self.check_skipped_range(key, range, timestamp).await?;
            }
        }
        Ok(found)
    }

    /// Returns the first record with the largest timestamp.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub(in crate::node) async fn max_timestamp(
        &self,
        key: PartitionKey,
        deadline: Instant,
    ) -> Result<Option<TimedOffset>, FetchError> {
        let earlier = self.shard.scrubber().corrupt_ranges(key);
        let found = self.remote_reads.max_timestamp(key, deadline).await?;
        let current = self.shard.scrubber().corrupt_ranges(key);

        for &range in earlier.iter().chain(&current) {
            // A later record must have a larger timestamp to win, and an earlier one only an equal one.
            let needed = match found {
                Some(found) if found.offset < range.first => found.timestamp.saturating_add(1),
                Some(found) => found.timestamp,
                None => 0,
            };
            let is_released = !current.contains(&range);
            if is_released || self.shard.scrubber().corrupt_ranges_since(key, needed).contains(&range) {
                self.check_skipped_range(key, range, needed).await?;
            }
        }
        Ok(found)
    }

    /// Fails if a corrupt range that the search has skipped may hold a record at or after `timestamp`.
    async fn check_skipped_range(
        &self,
        key: PartitionKey,
        range: CorruptRange,
        timestamp: i64,
    ) -> Result<(), FetchError> {
        let was_searched_in_bucket = self.remote_reads.copy_of(key, &range).is_some();
        if was_searched_in_bucket {
            return Ok(());
        }

        if self.repair.may_become_readable(key, &range).await {
            return Err(FetchError::Repairing(range));
        }
        if self.shard.reader().is_range_older(key, &range, timestamp).await {
            return Ok(());
        }
        Err(FetchError::Quarantined(range))
    }
}
