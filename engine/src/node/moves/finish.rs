//! Completes partition reassignments. After each metadata change, the active controller checks whether the new replicas
//! have joined the ISR, so a reassignment survives a controller failover. It also raises the replication factor of the
//! internal topics as brokers join.

use std::rc::Rc;
use std::time::Duration;

use crate::controller::{ControllerContext, complete_reassignments, raise_replication};
use crate::io::Runtime;
use crate::metadata::MetadataRecord;
use crate::node::catalog::{Catalog, OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use crate::node::cluster::change_log::ChangeCause;
use crate::node::core::Core;

/// The check interval without metadata changes, in case this broker has become the active controller.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

impl<R: Runtime> Core<R> {
    /// Advances reassignments while this broker is the active controller. Runs on core 0 until the task is stopped.
    pub(in crate::node) async fn run_reassignments(self: Rc<Self>) {
        loop {
            let metadata_applied = self.metadata_applied.wait();
            if self.leads_quorum() && !self.reassignment_records(&self.catalog()).is_empty() {
                let core = self.clone();
                let result = self
                    .change_metadata_on_core_0(ChangeCause::Reassignment, move |catalog| {
                        (core.reassignment_records(catalog), ())
                    })
                    .await;
                if let Err(error) = result {
                    tracing::warn!("failed to advance partition reassignments, retrying: {error}");
                    self.runtime.sleep(POLL_INTERVAL).await;
                }
                continue;
            }
            self.wait_at_most(POLL_INTERVAL, metadata_applied).await;
        }
    }

    fn reassignment_records(&self, catalog: &Catalog) -> Vec<MetadataRecord> {
        let context =
            ControllerContext { image: catalog.image(), settings: catalog.broker(), cores: self.node.cores };
        let finished = complete_reassignments(context);
        if !finished.is_empty() {
            return finished;
        }
        let broker = catalog.broker();
        let groups = raise_replication(context, OFFSETS_TOPIC, broker.groups.offsets_replication);
        let transactions =
            || raise_replication(context, TRANSACTIONS_TOPIC, broker.transactions.state_replication);
        groups.or_else(transactions).into_iter().collect()
    }
}
