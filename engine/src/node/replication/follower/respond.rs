//! Sends a follower's replication responses once the appended batches are as durable as their topics require.

use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{Bug, Offset, planted};
use bytes::Bytes;
use cluster::replica::{ReplicateResponse, ReplicateResult};
use storage::journal::Lane;
use storage::shard::{DeleteRecords, Ticket};

use super::state::{Follower, LeaderOffsets, PendingReplicateResponse};
use crate::node::context::measure::refusal::RefusalCause;
use crate::node::context::peers::queues::PeerCore;
use crate::node::context::peers::rpc_message::RpcMessage;

/// How long a response waits for a connection to the leader. By then the leader has timed out the request.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);

/// The delay between attempts to send a response.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

impl<R: Runtime> Follower<R> {
    /// Sends the response to a fully applied request, or queues it until its batches are durable.
    pub(super) fn respond_when_durable(self: &Rc<Self>, peer: PeerCore, pending: PendingReplicateResponse) {
        let durable = if planted(Bug::CountUnflushed) { Ticket::MAX } else { self.shard.durable() };
        let ready = self.pending_responses.borrow_mut().push(pending.ticket, (peer, pending), durable);
        if let Some((peer, pending)) = ready {
            self.finish_replicate_response(peer, pending);
        }
    }

    /// Sends the queued replication responses whose batches have become durable.
    pub(in crate::node) fn send_durable_responses(self: &Rc<Self>) {
        let durable = self.shard.durable();
        let next = || self.pending_responses.borrow_mut().pop(durable);
        while let Some((peer, pending)) = next() {
            self.finish_replicate_response(peer, pending);
        }
    }

    fn finish_replicate_response(
        self: &Rc<Self>,
        peer: PeerCore,
        PendingReplicateResponse { response, ticket, leader_offsets }: PendingReplicateResponse,
    ) {
        // Check only the journal for durable topics, because a shutdown changes the sequence numbers of the journal
        // for relaxed topics.
        assert!(
            self.shard.durable().sequence(Lane::Durable) >= ticket.sequence(Lane::Durable)
                || planted(Bug::CountUnflushed),
            "acknowledged replicated batches before their flush"
        );
        let deletions: Vec<_> =
            leader_offsets.iter().filter_map(|offsets| self.apply_leader_offsets(offsets)).collect();
        if deletions.is_empty() {
            self.send_replicate_response(peer, response);
        } else {
            self.context.runtime.spawn(self.clone().delete_then_respond(peer, response, deletions));
        }
    }

    /// Adopts the leader's high watermark. Returns the record deletion that would advance the local log start offset
    /// to the leader's, capped at the local high watermark.
    fn apply_leader_offsets(&self, offsets: &LeaderOffsets) -> Option<DeleteRecords> {
        let key = offsets.key;
        self.shard.replica_log().raise_high_watermark(key, offsets.high_watermark);
        let ends = self.shard.replica_log().replica_offsets(key)?;
        let before = offsets.log_start.min(ends.high_watermark);
        (before > ends.log_start && !planted(Bug::KeepDeleted))
            .then_some(DeleteRecords { key, before: Some(before) })
    }

    /// Deletes records before responding, because the leader treats the response as confirmation of the deletion.
    async fn delete_then_respond(
        self: Rc<Self>,
        peer: PeerCore,
        mut response: ReplicateResponse,
        deletions: Vec<DeleteRecords>,
    ) {
        let outcomes = self.shard.retention().delete_records(&deletions).await;
        for (deletion, _) in deletions.iter().zip(outcomes).filter(|(_, outcome)| outcome.is_err()) {
            response
                .partitions
                .iter_mut()
                .filter(|entry| entry.key == deletion.key)
                .for_each(|entry| entry.result = self.refuse(RefusalCause::Storage));
        }
        self.send_replicate_response(peer, response);
    }

    fn send_replicate_response(self: &Rc<Self>, peer: PeerCore, mut response: ReplicateResponse) {
        for entry in response.partitions.iter_mut().filter(|_| !planted(Bug::CountUnflushed)) {
            // Never report an offset beyond the end of this request, even if more is durable by now. The leader's log
            // may differ beyond that point.
            let durable =
                self.shard.replica_log().replica_offsets(entry.key).map_or(Offset::ZERO, |ends| ends.durable);
            if let ReplicateResult::Appended(end) = &mut entry.result {
                *end = durable.min(*end);
            }
        }
        for entry in
            response.partitions.iter().filter(|entry| matches!(entry.result, ReplicateResult::Ahead(_)))
        {
            if let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic()) {
                tracing::warn!(
                    topic = self.context.topic_name(entry.key),
                    partition = %entry.key,
                    suppressed,
                    "refused to truncate committed records that the leader lacks"
                );
            }
        }
        let message = RpcMessage::ReplicateResponse(response);
        if self.peers.send_data_response(peer, message.encode()).is_err() {
            self.context.runtime.spawn(self.clone().retry_replicate_response(peer, message.encode()));
        }
    }

    async fn retry_replicate_response(self: Rc<Self>, peer: PeerCore, bytes: Bytes) {
        let deadline = self.context.monotonic().after(SEND_TIMEOUT);
        loop {
            // Try to connect first. No connection exists if the leader was missing from the local metadata when its
            // request arrived.
            self.peers.connect_to_peer(peer);
            self.context.runtime.sleep(RETRY_INTERVAL).await;
            if self.peers.send_data_response(peer, bytes.clone()).is_ok()
                || self.context.monotonic() >= deadline
            {
                return;
            }
        }
    }
}
