//! A follower discards a log that the leader's batches cannot continue.

use crate::base::{LeaderEpoch, NodeId, PartitionKey};
use crate::io::Runtime;
use crate::node::cluster::word::Word;
use crate::node::core::Core;
use crate::partition::tombstones::LeaderCheck;
use crate::replica::{Continuity, Copy, Manner, Tombstones, VerifyLogRequest, What};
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
            Continuity::Rebuild if ends.log_start < ends.log_end && !self.ensure_leader_intact(copy) => {
                return Err(What::Refused);
            }
            Continuity::Rebuild => {
                tracing::warn!(
                    partition = %key,
                    log_end = ends.log_end.0,
                    "rebuilding a lagging replica from the leader: it may have missed tombstones or transaction markers"
                );
                (copy.log_start, Err(What::Parted(LeaderEpoch(-1), copy.log_start)))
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

    /// Whether to refuse a copy without batches until the leader's log is verified: it would truncate committed records of a
    /// compacted log, or a check is pending. Refusing such probes makes the leader back off instead of resending batches.
    pub(super) fn awaits_leader_check(&self, copy: &Copy) -> bool {
        let Copy { key, epoch, before, from, .. } = *copy;
        if !copy.records.is_empty() {
            return false;
        }
        let truncates_committed = copy.manner == Manner::Cut
            && copy.tombstones != Tombstones::Complete
            && self.shard.agreed_end(key, before, from) < self.shard.committed_end(key)
            && self.committed_divergence(copy).is_none();
        let is_pending = self.shard.leader_check(key, epoch) == Some(LeaderCheck::Requested);
        (truncates_committed || is_pending) && !self.ensure_leader_intact(copy)
    }

    /// Whether the leader has read its whole log and found it intact. If not, asks it to.
    fn ensure_leader_intact(&self, copy: &Copy) -> bool {
        let Copy { key, epoch, log_start, .. } = *copy;
        if self.shard.leader_check(key, epoch) == Some(LeaderCheck::Passed) {
            return true;
        }
        self.shard.set_leader_check(key, epoch, LeaderCheck::Requested);
        if let Some(suppressed) = self.log_limiter.admit(self.monotonic()) {
            tracing::info!(suppressed, partition = %key, "a lagging replica needs a rebuild; waiting until the leader has verified or repaired its log");
        }
        let catalog = self.catalog();
        if let Some(state) = catalog.image().partition(key)
            && let Some(leader) = state.leader.filter(|_| state.leader_epoch == epoch)
        {
            let high_watermark = self.shard.committed_end(key);
            let request = VerifyLogRequest { key, epoch, corrupt_offset: log_start, high_watermark };
            self.send_verification_message(
                (leader, catalog.image().core_on(leader, state)),
                &Word::VerifyLog(request),
            );
        }
        false
    }

    /// Broker `source` found its log intact in `epoch`.
    pub(super) fn note_intact(&self, key: PartitionKey, epoch: LeaderEpoch, source: NodeId) {
        let is_leader =
            self.catalog().image().partition(key).is_some_and(|state| state.leader == Some(source));
        if is_leader && self.shard.leader_check(key, epoch).is_some() {
            self.shard.set_leader_check(key, epoch, LeaderCheck::Passed);
        }
    }
}
