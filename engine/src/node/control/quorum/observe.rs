//! Replicates committed metadata by long polling. Observers always fetch this way. So does a voter without a leader,
//! because it may have been removed from the voter set, or the leader may not know that it was added.
//!
//! Any broker can serve a fetch, since committed metadata is the same everywhere. The active controller is preferred
//! because it learns of commits first. Without it, the fetcher rotates through all brokers, as two observers that only
//! fetched from each other would make no progress.

use std::rc::Rc;
use std::time::Duration;

use base::NodeId;
use base::io::Runtime;
use cluster::quorum::{CommittedMetadata, ELECTION_TIMEOUT_MAX, MetadataCatchUpError, QuorumMember};
use metadata::Position;
use metadata::storage::decode_snapshot;

use super::entry_base::has_other_base;
use super::reconnects::Reconnects;
use super::replica_progress::ReplicaProgress;
use super::state::{FetchedMetadata, MetadataQuorum};
use crate::node::context::peers::metadata_response::EncodedMetadataResponse;
use crate::node::context::peers::pending::PendingRequest;
use crate::node::context::peers::rpc_message::RpcMessage;

/// How long a fetch waits for new metadata before it gets an empty response.
const FETCH_WAIT_MAX: Duration = Duration::from_millis(500);

/// How long to wait for the response to a metadata fetch. A broker that takes longer is down, or cannot reach this
/// broker.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// A voter that has known no quorum leader for this long starts fetching metadata like an observer.
const LEADERLESS_MAX: Duration = ELECTION_TIMEOUT_MAX.saturating_mul(2);

/// How often a broker logs that it cannot reach an active controller.
const LEADERLESS_REPORT_INTERVAL: Duration = Duration::from_secs(15);

/// The pause between attempts while there is no connection.
pub(super) const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// An observer that has not fetched for this long is omitted from quorum descriptions.
const OBSERVER_TTL: Duration = Duration::from_secs(10);

impl<R: Runtime> MetadataQuorum<R> {
    /// Fetches committed metadata from other brokers until the task is stopped.
    pub(in crate::node) async fn run_metadata_fetcher(self: Rc<Self>) {
        self.confirm_metadata().await;
        let (mut last, mut witness) = (None, None);
        let mut leader_seen_at = self.context.monotonic();
        let (mut reconnects, mut reported) = (Reconnects::default(), leader_seen_at);
        loop {
            let now = self.context.monotonic();
            if self.leader().is_some() {
                leader_seen_at = now;
            } else if now.since(leader_seen_at.max(reported)) >= LEADERLESS_REPORT_INTERVAL {
                reported = now;
                self.report_no_quorum();
            }
            let mut reconnected = None;
            if self.is_voter() {
                let numbered = |node| (node, self.peers.control_connection(node));
                reconnected =
                    reconnects.next(self.peers.connected().into_iter().map(numbered), &self.voter_nodes());
                if reconnected.is_none() && now.since(leader_seen_at) < LEADERLESS_MAX {
                    self.context.runtime.sleep(FETCH_WAIT_MAX).await;
                    continue;
                }
            }

            let Some(source) = reconnected.or(witness.take()).or_else(|| self.next_metadata_source(last))
            else {
                self.reported_leader.set(None);
                self.context.runtime.sleep(RETRY_BACKOFF).await;
                continue;
            };
            last = Some(source);
            let request = self.peers.begin_request();
            let request_id = request.id();
            let after = self.with_member(|member| member.durable_image().position()).await;
            if self.peers.send(source, RpcMessage::FetchMetadata { request_id, after }.encode()).is_err() {
                self.context.runtime.sleep(RETRY_BACKOFF).await;
                continue;
            }
            match self.wait_for_fetched_metadata(request).await {
                Some(response) => {
                    reconnects.complete(source);
                    self.apply_fetched_metadata(source, after, response).await;
                }
                None if self.reported_leader.get() == Some(source) => {
                    witness = self.witness_of(source);
                    self.reported_leader.set(witness.and(Some(source)));
                }
                None => self.reported_leader.set(None),
            }
        }
    }

