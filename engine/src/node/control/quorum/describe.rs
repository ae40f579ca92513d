//! Describes the replication progress of the quorum's voters and observers. Only the active controller tracks this
//! progress, so other brokers forward the request to it.

use std::time::Duration;

use base::io::Runtime;
use base::{Instant, NodeId, VoterId};
use cluster::quorum::RaftRole;
use metadata::{ReplicaKey, VoterSet};

use super::replica_progress::ReplicaProgress;
use super::state::MetadataQuorum;
use crate::node::context::peers::quorum_description::{FetchTimes, QuorumContact, QuorumDescription};
use crate::node::context::peers::rpc_message::RpcMessage;

/// How long to wait for the active controller's description of the quorum. A controller that takes longer is down.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

impl<R: Runtime> MetadataQuorum<R> {
    /// Returns the active controller and its view of the quorum, or `None` if it is unreachable. Call it on core 0.
    pub(in crate::node) async fn describe_quorum(
        &self,
        is_available: impl Fn(NodeId) -> bool,
    ) -> Option<(NodeId, QuorumDescription)> {
        let own = self.context.node.id;
        let leader = self.leader()?;
        if leader == own {
            return Some((own, self.local_quorum_description(is_available)?));
        }
        let request =
            self.peers.send_request(leader, |request_id| RpcMessage::DescribeQuorum { request_id })?;
        self.wait_until(self.context.monotonic().after(RESPONSE_TIMEOUT), || request.has_response()).await;
        match request.into_response()? {
            RpcMessage::DescribeQuorumResponse { quorum, .. } => Some((leader, quorum)),
            _ => None,
        }
    }

    /// Responds to another broker's request if this broker is the active controller.
    pub(in crate::node) fn handle_describe_quorum(
        &self,
        from: NodeId,
        request_id: u64,
        is_available: impl Fn(NodeId) -> bool,
    ) {
        let Some(quorum) = self.local_quorum_description(is_available) else { return };
        // Ignore a failed send. The requester times out if the connection is down.
        let _ = self.peers.send(from, RpcMessage::DescribeQuorumResponse { request_id, quorum }.encode());
    }

    /// Records a voter's response to an append or a heartbeat, after Raft has processed it.
    pub(super) fn record_follower_response(&self, follower: VoterId) {
        let Some(status) = self.voter_status().0.filter(|status| status.role == RaftRole::Leader) else {
            return;
        };
        let end_of = |id| status.voters.iter().find(|voter| voter.id == id).map(|voter| voter.end);
        let mut followers = self.followers.borrow_mut();
        followers.retain(|id, _| end_of(*id).is_some());
        if let Some(end) = end_of(follower) {
            let progress = ReplicaProgress::after(
                followers.get(&follower),
                end,
                self.context.monotonic(),
                status.committed,
            );
            followers.insert(follower, progress);
        }
    }

    /// Describes the quorum if this broker is the active controller.
    pub(in crate::node) fn local_quorum_description(
        &self,
        is_available: impl Fn(NodeId) -> bool,
    ) -> Option<QuorumDescription> {
        let (status, voters) = self.voter_status();
        let status = status.filter(|status| status.role == RaftRole::Leader)?;
        // During joint consensus, report the outgoing voters, because every commit still needs their majority.
        let effective =
            |set: &VoterSet| if set.is_joint() { set.outgoing.clone() } else { set.voters.clone() };
        let voters = self.context.catalog().image().voters().map_or(voters, effective);
        let end = |id| status.voters.iter().find(|voter| voter.id == id).map_or(0, |voter| voter.end);
        let catalog = self.context.catalog();
        let unfenced =
            catalog.image().sessions().filter(|(_, session)| !session.is_fenced).map(|(node, _)| node);
        let unavailable = unfenced
            .filter(|node| self.context.node.has_peers(catalog.image()) && !is_available(*node))
            .collect();
        Some(QuorumDescription {
            term: status.term,
            committed: status.committed,
            voters: voters.iter().map(|voter| (*voter, end(voter.voter()))).collect(),
            observers: self.observers(),
            contact: QuorumContact { times: self.fetch_times(&voters), unavailable },
        })
    }

    fn fetch_times(&self, voters: &[ReplicaKey]) -> Vec<(NodeId, FetchTimes)> {
        let (now, now_ms) = (self.context.monotonic(), self.context.runtime.now().wall.0);
        let unix_ms = |at: Instant| now_ms - now.since(at).as_millis() as i64;
        let (followers, observers) = (self.followers.borrow(), self.observers.borrow());
        let voting = voters.iter().filter_map(|key| Some((&key.node, followers.get(&key.voter())?)));
        let observing = observers.iter().filter(|(node, _)| voters.iter().all(|key| key.node != **node));
        let others = voting.chain(observing).map(|(node, progress)| {
            (
                *node,
                FetchTimes {
                    fetched_ms: unix_ms(progress.at),
                    caught_up_ms: progress.caught_up_at.map_or(-1, unix_ms),
                },
            )
        });
        others
            .chain([(self.context.node.id, FetchTimes { fetched_ms: now_ms, caught_up_ms: now_ms })])
            .collect()
    }
}
