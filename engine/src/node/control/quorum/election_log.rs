//! Logs each change of the active controller, and the timeout that led to it.

use base::io::Runtime;
use cluster::quorum::{QuorumStatus, RaftRole};

use super::state::MetadataQuorum;

impl<R: Runtime> MetadataQuorum<R> {
    pub(super) fn log_election(&self, before: &QuorumStatus, after: &QuorumStatus) {
        if (before.leader, before.term) == (after.leader, after.term) || after.voters.len() == 1 {
            return;
        }

        let node_id = |status: &QuorumStatus| self.node_of(status.leader?).map(|node| node.0);
        let (is_same_term, epoch) = (before.term == after.term, after.term);

        if let Some(controller) = node_id(after) {
            // A follower forgets its leader after each failed write, and learns it again from the next heartbeat.
            if self.logged_epoch.replace(epoch) != epoch {
                tracing::info!(controller, epoch, "the metadata quorum elected an active controller");
            }
        } else if is_same_term && before.role == RaftRole::Leader {
            tracing::info!(
                epoch,
                "resigned as the active controller: most voters are silent, or a metadata write failed"
            );
        } else if is_same_term && after.role == RaftRole::Candidate {
            tracing::info!(
                controller = node_id(before),
                epoch,
                "the active controller is silent; asking the other voters for an election"
            );
        }
    }
}
