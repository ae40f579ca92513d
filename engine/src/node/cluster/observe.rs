//! Replicates committed metadata by long polling. Observers always fetch this way. So does a voter without a leader,
//! because it may have been removed from the voter set, or the leader may not know that it was added.
//!
//! Any broker can serve a fetch, since committed metadata is the same everywhere. The active controller is preferred
//! because it learns of commits first. Without it, the fetcher rotates through all brokers, as two observers that only
//! fetched from each other would make no progress.

use std::rc::Rc;
use std::time::Duration;

use super::metadata_response::EncodedMetadataResponse;
use super::reconnects::Reconnects;
use super::rollback::{accepts_snapshot, notify_diverged};
use super::rpc_message::RpcMessage;
use crate::base::{CoreId, Instant, NodeId};
use crate::io::Runtime;
use crate::metadata::Position;
use crate::metadata::storage::decode_snapshot;
use crate::node::control::{FetchedMetadata, ObserverProgress};
use crate::node::core::Core;
use crate::quorum::{CommittedMetadata, ELECTION_TIMEOUT_MAX, MetadataCatchUpError, QuorumMember};

/// How long a fetch waits for new metadata before it gets an empty response.
const FETCH_WAIT_MAX: Duration = Duration::from_millis(500);

/// A broker that has not responded by then is down, or cannot reach this broker.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// A voter starts fetching after this long without a leader.
const LEADERLESS_MAX: Duration = ELECTION_TIMEOUT_MAX.saturating_mul(2);

/// How often a broker logs that the quorum has no leader.
const LEADERLESS_REPORT_INTERVAL: Duration = Duration::from_secs(15);

/// The pause between attempts while there is no connection.
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// An observer that has not fetched for this long is omitted from quorum descriptions.
const OBSERVER_TTL: Duration = Duration::from_secs(10);

impl<R: Runtime> Core<R> {
    /// Fetches committed metadata from other brokers until the task is stopped.
    pub(super) async fn run_metadata_fetcher(self: Rc<Self>) {
        let (control, mut last) = (self.control(), None);
        let mut leader_seen_at = self.monotonic();
        let (mut reconnects, mut reported) = (Reconnects::default(), leader_seen_at);
        loop {
            let now = self.monotonic();
            if control.leader().is_some() {
                leader_seen_at = now;
            } else if now.since(leader_seen_at.max(reported)) >= LEADERLESS_REPORT_INTERVAL {
                reported = now;
                self.report_no_quorum();
            }
            let mut reconnected = None;
            if control.is_voter() {
                let numbered = |node| (node, self.peers.connection((node, CoreId(0))));
                reconnected =
                    reconnects.next(self.peers.connected().into_iter().map(numbered), &control.voter_nodes());
                if reconnected.is_none() && now.since(leader_seen_at) < LEADERLESS_MAX {
                    self.runtime.sleep(FETCH_WAIT_MAX).await;
                    continue;
                }
            }
            let Some(source) = reconnected.or_else(|| self.next_metadata_source(last)) else {
                self.runtime.sleep(RETRY_BACKOFF).await;
                continue;
            };
            last = Some(source);
            let request_id = control.last_request_id.get() + 1;
            control.last_request_id.set(request_id);
            control.pending_fetch.replace((request_id, None));
            let after = control.with_member(|member| member.durable_image().position()).await;
            if self.peers.send(source, RpcMessage::FetchMetadata { request_id, after }.encode()).is_err() {
                self.runtime.sleep(RETRY_BACKOFF).await;
                continue;
            }
            match self.wait_for_fetched_metadata(self.monotonic().after(RESPONSE_TIMEOUT)).await {
                Some(response) => {
                    reconnects.complete(source);
                    self.apply_fetched_metadata(source, response).await;
                }
                None if control.reported_leader.get() == Some(source) => control.reported_leader.set(None),
                None => {}
            }
        }
    }

    fn report_no_quorum(&self) {
        let ids = |nodes: Vec<NodeId>| nodes.iter().map(|node| node.0).collect::<Vec<_>>();
        let (voters, connected) = (ids(self.control().voter_nodes()), ids(self.peers.connected()));
        let remedy = no_quorum_remedy(self.node.id.0, &voters, &connected);
        tracing::error!(?voters, ?connected, "the metadata quorum has no leader: {remedy}");
    }

    /// The broker to fetch from next: the active controller, or else the connected broker after `last`.
    fn next_metadata_source(&self, last: Option<NodeId>) -> Option<NodeId> {
        let connected = self.peers.connected();
        let leader = self
            .control()
            .reported_leader
            .get()
            .filter(|leader| !self.control().is_voter() && connected.contains(leader));
        let next = || connected.iter().copied().find(|node| Some(*node) > last);
        leader.or_else(next).or(connected.first().copied())
    }

    async fn wait_for_fetched_metadata(&self, deadline: Instant) -> Option<FetchedMetadata> {
        let control = self.control();
        loop {
            let changed = control.changed.wait();
            let response = control.pending_fetch.borrow_mut().1.take();
            let now = self.monotonic();
            if response.is_some() || now >= deadline {
                return response;
            }
            self.wait_at_most(deadline.since(now), changed).await;
        }
    }

