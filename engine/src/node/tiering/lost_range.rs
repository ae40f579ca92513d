//! Decides when an upload continues past corrupt records.
//!
//! Every replica deletes its copy after the upload, so the upload waits while an intact copy may exist. Otherwise it
//! stores a placeholder, whose reads fail as those of the corrupt range do.

use base::io::Runtime;
use base::{Offset, PartitionKey};
use storage::log::CorruptRange;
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
        "a transaction index is unreadable, and the corrupt offsets {0} to {1} prevent rebuilding it; if no replica \
         repairs them, restore their segment or its .txnindex from a backup, or save the records with \
         read_uncommitted and delete all records up to the end of that segment"
    )]
    TxnIndex(Offset, Offset),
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
        if !self.repair.is_lost_on_peers(key, range) {
            return Err(RepairWait::Replica(range.first, range.end.plus(-1)));
        }
        if !range.cause.is_lasting() {
            return Err(RepairWait::Disk(range.first, range.end.plus(-1)));
        }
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
}
