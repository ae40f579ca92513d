//! Completes partition reassignments. After each metadata change, the active controller checks whether the new replicas
//! have joined the ISR, so a reassignment survives a controller failover. It also raises the replication factor of the
//! internal topics as brokers join.

use std::rc::Rc;
use std::time::Duration;

use crate::controller::{Context, finish_moves, raise_replication};
use crate::io::Runtime;
use crate::metadata::MetadataRecord;
use crate::node::catalog::{Catalog, OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use crate::node::cluster::changed::Cause;
use crate::node::core::Core;

/// The check interval without metadata changes, in case this broker has become the active controller.
const LOOK_EVERY: Duration = Duration::from_secs(1);

impl<R: Runtime> Core<R> {
    /// Advances reassignments while this broker is the active controller. Runs on core 0 until the task is stopped.
    pub(in crate::node) async fn tend_moves(self: Rc<Self>) {
        loop {
            let metadata_applied = self.followed.wait();
            if self.leads_quorum() && !self.next_steps(&self.catalog()).is_empty() {
                let core = self.clone();
                let result =
                    self.change_here(Cause::Moves, move |catalog| (core.next_steps(catalog), ())).await;
                if let Err(error) = result {
                    tracing::warn!("failed to advance partition reassignments, retrying: {error}");
                    self.runtime.sleep(LOOK_EVERY).await;
                }
                continue;
            }
            self.within(LOOK_EVERY, metadata_applied).await;
        }
    }

    fn next_steps(&self, catalog: &Catalog) -> Vec<MetadataRecord> {
        let context = Context { image: catalog.image(), settings: catalog.broker(), cores: self.node.cores };
        let finished = finish_moves(context);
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
