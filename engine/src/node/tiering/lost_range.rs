//! Decides when an upload continues past corrupt records.
//!
//! Every replica deletes its copy after the upload, so the upload waits while an intact copy may exist. Otherwise it
//! stores a placeholder, whose reads fail as those of the corrupt range do. If the range also prevents rebuilding a
//! transaction index, the batches that need that index are marked, and only their `read_committed` reads fail.

use std::ops::Range;

use base::io::Runtime;
use base::{Offset, PartitionKey};
use cluster::controller::has_upload_summaries;
use storage::log::CorruptRange;
use storage::shard::FetchError;
use tiering::ObjectBuilder;

use super::state::RemoteLogManager;

/// The reason that an upload waits at a corrupt range.
#[derive(Debug, thiserror::Error)]
pub(super) enum RepairWait {
    #[error(
        "offsets {0} to {1} are corrupt, and await repair from another replica; if a replica is down, start it or \
         reassign the partition without it"
    )]
    Replica(Offset, Offset),
    #[error(
        "the disk fails to read offsets {0} to {1}; if that lasts, stop the broker and replace the segment with a copy \
         that has zeros in place of its unreadable blocks"
    )]
    Disk(Offset, Offset),
    #[error(
        "a transaction index is unreadable, and the corrupt offsets {0} to {1} prevent rebuilding it; uploads \
         continue once the cluster has metadata version 11"
    )]
    MetadataVersion(Offset, Offset),
    #[error("failed to read the aborted transactions at offset {0}, but the failure may be temporary")]
    TxnIndex(Offset),
}

impl<R: Runtime> RemoteLogManager<R> {
    /// Adds a placeholder for `range` to an object that may extend to `stable_end`.
    ///
    /// # Errors
    /// If the records may become readable. Total retention also ends that wait.
    pub(super) fn pass_lost_range(
        &self,
        key: PartitionKey,
        range: &CorruptRange,
        stable_end: Offset,
        builder: &mut ObjectBuilder,
    ) -> Result<(), RepairWait> {
        self.require_lost(key, range)?;
        let end = range.end.min(stable_end);
        tracing::error!(
            topic = self.context.topic_name(key),
            partition = %key,
            first_offset = builder.end().0,
            next_offset = end.0,
            "uploads continue after corrupt records that no replica could repair; reading them fails until they \
             expire, so move consumers to next_offset"
        );
        let epoch = self.shard.replica_log().epoch_before(key, end);
        builder.push_lost(end, epoch, self.shard.retention().max_timestamp_of(key, range).unwrap_or(-1));
        Ok(())
    }

    /// Returns the end of the offsets whose transaction outcomes `range` hides, after it has failed a `read_committed`
    /// read of `bytes_max` at the start of `stable`.
    ///
    /// # Errors
    /// If the outcomes may become readable, or an object cannot record their loss yet.
    pub(super) async fn pass_unknown_outcomes(
        &self,
        key: PartitionKey,
        range: CorruptRange,
        stable: Range<Offset>,
        bytes_max: usize,
    ) -> Result<Offset, RepairWait> {
        self.require_lost(key, &range)?;
        if !has_upload_summaries(self.context.catalog().image()) {
            return Err(RepairWait::MetadataVersion(range.first, range.end.plus(-1)));
        }
        let from = stable.start;
        let read = self.shard.read(key, from, bytes_max, true).await.map(|fetched| fetched.next);
        let next = read.ok().filter(|&next| from < next).ok_or(RepairWait::TxnIndex(from))?;
        // Every failing read scans a whole segment, so bisect instead of failing once per read of the upload.
        let mut upper = if from < range.first { range.first.min(stable.end) } else { stable.end };
        let mut end = next.min(upper);
        while end < upper {
            let middle = Offset(i64::midpoint(end.0, upper.0));
            match self.hides_outcomes(key, &range, middle, 0).await {
                true => end = middle.plus(1),
                false => upper = middle,
            }
        }
        // A single read error of an intact index must not lose its outcomes.
        if !self.hides_outcomes(key, &range, from, bytes_max).await {
            return Err(RepairWait::TxnIndex(from));
        }
        tracing::error!(
            topic = self.context.topic_name(key),
            partition = %key,
            first_offset = from.0,
            next_offset = end.0,
            "uploads continue without transaction outcomes, because a transaction index and its segment are corrupt; \
             read these records with read_uncommitted, or move read_committed consumers to next_offset"
        );
        Ok(end)
    }

    async fn hides_outcomes(
        &self,
        key: PartitionKey,
        range: &CorruptRange,
        from: Offset,
        bytes_max: usize,
    ) -> bool {
        let read = self.shard.read_committed(key, from, bytes_max, true).await;
        matches!(read, Err(FetchError::Quarantined(found)) if found.first == range.first)
    }

    /// Fails if `range` may become readable.
    fn require_lost(&self, key: PartitionKey, range: &CorruptRange) -> Result<(), RepairWait> {
        // A range below the log start offset is never repaired, but can still prevent rebuilding an index.
        let ends = self.shard.replica_log().replica_offsets(key);
        let is_retained = ends.is_none_or(|ends| ends.log_start < range.end);
        if is_retained && !self.repair.is_lost_on_peers(key, range) {
            return Err(RepairWait::Replica(range.first, range.end.plus(-1)));
        }
        if !range.cause.is_lasting() {
            return Err(RepairWait::Disk(range.first, range.end.plus(-1)));
        }
        Ok(())
    }
}