    /// Passes a fetch response to the fetching task. A response to an earlier request is dropped.
    pub(super) fn handle_fetch_metadata_response(&self, request_id: u64, response: FetchedMetadata) {
        let mut pending = self.control().pending_fetch.borrow_mut();
        if pending.0 == request_id {
            pending.1 = Some(response);
        }
        drop(pending);
        self.control().changed.notify();
    }

    async fn apply_fetched_metadata(self: &Rc<Self>, from: NodeId, response: FetchedMetadata) {
        if let CommittedMetadata::Snapshot(bytes) = &response.committed
            && !accepts_snapshot(self, || decode_snapshot(bytes).ok().map(|image| image.position()))
        {
            self.runtime.sleep(FETCH_WAIT_MAX).await;
            return;
        }
        let control = self.control();
        let mut member = control.take_member().await;
        let applied = match &mut member {
            QuorumMember::Voter(voter) => {
                let applied = voter.catch_up(response.committed).await;
                let settled = self.drive_voter(voter).await;
                if settled.is_ok() && matches!(applied, Ok(()) | Err(MetadataCatchUpError::Gap { .. })) {
                    control.election_gate.borrow_mut().note_fetched(from);
                }
                self.log_voter_error(settled);
                // A gap is harmless here: the Raft leader may have delivered the entries first.
                applied.or_else(|error| {
                    if matches!(error, MetadataCatchUpError::Gap { .. }) { Ok(()) } else { Err(error) }
                })
            }
            QuorumMember::Observer(observer) => {
                let applied = observer.apply_committed(response.committed).await;
                // Track the stall, because a broker that cannot persist metadata never learns of new leaderships.
                let since =
                    applied.is_err().then(|| control.stalled_since.get().unwrap_or_else(|| self.monotonic()));
                control.stalled_since.set(since);
                control.reported_leader.set(response.leader.filter(|leader| *leader != self.node.id));
                control.reported_voters.replace(response.voters);
                applied
            }
        };
        self.release_member(member).await;
        if let Err(error) = applied {
            if let Some(suppressed) = self.log_limiter.admit(self.monotonic()) {
                tracing::error!(suppressed, broker = from.0, %error, "failed to apply metadata fetched from another broker; retrying");
            }
            self.runtime.sleep(FETCH_WAIT_MAX).await;
        }
    }

    /// Serves another broker's fetch of the metadata committed after position `after`.
    pub(super) async fn handle_fetch_metadata(self: Rc<Self>, to: NodeId, request_id: u64, after: Position) {
        let (control, now) = (self.control(), self.monotonic());
        control.observers.borrow_mut().insert(to, ObserverProgress { end: after.index, at: now });
        let (leader, deadline) = (control.leader(), now.after(FETCH_WAIT_MAX));
        while control.applied_index.get() <= after.index
            && control.leader() == leader
            && self.monotonic() < deadline
        {
            let changed = control.changed.wait();
            self.wait_at_most(deadline.since(self.monotonic()), changed).await;
        }
        if control.with_member(|member| member.contradicts(after)).await {
            // A snapshot would silently replace the entries that the requester has committed.
            return notify_diverged(&self, to, after.index);
        }
        let missing = |member: &QuorumMember<R::Disk>| match member.committed_after(after) {
            Some(entries) => CommittedMetadata::Entries(entries),
            None => CommittedMetadata::Snapshot(control.snapshot.newer_than(after, member.durable_image())),
        };
        let committed = control.with_member(missing).await;
        let response =
            EncodedMetadataResponse::new(request_id, control.leader(), &control.voter_nodes(), &committed)
                .into_message();
        // The connection to a new broker may not be open yet. If this times out, that broker fetches elsewhere.
        let deadline = self.monotonic().after(FETCH_WAIT_MAX);
        while self.peers.send_to((to, CoreId(0)), response.clone()).is_err() && self.monotonic() < deadline {
            self.runtime.sleep(RETRY_BACKOFF).await;
        }
    }

    /// The observers that recently fetched from this broker, each with its last metadata index.
    pub(crate) fn observers(&self) -> Vec<(NodeId, u64)> {
        let (now, voting) = (self.monotonic(), self.control().voter_nodes());
        let mut observers = self.control().observers.borrow_mut();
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
    let action = if missing.len() * 2 < voters.len() {
        format!(
            "a majority is running, but a voter that was restored from a copy waits for the others. Start the missing voters {missing:?}"
        )
    } else {
        "start a majority of the voters".to_owned()
    };
    format!(
        "{action} on their data directories. If those are lost for good, stop a surviving broker and run \
         `ringlog cluster recover` on its directory"
    )
}

#[cfg(test)]
mod tests {
    use super::no_quorum_remedy;

    #[test]
    fn a_leaderless_majority_names_the_missing_voter() {
        assert!(no_quorum_remedy(1, &[1, 2, 3], &[3]).contains("Start the missing voters [2]"));
        assert!(no_quorum_remedy(1, &[1, 2, 3], &[4]).starts_with("start a majority"));
        assert!(no_quorum_remedy(1, &[1, 2, 3], &[2, 3]).starts_with("all voters are reachable"));
    }
}
