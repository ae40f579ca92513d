//! Verifies a whole log before another replica is rebuilt from it.

use base::io::Disk;
use base::{LeaderEpoch, Offset, PartitionKey};
use futures_util::FutureExt;

use super::state::Scrubber;
use crate::log::CorruptRange;
use crate::shard::read::fetched::FetchError;
use crate::shard::read::verifier::quarantine::RangeVerification;

impl<D: Disk> Scrubber<D> {
    /// Reads every segment from disk, bypassing the caches, and returns whether all batches pass their checks. The
    /// first corrupt range is quarantined for repair.
    ///
    /// # Errors
    /// The disk failed, or the partition is not in leader epoch `epoch`.
    pub async fn verify_log(&self, key: PartitionKey, epoch: LeaderEpoch) -> Result<bool, FetchError> {
        self.verify_log_except(key, epoch, &[]).await
    }

    /// Like [`Scrubber::verify_log`], but accepts the quarantined ranges in `lost`.
    ///
    /// # Errors
    /// As [`Scrubber::verify_log`].
    pub async fn verify_log_except(
        &self,
        key: PartitionKey,
        epoch: LeaderEpoch,
        lost: &[CorruptRange],
    ) -> Result<bool, FetchError> {
        let end = self.table.hosted(key)?.written().end();
        let mut from = Offset::ZERO;
        loop {
            {
                let partition = self.table.hosted(key)?;
                let log_start = partition.offsets().log_start();
                if partition.leader_epoch() != epoch {
                    return Err(FetchError::Moved);
                }
                let corrupt = partition.corrupt_ranges();
                if partition.lacks_records()
                    || partition.health().is_offline()
                    || corrupt.as_slice().iter().any(|range| range.end > log_start && !lost.contains(range))
                {
                    return Ok(false);
                }
                from = from.max(log_start);
                while let Some(range) = corrupt.holding(from) {
                    from = range.end;
                }
                if from >= end.min(partition.written().end()) {
                    return Ok(true);
                }
            }
            match self
                .reader
                .read_at_stable_revision(key, async || self.verify_segment(key, from).await)
                .await
            {
                Ok(Some(next)) => from = next,
                // Retention deleted the segment meanwhile.
                _ if from < self.table.bounds(key)?.log_start => {}
                result => return result.map(|_| false),
            }
        }
    }

    /// Checks a segment from the batch that holds `from`. Returns the offset at which to continue, or `None` if it
    /// finds new corruption.
    async fn verify_segment(&self, key: PartitionKey, from: Offset) -> Result<Option<Offset>, FetchError> {
        let base = self.table.hosted(key)?.written().find(from).map_or(from, |segment| segment.base);
        let source = self.verifier.open_source_or_quarantine(key, base).await?;
        let (position, next) = self.verifier.find_valid_start(&source, from).await?;
        match self.verifier.verify_range(&source, position, next, |_, _| self.health.is_stopping()).await? {
            RangeVerification::Valid { .. } if self.health.is_stopping() => Err(FetchError::Moved),
            RangeVerification::Valid { .. } => Ok(Some(source.end_offset)),
            RangeVerification::Corrupt { position, next, cause } => {
                let known = self.verifier.quarantined_range_at(&source, position);
                if let Some(range) = known.filter(|range| range.end > from) {
                    return Ok(Some(range.end));
                }
                let range =
                    self.verifier.find_corrupt_range(&source, position, next, cause).boxed_local().await?;
                self.verifier.quarantine_range(key, source.revision, range);
                Ok(None)
            }
        }
    }
}
