//! Reads and changes the voter set. The controller decides which changes to make.

use std::rc::Rc;
use std::time::Duration;

use base::NodeId;
use base::io::Runtime;
use cluster::quorum::VoterChangeError;
use metadata::ReplicaKey;

use super::state::MetadataQuorum;

/// How often to check whether a voter has been removed.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long a request to unregister a broker waits for it to leave the voter set.
const VOTER_REMOVAL_TIMEOUT: Duration = Duration::from_secs(5);

impl<R: Runtime> MetadataQuorum<R> {
    /// The broker and directory id of each voter, as known to this broker. Call it on core 0.
    pub(in crate::node) fn voter_keys(&self) -> Vec<ReplicaKey> {
        let (catalog, own) = (self.context.catalog(), self.voter_status().1);
        let directory = |node| Some(catalog.image().session(node)?.directory);
        let reported = || {
            let nodes = self.voter_nodes().into_iter();
            nodes.filter_map(|node| Some(ReplicaKey { node, directory: directory(node)? })).collect()
        };
        match catalog.image().voters() {
            Some(set) => set.voters.clone(),
            None if own.is_empty() => reported(),
            None => own,
        }
    }

    /// Waits until an unregistered broker has left the voter set. After a timeout, the removal continues in the
    /// background.
    pub(in crate::node) async fn wait_for_voter_removal(self: Rc<Self>, node: NodeId) {
        let deadline = self.context.monotonic().after(VOTER_REMOVAL_TIMEOUT);
        while self.voter_nodes().contains(&node) && self.context.monotonic() < deadline {
            self.context.runtime.sleep(POLL_INTERVAL).await;
        }
    }

    pub(in crate::node) async fn change_voter_set(self: &Rc<Self>, next: Vec<ReplicaKey>) {
        let nodes: Vec<i32> = next.iter().map(|voter| voter.node.0).collect();
        let Some((started, settled)) = self.with_voter(|voter| voter.change_voters(&next)).await else {
            return;
        };
        self.log_voter_error(settled);
        match started {
            Ok(_) => tracing::info!(brokers = ?nodes, "changing the metadata quorum voters"),
            Err(VoterChangeError::NotLeader | VoterChangeError::InProgress) => {}
            Err(error) => {
                tracing::warn!(brokers = ?nodes, "failed to change the metadata quorum voters: {error}")
            }
        }
    }
}
