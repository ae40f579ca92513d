//! Completes partition reassignments. After each metadata change, the active controller checks whether the new replicas
//! have joined the ISR, so a reassignment survives a controller failover. It also raises the replication factor of the
//! internal topics as brokers join.

use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use cluster::controller::{ControllerContext, complete_reassignments, live_brokers, raise_replication};
use metadata::{Broker, Image, MetadataRecord};

use super::state::ClusterController;
use crate::node::context::catalog::{Catalog, OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use crate::node::control::liveness::planned_change::MaySucceed;
use crate::node::control::quorum::change_log::ChangeCause;

/// How often reassignments are checked while the metadata does not change. Polling is needed because this broker may
/// have become the active controller.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

impl<R: Runtime> ClusterController<R> {
    /// Advances reassignments. Runs on core 0 until the task is stopped.
    pub(in crate::node) async fn run_reassignments(self: Rc<Self>) {
        loop {
            let metadata_applied = self.context.metadata_applied.wait();
            let change = |catalog: &Catalog, _: MaySucceed<'_>| self.reassignment_records(catalog);
            if !self.reassignment_records(&self.context.catalog()).is_empty() {
                if let Err(error) =
                    self.liveness.commit_planned_change(ChangeCause::Reassignment, &change).await
                {
                    tracing::warn!("failed to advance partition reassignments, retrying: {error}");
                    self.context.runtime.sleep(POLL_INTERVAL).await;
                }
                continue;
            }
            self.context.wait_at_most(POLL_INTERVAL, metadata_applied).await;
        }
    }

    /// Returns whether this node is responsible for raising the replication factor of the internal topics. Normally
    /// the active controller is. A dedicated controller usually lacks the broker settings for those topics, so the
    /// first live broker takes its place.
    fn sizes_internal_topics(&self, image: &Image) -> bool {
        let controller = self.quorum.leader().and_then(|leader| image.broker(leader));
        if controller.is_some_and(Broker::is_dedicated_controller) {
            return live_brokers(image).next() == Some(self.context.node.id);
        }
        self.quorum.is_leader() && self.context.node.settings.roles.is_broker()
    }

    fn reassignment_records(&self, catalog: &Catalog) -> Vec<MetadataRecord> {
        let context = ControllerContext {
            image: catalog.image(),
            settings: catalog.broker(),
            cores: self.context.node.cores,
        };
        let finished = if self.quorum.is_leader() { complete_reassignments(context) } else { Vec::new() };
        if !finished.is_empty() || !self.sizes_internal_topics(catalog.image()) {
            return finished;
        }
        let broker = catalog.broker();
        let groups = raise_replication(context, OFFSETS_TOPIC, broker.groups.offsets_replication);
        let transactions =
            || raise_replication(context, TRANSACTIONS_TOPIC, broker.transactions.state_replication);
        groups.or_else(transactions).into_iter().collect()
    }
}