    fn report_no_quorum(&self) {
        // A stopping broker has closed its incoming connections, so it cannot hear from a leader.
        if self.peers.is_shut_down() {
            return;
        }

        let ids = |nodes: Vec<NodeId>| nodes.iter().map(|node| node.0).collect::<Vec<_>>();
        let (voters, connected) = (ids(self.voter_nodes()), ids(self.peers.connected()));
        let remedy = no_quorum_remedy(self.context.node.id.0, &voters, &connected);
        tracing::error!(?voters, ?connected, "this broker cannot reach an active controller: {remedy}");
    }

    /// The broker to fetch from next: the active controller, or else the connected broker after `last`.
    fn next_metadata_source(&self, last: Option<NodeId>) -> Option<NodeId> {
        let connected = self.peers.connected();
        let leader =
            self.reported_leader.get().filter(|leader| !self.is_voter() && connected.contains(leader));
        let next = || connected.iter().copied().find(|node| Some(*node) > last);
        leader.or_else(next).or(connected.first().copied())
    }

    /// Another voter that an observer can ask about a silent active controller. A controller that only waits for its
    /// disk serves no fetches, but keeps sending heartbeats to the voters.
    fn witness_of(&self, controller: NodeId) -> Option<NodeId> {
        let (outgoing, incoming) = (self.peers.connected(), self.peers.incoming_brokers());
        let is_connected = |node: &NodeId| outgoing.contains(node) && incoming.contains(node);
        if self.is_voter() || !is_connected(&controller) {
            return None;
        }

        // The voter after the controller continues the rotation, so no silent broker is asked twice.
        let others = self.voter_nodes().into_iter().filter(|voter| *voter != controller);
        others.filter(is_connected).min_by_key(|voter| (*voter < controller, *voter))
    }

    pub(super) async fn wait_for_fetched_metadata(
        &self,
        request: PendingRequest<'_>,
    ) -> Option<FetchedMetadata> {
        self.wait_until(self.context.monotonic().after(RESPONSE_TIMEOUT), || request.has_response()).await;
        match request.into_response()? {
            RpcMessage::FetchMetadataResponse { leader, voters, committed, .. } => {
                Some(FetchedMetadata { leader, voters, committed })
            }
            _ => None,
        }
    }

