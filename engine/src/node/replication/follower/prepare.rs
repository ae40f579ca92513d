//! The checks and truncations before a follower appends in unusual circumstances, such as a new leader epoch.

use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::io::Runtime;
use base::{Bug, LeaderEpoch, Offset, PartitionKey, planted};
use cluster::peer::ConnectingBroker;
use cluster::replica::{LeaderProducers, ReplicateMode, ReplicatePartition, ReplicateResult};
use storage::shard::{ReplicaOffsets, TruncateError};

use super::state::Follower;
use crate::node::context::measure::refusal::RefusalCause;

/// How long a replication request with an unknown leader epoch waits for newer metadata. Later requests are blocked
/// during the wait.
const METADATA_WAIT: Duration = Duration::from_millis(100);

/// A log that may take an entry's batches if it ends where they start.
pub(super) struct PreparedLog {
    pub(super) ends: ReplicaOffsets,
    /// The end offset of the closed segment into which the batches are copied directly.
    pub(super) segment_end: Option<Offset>,
    /// The entry continues a segment copy. That is not part of the log yet, so the entry starts after the log end.
    pub(super) continues_segment: bool,
}

impl<R: Runtime> Follower<R> {
    /// Counts a refusal, and returns the result for the leader.
    pub(super) fn refuse(&self, cause: RefusalCause) -> ReplicateResult {
        self.context.counters.replication_refusals[cause as usize].add(1);
        ReplicateResult::Refused
    }

    /// Returns the offsets of a replica that follows the leader of `epoch`, unless it needs [`Self::prepare_log`].
    #[inline]
    pub(super) fn steady_offsets(&self, key: PartitionKey, epoch: LeaderEpoch) -> Option<ReplicaOffsets> {
        let replica =
            self.shard.replica_log().view(key).filter(|replica| replica.is_healthy_follower(epoch))?;
        let is_steady = self.broker_fault().is_none()
            && !self.is_being_discarded(key, epoch)
            && !self.replicas.leads_followers(key)
            && !self.shard.copier().is_copying(key);
        is_steady.then(|| replica.offsets())
    }

    /// Checks the sender and the replica, and truncates the log if the entry demands it.
    pub(super) async fn prepare_log(
        self: &Rc<Self>,
        sender: &ConnectingBroker,
        request: &ReplicatePartition,
    ) -> Result<PreparedLog, ReplicateResult> {
        let ReplicatePartition { key, epoch, from, .. } = *request;
        let log = self.shard.replica_log();
        let refuse = |cause| self.refuse(cause);

        self.accept_leader(key, epoch).await.map_err(refuse)?;
        self.check_replica(sender, request).map_err(refuse)?;

        let segment_end = match request.mode {
            ReplicateMode::ClosedSegment(end) if self.shard.copier().may_copy_closed(key) => Some(end),
            _ => None,
        };
        let continues_segment =
            segment_end.is_some() && self.shard.copier().copied_end(key, epoch) == Some(from);
        if !continues_segment && self.shard.copier().is_copying(key) {
            Box::pin(self.end_segment_copy(key)).await.map_err(refuse)?;
        }

        if self.awaits_leader_check(request) {
            return Err(refuse(RefusalCause::Repair));
        }
        if matches!(request.mode, ReplicateMode::Truncate | ReplicateMode::Reset) {
            Box::pin(self.truncate_for(sender, request)).await?;
        }

        // After a log file has failed, also refuse probes. Otherwise this replica would rejoin the ISR until the next
        // append fails.
        let ends = log.replica_offsets(key).ok_or_else(|| refuse(RefusalCause::NotHosted))?;
        if log.has_failed_file(key) {
            return Err(refuse(RefusalCause::Storage));
        }
        if log.is_quarantined(key) {
            return Err(ReplicateResult::Diverged(ends.last_epoch, ends.log_end));
        }
        Ok(PreparedLog { ends, segment_end, continues_segment })
    }

