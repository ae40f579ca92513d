//! Decides for `ringlog cluster status` whether the quorum can afford to lose another node.

use std::time::Duration;

use super::state::MetadataQuorum;
use crate::base::NodeId;
use crate::io::Runtime;
use crate::metadata::{Image, VoterSet};
use crate::node::peers::quorum_description::QuorumDescription;

/// Voters respond to ten heartbeats per second, so this tolerates a slow flush but not a stuck voter.
const VOTER_LAG_MS_MAX: i64 = 3000;

/// How long a health check waits for this broker to apply the metadata that the active controller has committed.
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// A reason not to stop another node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(in crate::node) enum QuorumProblem {
    #[error("broker {} has stale metadata: see its log, or ask another broker", .0.0)]
    StaleMetadata(NodeId),
    #[error("the voter set is changing: wait for the change to complete")]
    VotersChanging,
    #[error("node {} is disconnected from the active controller, or its disk has failed: see its log", .0.0)]
    Unavailable(NodeId),
    #[error("voter {} has a new metadata directory and does not vote yet: wait, and uncordon it if it is cordoned", .0.0)]
    DirectoryReplaced(NodeId),
    #[error("voter {} has not caught up with the metadata log: start it, or see its log", .0.0)]
    VoterLags(NodeId),
}

impl<R: Runtime> MetadataQuorum<R> {
    /// Checks the description that `leader` gave. It first waits for the metadata that was committed by then, so that the
    /// client's next Metadata request cannot show a replica in an ISR that it has already left.
    pub(in crate::node) async fn check_health(
        &self,
        leader: NodeId,
        quorum: &QuorumDescription,
    ) -> Vec<QuorumProblem> {
        let deadline = self.context.monotonic().after(APPLY_TIMEOUT);
        if !self.context.node.read_only && !self.wait_for_metadata_index(quorum.committed, deadline).await {
            return vec![QuorumProblem::StaleMetadata(self.context.node.id)];
        }
        find_problems(self.context.catalog().image(), leader, quorum)
    }
}

fn find_problems(image: &Image, leader: NodeId, quorum: &QuorumDescription) -> Vec<QuorumProblem> {
    let unavailable = quorum.contact.iter().flat_map(|contact| &contact.unavailable);
    let mut problems: Vec<_> = unavailable.copied().map(QuorumProblem::Unavailable).collect();
    if image.voters().is_some_and(VoterSet::is_joint) {
        problems.push(QuorumProblem::VotersChanging);
    }
    let caught_up_ms = |node| quorum.times_of(node).map(|times| times.caught_up_ms).filter(|ms| *ms >= 0);
    for (voter, end) in quorum.voters.iter().filter(|(voter, _)| voter.node != leader) {
        let is_caught_up = match caught_up_ms(leader) {
            Some(now_ms) => caught_up_ms(voter.node).is_some_and(|ms| now_ms - ms <= VOTER_LAG_MS_MAX),
            // The active controller runs a release that reports no times.
            None => *end >= quorum.committed,
        };
        if image.session(voter.node).is_some_and(|session| session.directory != voter.directory) {
            problems.push(QuorumProblem::DirectoryReplaced(voter.node));
        } else if !is_caught_up {
            problems.push(QuorumProblem::VoterLags(voter.node));
        }
    }
    problems
}
