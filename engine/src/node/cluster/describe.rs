//! Describes the progress of the quorum's voters and observers. Only the active controller tracks it, so other brokers
//! forward the request.

use std::rc::Rc;
use std::time::Duration;

use super::rpc_message::{QuorumDescription, RpcMessage};
use crate::base::NodeId;
use crate::io::Runtime;
use crate::metadata::VoterSet;
use crate::node::core::Core;
use crate::quorum::RaftRole;

/// A controller that has not responded by then is down, or too old to support the request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

impl<R: Runtime> Core<R> {
    /// Returns the active controller and its view of the quorum, or `None` if it is unreachable. Call it on core 0.
    pub(crate) async fn describe_quorum(self: Rc<Self>) -> Option<(NodeId, QuorumDescription)> {
        let (control, own) = (self.control(), self.node.id);
        let leader = control.leader()?;
        if leader == own {
            return Some((own, self.local_quorum_description()?));
        }
        let request_id = control.last_request_id.get() + 1;
        control.last_request_id.set(request_id);
        self.peers.send(leader, RpcMessage::DescribeQuorum { request_id }.encode()).ok()?;
        control.pending_describes.borrow_mut().insert(request_id, None);
        let deadline = self.monotonic().after(RESPONSE_TIMEOUT);
        loop {
            let changed = control.changed.wait();
            let has_response =
                control.pending_describes.borrow().get(&request_id).is_some_and(Option::is_some);
            let now = self.monotonic();
            if has_response || now >= deadline {
                break;
            }
            self.wait_at_most(deadline.since(now), changed).await;
        }
        let description = control.pending_describes.borrow_mut().remove(&request_id).flatten();
        description.map(|quorum| (leader, quorum))
    }

    /// Describes the quorum if this broker is the active controller.
    pub(super) fn local_quorum_description(&self) -> Option<QuorumDescription> {
        let (status, voters) = self.control().quorum();
        let status = status.filter(|status| status.role == RaftRole::Leader)?;
        // During joint consensus, report the outgoing voters, because every commit still needs their majority.
        let effective =
            |set: &VoterSet| if set.is_joint() { set.outgoing.clone() } else { set.voters.clone() };
        let voters = self.catalog().image().voters().map_or(voters, effective).into_iter();
        let end = |id| status.voters.iter().find(|voter| voter.id == id).map_or(0, |voter| voter.end);
        Some(QuorumDescription {
            term: status.term,
            committed: status.committed,
            voters: voters.map(|voter| (voter, end(voter.voter()))).collect(),
            observers: self.observers(),
        })
    }

    pub(super) fn handle_describe_quorum_response(&self, request_id: u64, quorum: QuorumDescription) {
        if let Some(slot) = self.control().pending_describes.borrow_mut().get_mut(&request_id) {
            *slot = Some(quorum);
        }
        self.control().changed.notify();
    }
}
