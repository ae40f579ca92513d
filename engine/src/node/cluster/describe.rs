//! Describes the progress of the quorum's voters and observers. Only the active controller tracks it, so other brokers
//! forward the request.

use std::rc::Rc;
use std::time::Duration;

use super::word::{Described, Word};
use crate::base::NodeId;
use crate::io::Runtime;
use crate::metadata::VoterSet;
use crate::node::core::Core;
use crate::quorum::Role;

/// A controller that has not responded by then is down, or too old to support the request.
const ANSWERED_WITHIN: Duration = Duration::from_secs(1);

impl<R: Runtime> Core<R> {
    /// Returns the active controller and its view of the quorum, or `None` if it is unreachable. Call it on core 0.
    pub(crate) async fn describe_quorum(self: Rc<Self>) -> Option<(NodeId, Described)> {
        let (control, own) = (self.control(), self.node.id);
        let leader = control.leader()?;
        if leader == own {
            return Some((own, self.described_here()?));
        }
        let request_id = control.questions.get() + 1;
        control.questions.set(request_id);
        self.peers.send(leader, Word::Describe { question: request_id }.encode()).ok()?;
        control.described.borrow_mut().insert(request_id, None);
        let deadline = self.monotonic().after(ANSWERED_WITHIN);
        loop {
            let changed = control.news.wait();
            let has_response = control.described.borrow().get(&request_id).is_some_and(Option::is_some);
            let now = self.monotonic();
            if has_response || now >= deadline {
                break;
            }
            self.within(deadline.since(now), changed).await;
        }
        let description = control.described.borrow_mut().remove(&request_id).flatten();
        description.map(|quorum| (leader, quorum))
    }

    /// Describes the quorum if this broker is the active controller.
    pub(super) fn described_here(&self) -> Option<Described> {
        let (status, voters) = self.control().quorum();
        let status = status.filter(|status| status.role == Role::Leader)?;
        // During joint consensus, report the outgoing voters, because every commit still needs their majority.
        let effective =
            |set: &VoterSet| if set.is_joint() { set.outgoing.clone() } else { set.voters.clone() };
        let voters = self.catalog().image().voters().map_or(voters, effective).into_iter();
        let end = |id| status.voters.iter().find(|voter| voter.id == id).map_or(0, |voter| voter.end);
        Some(Described {
            term: status.term,
            committed: status.committed,
            voters: voters.map(|voter| (voter, end(voter.voter()))).collect(),
            observers: self.observers(),
        })
    }

    pub(super) fn take_description(&self, request_id: u64, quorum: Described) {
        if let Some(slot) = self.control().described.borrow_mut().get_mut(&request_id) {
            *slot = Some(quorum);
        }
        self.control().news.notify();
    }
}
