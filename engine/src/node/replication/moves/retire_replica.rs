//! Handles a replica that the metadata no longer assigns to this broker. Its files are set aside instead of deleted
//! if the other replicas may lack some of its records.
//!
//! The shard hosts the replica until its files have moved, so after a crash recovery finds it and sets it aside.

use std::rc::Rc;

use base::io::Runtime;
use base::{CoreId, LeaderEpoch, Offset, PartitionKey};
use cluster::controller::{is_quorum_recovery, leader_may_lack, spans_quorum_recovery};
use metadata::Image;
use storage::log::set_aside::{SetAsideManifest, SetAsideReason};
use storage::shard::{QuiesceError, QuiescedPartition, SetAsideError};

use super::remove_replica::RETRY_BACKOFF;
use super::state::PartitionMover;

const UNKNOWN_EPOCH: LeaderEpoch = LeaderEpoch(-1);

/// The changes that end a reassignment: its last replica joins the ISR, and the old ones are removed. If a broker has
/// missed more, its replica may have been removed before the new one copied the log.
const COMPLETION_CHANGES: i32 = 2;

impl<R: Runtime> PartitionMover<R> {
    /// Starts removing a replica that `old` assigns to this core and `new` does not.
    pub(in crate::node) fn retire_replica(self: &Rc<Self>, key: PartitionKey, old: &Image, new: &Image) {
        let Some(reason) = self.reason_to_keep(key, old, new) else { return self.start_replica_removal(key) };
        if self.replicas.begin_retirement(key) {
            self.context.runtime.spawn(self.clone().set_aside_and_remove(key, reason));
        }
    }

    /// Starts setting aside the stray replicas that recovery left on this core. Call it before any metadata is applied.
    pub(in crate::node) fn retire_recovered_strays(self: &Rc<Self>) {
        for &(key, core) in self.context.node.strays_at_start.get().into_iter().flatten() {
            if core == self.context.id && self.replicas.begin_retirement(key) {
                let is_known = self.context.catalog().image().partition(key).is_some();
                let reason = if is_known { SetAsideReason::Reassigned } else { SetAsideReason::Orphaned };
                self.context.runtime.spawn(self.clone().set_aside_and_remove(key, reason));
            }
        }
    }

    fn reason_to_keep(&self, key: PartitionKey, old: &Image, new: &Image) -> Option<SetAsideReason> {
        let (before, log) = (old.partition(key)?, self.shard.replica_log().replica_offsets(key)?);
        let Some(after) = new.partition(key) else { return Some(SetAsideReason::Orphaned) };
        let is_recovery = is_quorum_recovery(old.position().index, new.position().index);
        // Removing a replica raises the partition epoch, so this metadata comes from a history that never had the
        // replica. Its leader epochs say nothing about the local records.
        if after.partition_epoch <= before.partition_epoch && !is_recovery {
            return Some(SetAsideReason::Orphaned);
        }
        // A sole voter of an earlier release adopts another history without skipping leader epochs.
        if is_recovery && !spans_quorum_recovery(before.leader_epoch, after.leader_epoch) {
            return Some(SetAsideReason::Orphaned);
        }
        // The other replicas continue without a range whose first batch is lost, but this one may have the rest.
        if !self.shard.scrubber().corrupt_ranges(key).is_empty()
            || self.shard.replica_log().is_incomplete(key)
        {
            // A leader stops reporting a lost range once its segment is only in the bucket.
            let is_tiered = new.remote().generation(key.topic).is_some();
            return Some(if is_tiered { SetAsideReason::Orphaned } else { SetAsideReason::Reassigned });
        }
        let (node, adding) = (self.context.node.id, before.adding());
        // A leader that reports lost records keeps its ISR, whose other members may not have truncated yet.
        let is_in_sync = before.isr.contains(&node)
            && (before.leader == Some(node) || before.last_risky_election() <= Some(log.last_epoch));
        // A new replica may have led the partition and lost an unclean election since, without truncating yet.
        let source = self.shard.replica_log().source_epoch(key).filter(|_| adding.contains(&node));
        let is_copying = source.is_some_and(|epoch| !leader_may_lack(before, epoch));
        // A replica that was following the leader is safe to delete, because its log is a prefix of the leader's log.
        let was_following =
            (is_in_sync || is_copying) && before.last_risky_election() == after.last_risky_election();
        let changes = after.partition_epoch - before.partition_epoch;
        // A new replica waits at the leader's corrupt ranges while this one may repair them. Otherwise nothing has
        // checked for them, so this copy is kept until the leader has verified its log.
        let is_replaced = after.replicas.iter().any(|replica| adding.contains(replica))
            && after.adding().is_empty()
            && changes <= COMPLETION_CHANGES;
        // The partition does not rely on this copy, unless its reassignment completed in a change that this broker missed.
        let is_partial = adding.contains(&node) && !before.isr.contains(&node) && changes == 1;
        // A follower that was compacted differently cannot repair the leader, and a new replica may pass the range first.
        let may_be_blocked = !before.isr.contains(&node)
            && self.context.catalog().topic_by_id(key.topic).is_some_and(|t| t.settings.cleanup.compacts());
        // A snapshot does not show whether the replica was moved away, or was never assigned in its history.
        let is_at_risk = is_recovery
            || new.replaces(old)
            || self.context.node.is_undrained(key, log.last_epoch)
            || (!is_replaced || may_be_blocked) && !is_partial
            || !was_following && self.context.node.may_hold_last_copy(new, key, log.last_epoch);
        is_at_risk.then_some(SetAsideReason::Reassigned)
    }

