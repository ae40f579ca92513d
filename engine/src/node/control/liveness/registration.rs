//! Links a broker's registration to its metadata directory, so that a replaced or restored directory is detected.

use base::io::Runtime;
use base::{Bug, planted};
use cluster::controller::StartingDirectory;
use metadata::{Image, StartHistory};

use super::broker_sessions::RETRY_BACKOFF;
use super::state::BrokerLiveness;

impl<R: Runtime> BrokerLiveness<R> {
    /// Waits until `meta/starts` lists this incarnation, or has been removed because the disk is full. If the file
    /// lacked the registered incarnation, the next start would mistake the directory for an older backup and take the
    /// unreplicated partitions offline.
    pub(super) async fn until_start_is_recorded(&self) {
        let starts = &self.context.node.starts;
        if StartHistory::read(&self.disk).await.as_ref() == Some(starts) {
            return;
        }
        while starts.write(&self.disk).await.is_err() && StartHistory::remove(&self.disk).await.is_err() {
            self.context.runtime.sleep(RETRY_BACKOFF).await;
        }
    }

    /// On a broker-only node, waits for the cluster's first registration. That one then comes from a controller and
    /// includes its topic defaults, so this broker never creates a topic without them.
    pub(super) async fn until_cluster_is_created(&self) {
        let node = &self.context.node;
        while !node.settings.roles.is_controller()
            && !self.quorum.voter_nodes().contains(&node.id)
            && self.context.catalog().image().cluster().is_none()
        {
            self.context.wait_at_most(RETRY_BACKOFF, self.context.metadata_applied.wait()).await;
        }
    }

    /// Compares this broker's metadata directory with its registration in `image`.
    pub(super) fn starting_directory(&self, image: &Image) -> StartingDirectory {
        let own = self.context.node.replica_key();
        let registered = image.incarnation(own.node);
        StartingDirectory {
            own,
            is_rolled_back: image.session(own.node).is_some_and(|session| session.directory == own.directory)
                && self.quorum.is_rolled_back(registered)
                && !planted(Bug::TrustRestartedReplica),
            reported_index: registered.map_or(0, |incarnation| self.quorum.reported_index(incarnation)),
        }
    }

    /// Logs the local partitions in which no replica is eligible to become the leader.
    pub(super) fn log_partitions_without_candidate(&self, image: &Image) {
        let node = &self.context.node;
        let mut offline = image.unsettled_topics().flat_map(|topic| {
            let without_candidate = topic.keyed().filter(|(_, state)| {
                state.replicas.contains(&node.id) && state.isr.is_empty() && !state.holds_high_watermark()
            });
            without_candidate.map(|(key, _)| (&topic.name, key.index))
        });
        let Some((topic, partition)) = offline.next() else { return };
        let partitions = 1 + offline.count();
        tracing::error!(
            partitions,
            "partition {topic}/{partition} is offline because neither {} nor another broker is known to have all its \
             records. If a disk was not mounted, or the directory or its meta/ was restored from a copy, restart the broker \
             with the current files. To accept the loss instead, run `ringlog partition elect {topic} --partition {partition} --unclean`",
            node.data_dir
        );
    }
}
