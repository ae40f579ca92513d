//! A follower discards a log that the leader's batches cannot continue.

use crate::base::LeaderEpoch;
use crate::io::Runtime;
use crate::node::core::Core;
use crate::replica::{Continuity, Copy, What};
use crate::shard::ReplicaEnds;

impl<R: Runtime> Core<R> {
    /// Prepares the log for the batches of a copy. The error is the response to the leader if they must not be appended.
    pub(super) async fn prepare_append(&self, copy: &Copy, ends: &ReplicaEnds) -> Result<(), What> {
        let Copy { key, epoch, .. } = *copy;
        if ends.log_start == ends.log_end {
            self.shard.note_empty_follower(key, epoch);
        }
        let (start, outcome) = match Continuity::of(copy, || self.shard.is_copied_from(key, epoch)) {
            Continuity::Append => return Ok(()),
            Continuity::RestartAt(base) => (base, Ok(())),
            Continuity::Rebuild => {
                tracing::warn!(
                    partition = %key,
                    log_end = ends.log_end.0,
                    "rebuilding a lagging replica from the leader: it may have missed tombstones or transaction markers"
                );
                (copy.log_start, Err(What::Parted(LeaderEpoch(-1), copy.log_start)))
            }
            Continuity::AwaitRepair => {
                if let Some(suppressed) = self.log_limiter.admit(self.monotonic()) {
                    tracing::warn!(suppressed, partition = %key, "cannot rebuild a lagging replica until the leader's corrupt log is repaired");
                }
                return Err(What::Refused);
            }
        };
        // Boxed because it is rare, and its state would be copied for every message.
        if let Err(error) = Box::pin(self.shard.reset_log(key, start, epoch)).await {
            tracing::warn!(partition = %key, %error, "failed to discard a lagging replica's log; the leader will retry");
            return Err(What::Refused);
        }
        self.shard.note_empty_follower(key, epoch);
        outcome
    }
}
