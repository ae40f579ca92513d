//! The active controller raises the metadata version once every broker supports the latest version.
//!
//! The version must be raised in advance. Records with eligible leader replicas (ELR) are written while brokers are
//! down, when those brokers can no longer be asked which version they support.

use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{Instant, NodeId};
use cluster::controller::{METADATA_VERSION_MAX, cluster_upgrade_records, metadata_version};

use super::state::ClusterController;
use crate::node::context::limits::ROLLBACK_WINDOW;
use crate::node::control::quorum::change_log::ChangeCause;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Decides when to raise the version.
#[derive(Default)]
struct UpgradeTimer {
    /// Whether the current release formed the cluster. Such a cluster needs no time for a rollback.
    is_new_cluster: bool,
    supported_since: Option<Instant>,
}

impl UpgradeTimer {
    /// Whether to raise the metadata version now. `is_forming` marks a new cluster, which skips the rollback window.
    /// `versions` has one entry per broker, `None` for a broker that is not connected.
    fn is_due(&mut self, now: Instant, is_forming: bool, versions: &[Option<u8>]) -> bool {
        let has_older = versions.iter().flatten().any(|version| *version < METADATA_VERSION_MAX);
        self.is_new_cluster = (self.is_new_cluster || is_forming) && !has_older;
        if has_older || versions.contains(&None) {
            self.supported_since = None;
            return false;
        }
        self.is_new_cluster || now.since(*self.supported_since.get_or_insert(now)) >= ROLLBACK_WINDOW
    }
}

impl<R: Runtime> ClusterController<R> {
    /// Raises the metadata version once all brokers support the latest one. Runs on core 0 until that version is in
    /// effect.
    pub(in crate::node) async fn upgrade_metadata(self: Rc<Self>) {
        let mut timer = UpgradeTimer::default();
        loop {
            let metadata_applied = self.context.metadata_applied.wait();
            let image = self.context.catalog().image().clone();
            if metadata_version(&image) >= METADATA_VERSION_MAX.into() || self.context.node.read_only {
                return;
            }
            // Include the voters, because initial voters read the metadata before they register as brokers.
            let brokers = image.brokers().map(|(node, _)| node).chain(self.quorum.voter_nodes());
            let is_peer = |node: &NodeId| *node != self.context.node.id;
            let versions: Vec<_> = brokers.filter(is_peer).map(|node| self.peers.protocol_of(node)).collect();
            let is_forming =
                self.quorum.is_leader() && (image.sessions().len() <= 1 || image.topics().len() == 0);
            let is_due = timer.is_due(self.context.monotonic(), is_forming, &versions);
            if is_due && self.quorum.is_leader() && image.sessions().len() > 1 {
                let raised = self.quorum.commit_change(ChangeCause::Requested, |catalog| {
                    (cluster_upgrade_records(catalog.image(), METADATA_VERSION_MAX), ())
                });
                match raised.await {
                    Ok(()) => tracing::info!(
                        version = METADATA_VERSION_MAX,
                        "raised the metadata version; brokers can no longer be downgraded"
                    ),
                    Err(error) => tracing::warn!(%error, "failed to raise the metadata version; retrying"),
                }
            }
            let until_tick = self.context.monotonic().until_tick(POLL_INTERVAL);
            self.context.wait_at_most(until_tick, metadata_applied).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEW: Option<u8> = Some(METADATA_VERSION_MAX);

    #[test]
    fn a_new_cluster_is_upgraded_as_soon_as_all_brokers_are_connected() {
        let mut timer = UpgradeTimer::default();
        assert!(!timer.is_due(Instant(0), true, &[NEW, None]));
        assert!(timer.is_due(Instant(0), false, &[NEW, NEW]));
    }

    #[test]
    fn an_older_or_absent_broker_restarts_the_rollback_window() {
        let at = |windows| Instant(0).after(ROLLBACK_WINDOW * windows);
        let mut timer = UpgradeTimer::default();
        assert!(!timer.is_due(at(0), true, &[NEW, Some(3)]));
        assert!(!timer.is_due(at(1), false, &[NEW, NEW]));
        assert!(!timer.is_due(at(2), false, &[NEW, None]));
        assert!(!timer.is_due(at(3), false, &[NEW, NEW]));
        assert!(timer.is_due(at(4), false, &[NEW, NEW]));
    }
}