    /// A broker can run with a failed log directory indefinitely, so it refuses requests without attempting an append,
    /// which would log an error for each.
    fn broker_fault(&self) -> Option<RefusalCause> {
        if self.shard.is_offline() && self.context.node.log_dirs.len() > 1 {
            return Some(RefusalCause::Storage);
        }
        self.context.node.is_diverged.load(Ordering::Relaxed).then_some(RefusalCause::Metadata)
    }

    fn is_being_discarded(&self, key: PartitionKey, epoch: LeaderEpoch) -> bool {
        self.repair.refuses_replication(key, epoch) || self.replicas.is_retiring(key)
    }

    async fn accept_leader(&self, key: PartitionKey, epoch: LeaderEpoch) -> Result<(), RefusalCause> {
        if let Some(cause) = self.broker_fault() {
            return Err(cause);
        }
        if self.shard.table().leader_epoch(key) < Some(epoch) && !self.wait_for_leader_epoch(key, epoch).await
        {
            return Err(RefusalCause::Metadata);
        }

        let newest = self.shard.table().leader_epoch(key).ok_or(RefusalCause::NotHosted)?;
        if epoch > newest {
            // The request arrived before this replica got its new role.
            self.replicas.step_down(key, epoch);
        } else if epoch < newest && !planted(Bug::FollowOlderLeader) || self.replicas.leads_followers(key) {
            return Err(RefusalCause::StaleLeader);
        }
        Ok(())
    }

    fn check_replica(
        &self,
        sender: &ConnectingBroker,
        request: &ReplicatePartition,
    ) -> Result<(), RefusalCause> {
        if self.is_being_discarded(request.key, request.epoch) {
            return Err(RefusalCause::Repair);
        }
        if !self.shard.replica_log().is_incomplete(request.key) {
            return Ok(());
        }

        if self.is_registered_leader(sender, request.key) {
            self.repair.rebuild_incomplete(request);
        }
        Err(RefusalCause::Repair)
    }

    async fn end_segment_copy(&self, key: PartitionKey) -> Result<(), RefusalCause> {
        let Err(error) = self.shard.copier().adopt_copied(key).await else { return Ok(()) };
        tracing::warn!(
            topic = self.context.topic_name(key),
            partition = %key,
            %error,
            "failed to add a partly replicated segment to the log; the leader will retry"
        );
        Err(RefusalCause::Storage)
    }

