//! Describes the progress of the quorum's voters and observers. Only the active controller tracks it, so other brokers
//! forward the request.

use std::rc::Rc;
use std::time::Duration;

use super::state::MetadataQuorum;
use crate::base::NodeId;
use crate::io::Runtime;
use crate::metadata::VoterSet;
use crate::node::peers::rpc_message::{QuorumDescription, RpcMessage};
use crate::quorum::RaftRole;

/// A controller that has not responded by then is down, or too old to support the request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

impl<R: Runtime> MetadataQuorum<R> {
    /// Returns the active controller and its view of the quorum, or `None` if it is unreachable. Call it on core 0.
    pub(in crate::node) async fn describe_quorum(self: Rc<Self>) -> Option<(NodeId, QuorumDescription)> {
        let own = self.context.node.id;
        let leader = self.leader()?;
        if leader == own {
            return Some((own, self.local_quorum_description()?));
        }
        let request =
            self.peers.send_request(leader, |request_id| RpcMessage::DescribeQuorum { request_id })?;
        self.wait_until(self.context.monotonic().after(RESPONSE_TIMEOUT), || request.has_response()).await;
        match request.into_response()? {
            RpcMessage::DescribeQuorumResponse { quorum, .. } => Some((leader, quorum)),
            _ => None,
        }
    }

    /// Describes the quorum if this broker is the active controller.
    pub(in crate::node) fn local_quorum_description(&self) -> Option<QuorumDescription> {
        let (status, voters) = self.voter_status();
        let status = status.filter(|status| status.role == RaftRole::Leader)?;
        // During joint consensus, report the outgoing voters, because every commit still needs their majority.
        let effective =
            |set: &VoterSet| if set.is_joint() { set.outgoing.clone() } else { set.voters.clone() };
        let voters = self.context.catalog().image().voters().map_or(voters, effective).into_iter();
        let end = |id| status.voters.iter().find(|voter| voter.id == id).map_or(0, |voter| voter.end);
        Some(QuorumDescription {
            term: status.term,
            committed: status.committed,
            voters: voters.map(|voter| (voter, end(voter.voter()))).collect(),
            observers: self.observers(),
        })
    }
}
