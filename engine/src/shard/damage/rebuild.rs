//! The storage side of rebuilding a replica: the source verifies its log, and the other replica discards its own.

use super::quarantine::RangeVerification;
use crate::base::{LeaderEpoch, Offset, PartitionKey};
use crate::io::Disk;
use crate::shard::cleaner::swap::CHECKPOINTS;
use crate::shard::reads::fetched::FetchError;
use crate::shard::state::Shard;
use crate::shard::truncate::TruncateError;

impl<D: Disk> Shard<D> {
    /// Reads every segment from disk, bypassing the caches, and returns whether all batches pass their checks. The
    /// first corrupt range is quarantined for repair.
    ///
    /// # Errors
    /// The disk failed, or the partition is not in leader epoch `epoch`.
    pub(crate) async fn verify_log(&self, key: PartitionKey, epoch: LeaderEpoch) -> Result<bool, FetchError> {
        let end = self.hosted(key)?.written.end();
        let mut from = Offset::ZERO;
        loop {
            {
                let partition = self.hosted(key)?;
                let log_start = partition.offsets.log_start();
                if partition.leader_epoch != epoch {
                    return Err(FetchError::Moved);
                }
                if partition.quarantined
                    || partition.offline
                    || partition.corrupt_ranges.after(log_start).is_some()
                {
                    return Ok(false);
                }
                from = from.max(log_start);
                if from >= end.min(partition.written.end()) {
                    return Ok(true);
                }
            }
            match self.read_at_stable_revision(key, async || self.verify_segment(key, from).await).await {
                Ok(Some(next)) => from = next,
                // Retention deleted the segment meanwhile.
                _ if from < self.bounds(key)?.log_start => {}
                result => return result.map(|_| false),
            }
        }
    }

    /// Checks a segment from the batch that holds `from`. Returns its end offset, or `None` if it is corrupt.
    async fn verify_segment(&self, key: PartitionKey, from: Offset) -> Result<Option<Offset>, FetchError> {
        let base = self.hosted(key)?.written.find(from).map_or(from, |segment| segment.base);
        let source = self.open_source_or_quarantine(key, base).await?;
        let (position, next) = self.find_valid_start(&source, from).await?;
        match self.verify_range(&source, position, next, |_, _| self.is_stopping()).await? {
            RangeVerification::Valid { .. } if self.is_stopping() => Err(FetchError::Moved),
            RangeVerification::Valid { .. } => Ok(Some(source.end_offset)),
            RangeVerification::Corrupt { position, next, cause } => {
                let range = self.find_corrupt_range(&source, position, next, cause).await?;
                self.quarantine_range(key, source.revision, range);
                Ok(None)
            }
        }
    }

    /// Replaces a follower's log with an empty one at `start`. The caller has made sure that the leader of `epoch` is
    /// intact. Do not drop the future before it completes.
    ///
    /// # Errors
    /// As [`Shard::cut`].
    pub(crate) async fn discard_log(
        &self,
        key: PartitionKey,
        start: Offset,
        epoch: LeaderEpoch,
    ) -> Result<(), TruncateError> {
        self.reset_log(key, start, epoch).await?;
        // The rebuilt segments reuse file names, so neither checkpoint should describe the old ones.
        for _ in 0..CHECKPOINTS {
            self.take_checkpoint().await?;
        }
        Ok(())
    }
}