    /// Truncates or resets the log, unless that would destroy records that must be kept.
    async fn truncate_for(
        self: &Rc<Self>,
        sender: &ConnectingBroker,
        request: &ReplicatePartition,
    ) -> Result<(), ReplicateResult> {
        let ReplicatePartition { key, epoch, from, .. } = *request;
        if !self.is_registered_leader(sender, key) && !planted(Bug::FollowOlderLeader) {
            return Err(self.refuse(RefusalCause::Metadata));
        }
        if let Some(offset) = self.committed_divergence(request) {
            self.refuse(RefusalCause::Truncation);
            return Err(ReplicateResult::Ahead(offset));
        }
        if !self.is_tail_safe(request) {
            return Err(self.refuse(RefusalCause::Truncation));
        }

        let before = self
            .shard
            .replica_log()
            .replica_offsets(key)
            .ok_or_else(|| self.refuse(RefusalCause::NotHosted))?;
        let aligned = self.align_with_leader(request).await;
        self.repair.record_truncation(key, epoch, &aligned);
        let Err(error) = aligned else {
            self.log_truncated_commits(key, before);
            return Ok(());
        };

        if !self.context.is_stopping()
            && let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic())
        {
            tracing::warn!(
                topic = self.context.topic_name(key),
                partition = %key,
                from = from.0,
                %error,
                suppressed,
                "failed to truncate the follower's log to match the leader; the leader will retry"
            );
        }
        Err(self.refuse(RefusalCause::Truncation))
    }

    /// Whether the local metadata names the sending process as the leader. The epoch alone does not
    /// prove that: a quorum that was rolled back reuses epochs, and its leaders may connect before this
    /// broker has noticed the divergence.
    fn is_registered_leader(&self, sender: &ConnectingBroker, key: PartitionKey) -> bool {
        let catalog = self.context.catalog();
        catalog.image().partition(key).is_some_and(|state| state.leader == Some(sender.node))
            && catalog.image().incarnation(sender.node) == Some(sender.incarnation)
    }

    /// Truncates or resets the local log as the request's mode demands.
    async fn align_with_leader(&self, request: &ReplicatePartition) -> Result<(), TruncateError> {
        let ReplicatePartition { key, epoch, previous_epoch, .. } = *request;
        if let Some(LeaderProducers::TieredStart(producers)) = &request.producers {
            return self.shard.truncator().restart_with_producers(key, request.from, epoch, producers).await;
        }
        let Some(ends) = self.shard.replica_log().replica_offsets(key) else { return Ok(()) };
        let to = match request.mode {
            ReplicateMode::Truncate => {
                self.shard.replica_log().follower_truncation_offset(key, previous_epoch, request.from)
            }
            _ => request.from,
        };
        let last_batches = match &request.producers {
            Some(LeaderProducers::LastBatches(bytes)) => Some(&bytes[..]),
            _ => None,
        };
        if let Some(producers) = last_batches
            && request.mode == ReplicateMode::Reset
            && ends.log_end != to
        {
            return self.shard.truncator().restart_with_producers(key, to, epoch, producers).await;
        }
        match request.mode {
            ReplicateMode::Truncate | ReplicateMode::Reset
                if to == ends.log_end && self.shard.replica_log().is_quarantined(key) =>
            {
                self.shard.truncate(key, to, epoch).await
            }
            ReplicateMode::Truncate if planted(Bug::NeverCut) => Ok(()),
            // After an unclean election, the leader's log may end before the local log starts. Restarting at 0 makes
            // the leader send the producer state at its log start offset.
            ReplicateMode::Truncate | ReplicateMode::Reset
                if request.from < ends.log_start && self.had_unclean_election(key) =>
            {
                self.shard.truncator().truncate_fully_and_start_at(key, Offset::ZERO, epoch).await
            }
            ReplicateMode::Truncate if to < ends.log_end => {
                self.shard.replica_log().truncate_to_batch_boundary(key, to, epoch, last_batches).await
            }
            ReplicateMode::Reset if ends.log_end > to => {
                self.shard.truncate(key, ends.log_start, epoch).await
            }
            ReplicateMode::Reset if ends.log_end < to => {
                self.shard.truncator().truncate_fully_and_start_at(key, to, epoch).await
            }
            _ => Ok(()),
        }
    }

    pub(super) fn had_unclean_election(&self, key: PartitionKey) -> bool {
        self.context.catalog().image().partition(key).is_some_and(|state| state.unclean_epoch.is_some())
    }

    /// Returns whether the local metadata has reached a leader epoch of the partition. It waits briefly, because all
    /// brokers receive a change at about the same time.
    async fn wait_for_leader_epoch(&self, key: PartitionKey, epoch: LeaderEpoch) -> bool {
        let deadline = self.context.monotonic().after(METADATA_WAIT);
        loop {
            let metadata_applied = self.context.metadata_applied.wait();
            let catalog = self.context.catalog();
            let (image, timed_out_index) = (catalog.image(), &self.timed_out_index);
            let known = image.partition(key).map(|state| state.leader_epoch);
            if known >= Some(epoch) {
                return true;
            }
            let now = self.context.monotonic();
            // After one timeout, do not wait again until the metadata changes. If this broker cannot reach the
            // quorum, every partition would otherwise wait in turn.
            if now >= deadline || timed_out_index.get() == image.position().index {
                timed_out_index.set(image.position().index);
                return false;
            }
            self.context.wait_at_most(deadline.since(now), metadata_applied).await;
        }
    }
}
