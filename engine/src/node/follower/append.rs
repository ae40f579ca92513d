//! The follower side of replication: validates the leader's requests and appends their batches unchanged.

use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::io::Runtime;
use base::record::{BatchHeader, crc_matches};
use base::{Bug, LeaderEpoch, Offset, PartitionKey, planted};
use cluster::peer::ConnectingBroker;
use cluster::replica::{
    LeaderProducers, ReplicateMode, ReplicatePartition, ReplicatePartitionResponse, ReplicateRequest,
    ReplicateResponse, ReplicateResult,
};
use storage::shard::{AppendError, AppendPurpose, SegmentCopyError, Ticket, TruncateError};

use super::state::{Follower, FollowerInbox, LeaderOffsets, PendingReplicateResponse};
use crate::node::peers::connection::ReceiveLease;
use crate::node::peers::queues::PeerCore;

/// How long a replication request with an unknown leader epoch waits for newer metadata. Later requests are blocked
/// during the wait.
const METADATA_WAIT: Duration = Duration::from_millis(100);

impl<R: Runtime> Follower<R> {
    /// Queues a replication request from a leader's core. Each partition's entries are applied in arrival order.
    pub(in crate::node) fn handle_replicate_request(
        self: &Rc<Self>,
        peer: PeerCore,
        request: ReplicateRequest,
        lease: ReceiveLease,
    ) {
        let known = self.inboxes.borrow().get(&peer).cloned();
        let inbox = known.unwrap_or_else(|| {
            let inbox = Rc::new(FollowerInbox::default());
            self.inboxes.borrow_mut().insert(peer, inbox.clone());
            self.peers.connect_to_peer(peer);
            self.context.runtime.spawn(self.clone().run_follower_inbox(peer, inbox.clone()));
            self.context.runtime.spawn(self.clone().run_deferred_replication(peer, inbox.clone()));
            inbox
        });
        inbox.push(request, lease);
    }

    async fn run_follower_inbox(self: Rc<Self>, peer: PeerCore, inbox: Rc<FollowerInbox>) {
        loop {
            let changed = inbox.changed.wait();
            let next = inbox.waiting.borrow_mut().pop_front();
            let Some((ReplicateRequest { request_id, partitions }, lease)) = next else {
                changed.await;
                continue;
            };
            let response = ReplicateResponse { request_id, partitions: Vec::with_capacity(partitions.len()) };
            let (mut pending, mut deferred) = (
                PendingReplicateResponse { response, ticket: Ticket::default(), leader_offsets: Vec::new() },
                Vec::new(),
            );
            for request in partitions {
                let is_closed = matches!(request.mode, ReplicateMode::ClosedSegment(_))
                    || matches!(request.producers, Some(LeaderProducers::LostRange(_)))
                    || self.shard.copier().is_copying(request.key);
                if is_closed || inbox.deferred_counts.borrow().contains_key(&request.key) {
                    *inbox.deferred_counts.borrow_mut().entry(request.key).or_default() += 1;
                    deferred.push(request);
                } else {
                    self.apply_replicate_entry(lease.sender(), &mut pending, &request).await;
                }
            }
            if deferred.is_empty() {
                // The next request is applied while this response waits for its flush.
                self.respond_when_durable(peer, pending);
            } else {
                inbox.deferred.borrow_mut().push_back((pending, deferred, lease.defer()));
                inbox.deferred_added.notify();
            }

            // Yield only between requests. A producer's connection also appends a whole request per turn, and would
            // otherwise get hundreds of times the follower's share of a busy core.
            self.context.end_work(self.context.begin_work()).await;
        }
    }

    async fn run_deferred_replication(self: Rc<Self>, peer: PeerCore, inbox: Rc<FollowerInbox>) {
        loop {
            let changed = inbox.deferred_added.wait();
            let next = inbox.deferred.borrow_mut().pop_front();
            let Some((mut pending, partitions, lease)) = next else {
                changed.await;
                continue;
            };
            for request in partitions {
                self.apply_replicate_entry(lease.sender(), &mut pending, &request).await;
                inbox.finish_deferred(request.key);
            }
            self.respond_when_durable(peer, pending);
            self.context.end_work(self.context.begin_work()).await;
        }
    }

