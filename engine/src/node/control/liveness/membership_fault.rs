//! Determines whether this node is a fully working member of its cluster. The node's own metadata is not enough for
//! that, because an isolated node never receives the records that fence it and shrink its ISRs.

use std::sync::atomic::Ordering;

use base::io::Runtime;
use metadata::VoterSet;

use super::state::BrokerLiveness;

/// The reason why this node is not a fully working member of the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum MembershipFault {
    /// The node is isolated, or the quorum has no leader.
    #[error(
        "this node has no contact with an active controller: check the network and that most voters are running"
    )]
    NoController,
    /// The node is fenced, or has a failure that will get it fenced.
    #[error("this node is fenced or cannot apply the cluster's metadata: see the broker log")]
    Fenced,
    /// The node's metadata directory was replaced, and the voter set still lists the previous directory.
    #[error("this node does not vote with its new metadata directory yet: see `ringlog cluster status`")]
    VotePending,
}

impl<R: Runtime> BrokerLiveness<R> {
    pub(in crate::node) fn membership_fault(&self) -> Option<MembershipFault> {
        let (node, catalog) = (&self.context.node, self.context.catalog());
        let image = catalog.image();
        if !node.has_peers(image) {
            return None;
        }
        if !self.quorum.leader().is_some_and(|leader| leader == node.id || self.is_broker_available(leader)) {
            return Some(MembershipFault::NoController);
        }
        if !image.is_live(node.id)
            || !self.is_broker_available(node.id)
            || node.is_diverged.load(Ordering::Relaxed)
        {
            return Some(MembershipFault::Fenced);
        }
        let is_joining = |set: &VoterSet| set.is_joint() && !set.outgoing.contains(&node.replica_key());
        let votes = self.quorum.is_voter() && !image.voters().is_some_and(is_joining);
        (!votes && self.quorum.voter_nodes().contains(&node.id)).then_some(MembershipFault::VotePending)
    }
}
