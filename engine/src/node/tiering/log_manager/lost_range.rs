//! Decides when an upload continues past corrupt records.
//!
//! Every replica deletes its copy after the upload, so the upload waits while an intact copy may exist. Otherwise it
//! stores a placeholder, whose reads fail as those of the corrupt range do. If the range also prevents rebuilding a
//! transaction index, a follower supplies the aborted transactions. If none can, the batches that need that index are
//! marked, and only their `read_committed` reads fail.

use std::ops::Range;

use base::io::Runtime;
use base::{Offset, PartitionKey};
use storage::log::CorruptRange;
use tiering::{ObjectBuilder, RemoteAborted};

use super::log_change::LogFence;
use super::state::RemoteLogManager;
use crate::node::context::peers::aborted_query::AbortedQuery;

/// The reason that an upload waits at a corrupt range.
#[derive(Debug, thiserror::Error)]
pub(super) enum RepairWait {
    #[error(
        "offsets {0} to {1} are corrupt, and await repair from another replica; if a replica is down, start it or \
         reassign the partition without it"
    )]
    Replica(Offset, Offset),
    #[error(
        "the disk fails to read offsets {0} to {1}, or a .txnindex or .snapshot that depends on them; if that lasts, \
         stop the broker and replace the file with a copy that has zeros in place of its unreadable blocks"
    )]
    Disk(Offset, Offset),
    #[error(
        "a transaction index is unreadable, and broker {0} has not supplied its copy; if that lasts, start that broker \
         or reassign the partition without it"
    )]
    TxnIndex(i32),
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

    /// Returns the aborted transactions that overlap `batches`, whose `read_committed` read has failed at `range`.
    /// Returns `None` if they are lost on every replica.
    ///
    /// # Errors
    /// If they may become readable.
    pub(super) async fn recover_outcomes(
        &self,
        fence: &LogFence,
        range: CorruptRange,
        offsets: Range<Offset>,
        batches: &[u8],
    ) -> Result<Option<Vec<RemoteAborted>>, RepairWait> {
        let query = AbortedQuery {
            key: fence.key,
            epoch: fence.leader_epoch,
            from: offsets.start,
            end: offsets.end,
            corrupt_end: range.end,
            bytes: batches.len() as u32,
            crc: crc32c::crc32c(batches),
        };
        let aborted = self.aborted_on_followers(query).await.map_err(|node| RepairWait::TxnIndex(node.0))?;
        if aborted.is_none() {
            self.require_lost(fence.key, &range)?;
        }
        Ok(aborted)
    }

    pub(super) fn log_unknown_outcomes(&self, key: PartitionKey, offsets: Option<Range<Offset>>) {
        let Some(offsets) = offsets else { return };
        tracing::error!(
            topic = self.context.topic_name(key),
            partition = %key,
            first_offset = offsets.start.0,
            next_offset = offsets.end.0,
            "uploads continue without transaction outcomes, because a transaction index and its segment are corrupt on \
             every replica; read these records with read_uncommitted, or move read_committed consumers to next_offset"
        );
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
