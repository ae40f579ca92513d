//! Decides for `ringlog cluster status` whether the quorum can afford to lose another node.

use std::time::Duration;

use base::NodeId;
use base::io::Runtime;
use metadata::{Image, VoterSet};

use super::state::MetadataQuorum;
use crate::node::context::peers::quorum_description::QuorumDescription;

/// How long a check waits for the voters to respond, and for this broker to apply the committed metadata.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// The delay between two checks of the quorum. It is half of the Raft heartbeat interval.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A problem with the metadata quorum that makes it unsafe to stop another node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(in crate::node) enum QuorumProblem {
    #[error("broker {} has stale metadata: see its log, or ask another broker", .0.0)]
    StaleMetadata(NodeId),
    #[error("the active controller {} resigned or stopped responding: check again", .0.0)]
    ControllerLost(NodeId),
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
    /// Returns the problems of the metadata quorum, starting from the description that `leader` has just returned.
    /// Each voter must respond to the leader again after that description, because a voter that was isolated a moment
    /// ago still looks connected.
    ///
    /// Also waits until this broker has applied the committed metadata, so that the client's next Metadata request
    /// cannot show a replica in an ISR that the replica has already left.
    pub(in crate::node) async fn check_health(
        &self,
        leader: NodeId,
        mut quorum: QuorumDescription,
        is_available: impl Fn(NodeId) -> bool,
    ) -> Vec<QuorumProblem> {
        let deadline = self.context.monotonic().after(CHECK_TIMEOUT);
        let started_ms = quorum.times_of(leader).map_or(i64::MAX, |times| times.caught_up_ms);
        loop {
            if !self.context.node.read_only && !self.wait_for_metadata_index(quorum.committed, deadline).await
            {
                return vec![QuorumProblem::StaleMetadata(self.context.node.id)];
            }
            let catalog = self.context.catalog();
            let problems = find_problems(catalog.image(), leader, &quorum, started_ms);
            let may_respond = problems.iter().any(|problem| matches!(problem, QuorumProblem::VoterLags(node) if catalog.image().is_live(*node) && !problems.contains(&QuorumProblem::Unavailable(*node))));
            if !may_respond || self.context.monotonic() >= deadline {
                return problems;
            }
            self.context.runtime.sleep(POLL_INTERVAL).await;
            match self.describe_quorum(&is_available).await {
                Some((current, next)) if current == leader => quorum = next,
                _ => return vec![QuorumProblem::ControllerLost(leader)],
            }
        }
    }
}

fn find_problems(
    image: &Image,
    leader: NodeId,
    quorum: &QuorumDescription,
    started_ms: i64,
) -> Vec<QuorumProblem> {
    let unavailable = quorum.contact.unavailable.iter();
    let mut problems: Vec<_> = unavailable.copied().map(QuorumProblem::Unavailable).collect();
    if image.voters().is_some_and(VoterSet::is_joint) {
        problems.push(QuorumProblem::VotersChanging);
    }
    for (voter, _) in quorum.voters.iter().filter(|(voter, _)| voter.node != leader) {
        let is_caught_up = quorum.times_of(voter.node).is_some_and(|times| times.caught_up_ms > started_ms);
        if image.session(voter.node).is_some_and(|session| session.directory != voter.directory) {
            problems.push(QuorumProblem::DirectoryReplaced(voter.node));
        } else if !is_caught_up {
            problems.push(QuorumProblem::VoterLags(voter.node));
        }
    }
    problems
}
