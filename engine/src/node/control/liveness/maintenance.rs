//! The active controller moves leadership off brokers in [maintenance mode](is_in_maintenance).

use std::rc::Rc;
use std::time::Duration;

use base::NodeId;
use base::io::Runtime;
use cluster::controller::{handover_records, is_in_maintenance, returning_leader_records};
use metadata::Image;

use super::planned_change::{ChangeProgress, MaySucceed};
use super::state::BrokerLiveness;
use crate::node::context::catalog::Catalog;
use crate::node::control::quorum::change_log::ChangeCause;

/// How often the active controller checks the brokers in maintenance mode. Polling is needed because a new leader can
/// become available without a metadata change.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The minimum time between attempts to transfer the quorum leadership. It is long because a failed transfer blocks
/// metadata changes for an election timeout.
const TRANSFER_BACKOFF: Duration = Duration::from_secs(10);

/// How long the request that ends maintenance mode waits for the drains of the interim leaders. The periodic preferred
/// leader election makes up for those that take longer.
const RETURN_TIME_MAX: Duration = Duration::from_secs(10);

impl<R: Runtime> BrokerLiveness<R> {
    /// Moves leadership off brokers in maintenance mode while this broker is the active controller. Runs on core 0
    /// until the task is stopped.
    pub(in crate::node) async fn run_maintenance(self: Rc<Self>) {
        let mut next_transfer = self.context.monotonic();
        loop {
            let metadata_applied = self.context.metadata_applied.wait();
            let draining = nodes_in_maintenance(self.context.catalog().image());
            if draining.is_empty() {
                metadata_applied.await;
                continue;
            }

            if self.quorum.is_leader() {
                let mut is_draining = false;
                for &node in &draining {
                    is_draining |= self.drain_leadership(node).await == ChangeProgress::Draining;
                }
                if is_draining {
                    continue;
                }

                let now = self.context.monotonic();
                if draining.contains(&self.context.node.id)
                    && now >= next_transfer
                    && self.transfer_quorum_leadership().await
                {
                    next_transfer = now.after(TRANSFER_BACKOFF);
                }
            }
            self.context.runtime.sleep_until_tick(POLL_INTERVAL).await;
        }
    }

    fn can_take_over(&self, image: &Image, node: NodeId) -> bool {
        image.is_live(node)
            && !is_in_maintenance(image, node)
            && self.can_take_leadership(node)
            && !self.is_degraded(node)
    }

    async fn drain_leadership(self: &Rc<Self>, node: NodeId) -> ChangeProgress {
        let change = |catalog: &Catalog, may_succeed: MaySucceed<'_>| {
            let image = catalog.image();
            handover_records(image, node, |key, other| {
                is_in_maintenance(image, node) && self.can_take_over(image, other) && may_succeed(key, other)
            })
        };

        self.commit_planned_change(ChangeCause::Maintenance(node), &change).await.unwrap_or_else(|error| {
            tracing::warn!(
                broker = node.0,
                "failed to move leadership off a broker in maintenance mode, retrying: {error}"
            );
            ChangeProgress::Complete
        })
    }

    /// Returns their preferred leaderships to those of `nodes` that are no longer in maintenance mode.
    pub(in crate::node) async fn end_maintenance(self: Rc<Self>, nodes: Vec<NodeId>) {
        let change = |catalog: &Catalog, _: MaySucceed<'_>| {
            returning_leader_records(catalog.image(), |node| nodes.contains(&node) && !self.is_degraded(node))
        };

        let deadline = self.context.monotonic().after(RETURN_TIME_MAX);
        while self.context.monotonic() < deadline {
            match self.commit_planned_change(ChangeCause::Requested, &change).await {
                Ok(ChangeProgress::Draining) => {}
                Ok(ChangeProgress::Complete) => return,
                Err(error) => {
                    return tracing::warn!("failed to return leadership after maintenance: {error}");
                }
            }
        }
    }

    /// Starts a transfer of the quorum leadership. Returns `false` if no other voter is ready for it.
    async fn transfer_quorum_leadership(self: &Rc<Self>) -> bool {
        let Some(quorum) = self.quorum.local_quorum_description(|node| self.is_broker_available(node)) else {
            return false;
        };
        let catalog = self.context.catalog();
        let mut voters = quorum.voters.iter();
        let ready = voters
            .find(|(voter, end)| *end >= quorum.committed && self.can_take_over(catalog.image(), voter.node));
        let Some((successor, _)) = ready else { return false };
        tracing::info!(successor = successor.node.0, "resigning as the active controller for maintenance");
        self.quorum.with_voter(|voter| voter.transfer_leadership_to(successor.voter())).await.is_some()
    }
}

pub(in crate::node) fn nodes_in_maintenance(image: &Image) -> Vec<NodeId> {
    image.brokers().map(|(node, _)| node).filter(|node| is_in_maintenance(image, *node)).collect()
}