    async fn set_aside_and_remove(self: Rc<Self>, key: PartitionKey, reason: SetAsideReason) {
        let quiesced = loop {
            let permit = self.retirement_permits.acquire(1).await;
            if self.context.is_stopping() {
                return;
            }

            match self.set_aside_replica(key, reason).await {
                Ok(quiesced) => break quiesced,
                Err(SetAsideError::Unavailable(QuiesceError::UnknownPartition)) => break None,
                Err(_) if self.context.is_stopping() => return,
                Err(error) => {
                    if let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic()) {
                        let topic = self.context.topic_name(key);
                        tracing::warn!(topic, partition = %key, %error, suppressed, "failed to set a stray replica aside; retrying");
                    }
                }
            }

            drop(permit);
            self.context.runtime.sleep(RETRY_BACKOFF).await;
        };

        self.replicas.end_retirement(key);
        self.start_replica_removal(key);
        if let Some(quiesced) = quiesced {
            self.shard.host().release(quiesced);
        }
    }

    async fn set_aside_replica(
        &self,
        key: PartitionKey,
        reason: SetAsideReason,
    ) -> Result<Option<QuiescedPartition>, SetAsideError> {
        if reason == SetAsideReason::Unrecovered {
            let (topic, first) = (self.context.topic_name(key).unwrap_or_default(), Offset::ZERO);
            let manifest =
                SetAsideManifest { reason, topic, key, first, end: first, last_epoch: UNKNOWN_EPOCH };
            self.shard.set_aside().move_files(&manifest).await?;
            return Ok(None);
        }
        let quiesced = self.shard.host().quiesce_for_removal(key).await?;
        let moved = self.shard.set_aside().move_replica(key, reason).await;
        moved.inspect_err(|_| self.shard.host().release(quiesced))?;
        Ok(Some(quiesced))
    }

    /// Starts removing partition files that no checkpoint describes, which are normally left over from a removal or
    /// an interrupted move. The files are set aside instead if the replica was reassigned to another broker and the
    /// partition may ever have lost records.
    pub(super) fn retire_leftovers(self: &Rc<Self>, key: PartitionKey) {
        // These files are in use, possibly on another core.
        let on_any_core = (key, CoreId(0))..=(key, CoreId(u16::MAX));
        if self.context.node.strays_at_start.get().is_some_and(|all| all.range(on_any_core).next().is_some())
        {
            return;
        }

        let is_at_risk = self.context.catalog().image().partition(key).is_some_and(|state| {
            !state.replicas.contains(&self.context.node.id) && leader_may_lack(state, UNKNOWN_EPOCH)
        });
        if !is_at_risk || self.is_being_removed(key) {
            self.start_replica_removal(key);
        } else if self.replicas.begin_retirement(key) {
            self.context.runtime.spawn(self.clone().set_aside_and_remove(key, SetAsideReason::Unrecovered));
        }
    }
}