    /// Applies one partition entry of a request and adds its result to the pending response.
    async fn apply_replicate_entry(
        self: &Rc<Self>,
        sender: &ConnectingBroker,
        pending: &mut PendingReplicateResponse,
        request: &ReplicatePartition,
    ) {
        self.context.counters.replication_bytes_in.add(request.records.len() as u64);
        let (result, ticket) = self.append_from_leader(sender, request).await;
        let ReplicatePartition { key, attempt, log_start, high_watermark, .. } = *request;
        pending.ticket = pending.ticket.max(ticket.unwrap_or_default());
        pending.response.partitions.push(ReplicatePartitionResponse { key, attempt, result });
        // The high watermark and log start offset cannot pass the durable end, so they are applied after the flush.
        let lags = self
            .shard
            .replica_log()
            .replica_offsets(key)
            .is_some_and(|ends| ends.log_start < log_start || ends.high_watermark < high_watermark);
        if lags && let ReplicateResult::Appended(_) = result {
            pending.leader_offsets.push(LeaderOffsets { key, log_start, high_watermark });
        }
    }

    /// Validates one partition entry, truncates the log if required and appends the entry's batches. Returns the
    /// result for the leader, and a ticket for the journal write that must be durable before the result is sent.
    async fn append_from_leader(
        self: &Rc<Self>,
        sender: &ConnectingBroker,
        request: &ReplicatePartition,
    ) -> (ReplicateResult, Option<Ticket>) {
        const REFUSED: (ReplicateResult, Option<Ticket>) = (ReplicateResult::Refused, None);
        let ReplicatePartition { key, epoch, from, .. } = *request;
        // Refuse the request without attempting an append. A broker can run with a failed log directory indefinitely,
        // and each retry by the leader would otherwise log an error.
        let is_directory_offline = self.shard.is_offline() && self.context.node.log_dirs.len() > 1;
        if is_directory_offline || self.context.node.is_diverged.load(Ordering::Relaxed) {
            return REFUSED;
        }
        if self.shard.table().leader_epoch(key) < Some(epoch) && !self.wait_for_leader_epoch(key, epoch).await
        {
            return REFUSED;
        }
        match self.shard.table().leader_epoch(key) {
            // The sender is a stale leader.
            Some(newest) if epoch < newest && !planted(Bug::FollowOlderLeader) => return REFUSED,
            // The request arrived before the metadata that announces the new leader.
            Some(newest) if epoch > newest => self.replicas.step_down(key, epoch),
            Some(_) if self.replicas.leads_followers(key) => return REFUSED,
            Some(_) => {}
            None => return REFUSED,
        }
        if self.repair.refuses_replication(key, epoch) || self.replicas.is_retiring(key) {
            return REFUSED;
        }
        if self.shard.replica_log().is_incomplete(key) {
            if self.is_registered_leader(sender, key) {
                self.repair.rebuild_incomplete(request);
            }
            return REFUSED;
        }
        let closed = match request.mode {
            ReplicateMode::ClosedSegment(until) if self.shard.copier().may_copy_closed(key) => Some(until),
            _ => None,
        };
        // A closed segment that is still being copied is not part of the log yet. A request that continues the copy
        // therefore starts at the end of the copied data, not at the log end.
        let continues_segment = closed.is_some() && self.shard.copier().copied_end(key, epoch) == Some(from);
        // Rare paths are boxed. Otherwise their 6 KiB of future state would be copied for every request.
        if !continues_segment
            && self.shard.copier().is_copying(key)
            && let Err(error) = Box::pin(self.shard.copier().adopt_copied(key)).await
        {
            tracing::warn!(
                topic = self.context.topic_name(key),
                partition = %key,
                %error,
                "failed to add a partly replicated segment to the log; the leader will retry"
            );
            return REFUSED;
        }
        if self.awaits_leader_check(request) {
            return REFUSED;
        }
        if matches!(request.mode, ReplicateMode::Truncate | ReplicateMode::Reset) {
            if !self.is_registered_leader(sender, key) && !planted(Bug::FollowOlderLeader) {
                return REFUSED;
            }
            if let Some(offset) = self.committed_divergence(request) {
                return (ReplicateResult::Ahead(offset), None);
            }
            if !self.is_tail_safe(request) {
                return REFUSED;
            }
            let Some(before) = self.shard.replica_log().replica_offsets(key) else { return REFUSED };
            let aligned = Box::pin(self.align_with_leader(request)).await;
            self.repair.record_truncation(key, epoch, &aligned);
            if let Err(error) = aligned {
                let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic()) else {
                    return REFUSED;
                };
                tracing::warn!(
                    topic = self.context.topic_name(key),
                    partition = %key,
                    from = from.0,
                    %error,
                    suppressed,
                    "failed to truncate the follower's log to match the leader; the leader will retry"
                );
                return REFUSED;
            }
            self.log_truncated_commits(key, before);
        }
        // After a log file has failed, also refuse requests without records (probes). Otherwise this replica would
        // rejoin the ISR until the next append fails.
        let Some(ends) = self
            .shard
            .replica_log()
            .replica_offsets(key)
            .filter(|_| !self.shard.replica_log().has_failed_file(key))
        else {
            return REFUSED;
        };
        // Compare leader epochs only above the leader's log start offset, because the leader does not know the epochs
        // of earlier records.
        let is_compared =
            ends.log_start < ends.log_end && from > request.log_start && !planted(Bug::CompareEndsAlone);
        let is_same = ends.log_end == from
            && (!is_compared || ends.last_epoch == request.previous_epoch)
            && !self.ends_unchecked(request, &ends);
        if !(is_same || continues_segment) || self.shard.replica_log().is_quarantined(key) {
            return (ReplicateResult::Diverged(ends.last_epoch, ends.log_end), None);
        }
        let purpose = self.replicas.follower_append_purpose(key);
        if let Err(response) = self.repair.prepare_append(request, &ends).await {
            return (response, None);
        }
        if let Some(LeaderProducers::LostRange(lost)) = &request.producers {
            return (Box::pin(self.repair.append_lost_range(request, purpose, lost)).await, None);
        }
        let (mut rest, mut last, mut end) = (&request.records[..], None, from);
        while !rest.is_empty() {
            let bytes =
                BatchHeader::peek(rest).and_then(BatchHeader::total_bytes).filter(|&n| n <= rest.len());
            let Some((batch, after)) =
                bytes.map(|bytes| rest.split_at(bytes)).filter(|(b, _)| crc_matches(b))
            else {
                tracing::error!(
                    topic = self.context.topic_name(key),
                    partition = %key,
                    offset = end.0,
                    "received a corrupt batch from the leader; if this repeats, check the leader's disk and the network"
                );
                break;
            };
            let is_marker = BatchHeader::peek(batch).is_some_and(|header| header.attributes().is_control());
            let purpose = if is_marker { AppendPurpose::Transaction } else { purpose };
            let outcome = match closed {
                Some(until) => {
                    Box::pin(self.shard.copier().copy_closed((key, epoch, from), until, purpose, batch))
                        .await
                        .map(|end| (None, end))
                }
                None => {
                    match self
                        .shard
                        .replica_log()
                        .append_replicated_batch(|| self.context.now(), (key, epoch, from), purpose, batch)
                        .await
                    {
                        Ok(appended) => Ok((Some(appended.ticket), appended.end)),
                        Err(error) => Err(SegmentCopyError::Refused(error)),
                    }
                }
            };
            match outcome {
                Ok((ticket, batch_end)) => (last, end) = (ticket.or(last), batch_end),
                // The replica is moving, was removed or has a new leader. The sender learns that from the metadata.
                Err(SegmentCopyError::Refused(
                    AppendError::Moved | AppendError::UnknownPartition | AppendError::NotLeader,
                )) => break,
                Err(error) => {
                    let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic()) else {
                        break;
                    };
                    tracing::warn!(
                        topic = self.context.topic_name(key),
                        partition = %key,
                        offset = end.0,
                        %error,
                        suppressed,
                        "failed to append a batch from the leader; the leader will retry"
                    );
                    break;
                }
            }
            rest = after;
        }
        self.shard.replica_log().raise_high_watermark(key, request.high_watermark);
        self.record_lag(key, request.high_watermark, end);
        if !rest.is_empty() && is_compared && is_same {
            self.tiering.note_log_matches_leader(key, epoch);
        }
        match last {
            // The leader sends batches again only after a refusal, so a partial append must not count as a success.
            _ if !rest.is_empty() => REFUSED,
            _ if closed.is_some() => (ReplicateResult::Appended(end), None),
            // The response to a request without records confirms all earlier appends, so it must wait until they are
            // durable.
            None if ends.durable < end => (
                ReplicateResult::Appended(end),
                Some(self.shard.journal().last_ticket_in(self.shard.table().lane(key))),
            ),
            last => (ReplicateResult::Appended(end), last),
        }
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