    async fn apply_fetched_metadata(
        self: &Rc<Self>,
        from: NodeId,
        after: Position,
        response: FetchedMetadata,
    ) {
        let is_refused = match &response.committed {
            CommittedMetadata::Snapshot(bytes) => decode_snapshot(bytes)
                .is_ok_and(|image| !self.accepts_snapshot(from, response.voters.contains(&from), &image)),
            CommittedMetadata::Entries(entries) => {
                let is_other =
                    self.with_member(|member| has_other_base(member.durable_image(), after, entries)).await;
                if let Some(last) = entries.last().filter(|_| is_other) {
                    self.report_other_history(from, last.position.index, &[]);
                }
                is_other
            }
        };
        if is_refused {
            if !self.is_voter() {
                // Otherwise this observer could keep fetching from a former active controller that no longer votes.
                self.reported_leader.set(response.leader.filter(|leader| *leader != self.context.node.id));
            }
            self.context.runtime.sleep(FETCH_WAIT_MAX).await;
            return;
        }
        let mut member = self.take_member().await;
        let applied = match &mut member {
            QuorumMember::Voter(voter) => {
                let applied = voter.catch_up(response.committed).await;
                let settled = self.drive_voter(voter).await;
                if settled.is_ok() && matches!(applied, Ok(()) | Err(MetadataCatchUpError::Gap { .. })) {
                    self.election_gate.borrow_mut().note_fetched(from);
                }
                self.log_voter_error(settled);
                // A gap is harmless here: the Raft leader may have delivered the entries first.
                applied.or_else(|error| {
                    if matches!(error, MetadataCatchUpError::Gap { .. }) { Ok(()) } else { Err(error) }
                })
            }
            QuorumMember::Observer(observer) => {
                let applied = observer.apply_committed(response.committed).await;
                // Record since when storing the metadata has been failing. Such a broker never learns that it has
                // become the leader of further partitions.
                let since = applied
                    .is_err()
                    .then(|| self.stalled_since.get().unwrap_or_else(|| self.context.monotonic()));
                self.stalled_since.set(since);
                self.reported_leader.set(response.leader.filter(|leader| *leader != self.context.node.id));
                self.reported_voters.replace(response.voters);
                applied
            }
        };
        self.release_member(member).await;
        if let Err(error) = applied {
            if let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic()) {
                tracing::error!(suppressed, broker = from.0, %error, "failed to apply metadata fetched from another broker; retrying");
            }
            self.context.runtime.sleep(FETCH_WAIT_MAX).await;
        }
    }

    /// Serves another broker's fetch of the metadata committed after position `after`.
    pub(in crate::node) async fn handle_fetch_metadata(
        self: Rc<Self>,
        to: NodeId,
        request_id: u64,
        after: Position,
    ) {
        let now = self.context.monotonic();
        let progress = ReplicaProgress::after(
            self.observers.borrow().get(&to),
            after.index,
            now,
            self.applied_index.get(),
        );
        self.observers.borrow_mut().insert(to, progress);
        self.wait_until(now.after(RESPONSE_TIMEOUT), || self.is_confirmed()).await;
        if !self.is_confirmed() {
            return;
        }
        let (leader, deadline) = (self.leader(), now.after(FETCH_WAIT_MAX));
        while !self.is_published(after.index.saturating_add(1))
            && self.leader() == leader
            && self.context.monotonic() < deadline
        {
            let changed = self.changed.wait();
            self.context.wait_at_most(deadline.since(self.context.monotonic()), changed).await;
        }
        if self.with_member(|member| member.contradicts(after)).await {
            if self.leader() == Some(to) {
                // The requester is the active controller, so this broker's metadata is the side that has diverged.
                // The controller cannot detect that itself while its log is the shorter one.
                self.handle_diverged(to, self.applied_index.get());
            }
            // The requester's committed metadata contradicts this log. Do not send a snapshot, because it would
            // silently replace the requester's committed entries.
            return self.notify_diverged(to, after.index);
        }
        let missing = |member: &QuorumMember<R::Disk>| match member.committed_after(after) {
            Some(entries) => CommittedMetadata::Entries(entries),
            None => CommittedMetadata::Snapshot(self.snapshot.newer_than(after, member.durable_image())),
        };
        let committed = self.with_member(missing).await;
        let response =
            EncodedMetadataResponse::new(request_id, self.leader(), &self.voter_nodes(), &committed)
                .into_message();
        // Retry for a while, because the connection to a new broker may not be open yet. If this times out, the
        // requester fetches from another broker.
        let deadline = self.context.monotonic().after(FETCH_WAIT_MAX);
        while self.peers.send(to, response.clone()).is_err() && self.context.monotonic() < deadline {
            self.context.runtime.sleep(RETRY_BACKOFF).await;
        }
    }

    /// The observers that recently fetched from this broker, each with its last metadata index.
    pub(super) fn observers(&self) -> Vec<(NodeId, u64)> {
        let (now, voting) = (self.context.monotonic(), self.voter_nodes());
        let mut observers = self.observers.borrow_mut();
        observers.retain(|node, progress| now.since(progress.at) < OBSERVER_TTL && !voting.contains(node));
        observers.iter().map(|(node, progress)| (*node, progress.end)).collect()
    }
}

fn no_quorum_remedy(own: i32, voters: &[i32], connected: &[i32]) -> String {
    let missing: Vec<_> =
        voters.iter().filter(|voter| **voter != own && !connected.contains(voter)).collect();
    if missing.is_empty() && !voters.is_empty() {
        return "all voters are reachable from this broker; check their logs and the connections between them".to_owned();
    }

    if missing.len() * 2 < voters.len() {
        return format!(
            "a majority is running, but it is overloaded, or includes a voter that was restored from a copy and waits for the \
             others. Start the missing voters {missing:?} on their data directories"
        );
    }

    // The other voters may have a controller that only this broker cannot reach.
    "check the network to the other voters, and start those that are down on their data directories"
        .to_owned()
}

#[cfg(test)]
mod tests {
    use super::no_quorum_remedy;

    #[test]
    fn report_of_a_leaderless_quorum_names_the_missing_voter() {
        assert!(no_quorum_remedy(1, &[1, 2, 3], &[3]).contains("Start the missing voters [2]"));
        assert!(no_quorum_remedy(1, &[1, 2, 3], &[4]).starts_with("check the network"));
        assert!(no_quorum_remedy(1, &[1, 2, 3], &[2, 3]).starts_with("all voters are reachable"));
    }
}
