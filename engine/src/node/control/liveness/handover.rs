//! The active controller moves leadership off degraded brokers, and back to preferred leaders.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use base::NodeId;
use base::io::Runtime;
use cluster::controller::{handover_records, preferred_leader_records};
use cluster::flow::SlowdownCause;

use super::planned_change::{ChangeProgress, MaySucceed};
use super::state::BrokerLiveness;
use crate::node::context::catalog::Catalog;
use crate::node::control::quorum::change_log::ChangeCause;

/// How often the active controller checks for degraded leaders.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The interval between preferred leader elections.
const PREFERRED_ELECTION_INTERVAL: Duration = Duration::from_secs(1);

impl<R: Runtime> BrokerLiveness<R> {
    /// Acts on the [standing](super::state::BrokerStanding) of the brokers until the task is stopped. It has a task of its
    /// own, so that a drain never delays the fencing of a broker.
    pub(in crate::node) async fn run_handovers(self: Rc<Self>) {
        let mut next_election = self.context.monotonic();
        let mut announced = BTreeSet::new();
        let mut is_draining = false;
        loop {
            if !std::mem::take(&mut is_draining) {
                self.context.runtime.sleep_until_tick(POLL_INTERVAL).await;
            }
            self.drains.reports.borrow_mut().retain_current(self.context.catalog().image());

            let degraded = self.standing.borrow().degraded.clone();
            announced.retain(|node| degraded.contains(node));
            for node in degraded {
                is_draining |=
                    self.move_leadership_off(node, &mut announced).await == ChangeProgress::Draining;
            }

            if self.context.monotonic() >= next_election {
                match self.restore_preferred_leaders().await {
                    ChangeProgress::Draining => is_draining = true,
                    ChangeProgress::Complete => {
                        next_election = self.context.monotonic().after(PREFERRED_ELECTION_INTERVAL);
                    }
                }
            }
        }
    }

    /// Logs its intention unless the broker is already in `announced`.
    async fn move_leadership_off(
        self: &Rc<Self>,
        node: NodeId,
        announced: &mut BTreeSet<NodeId>,
    ) -> ChangeProgress {
        let change = |catalog: &Catalog, may_succeed: MaySucceed<'_>| {
            if !self.quorum.is_leader() || !self.is_degraded(node) {
                return Vec::new();
            }
            handover_records(catalog.image(), node, |key, other| {
                self.is_broker_available(other) && !self.is_degraded(other) && may_succeed(key, other)
            })
        };

        let cause = self.slowdowns().iter().find(|slowdown| slowdown.broker == node).map(|found| found.cause);
        let problem = match cause {
            Some(SlowdownCause::FarSlower) => "that is far slower than the others",
            Some(SlowdownCause::HungShard) => "with a hung shard",
            Some(SlowdownCause::FullDisk) => "with a full disk",
            _ => "with a slow disk",
        };
        if !announced.contains(&node) && !change(&self.context.catalog(), &|_, _| true).is_empty() {
            announced.insert(node);
            tracing::warn!(broker = node.0, "moving leadership off a broker {problem}");
        }

        self.commit_planned_change(ChangeCause::DegradedDisk(node), &change).await.unwrap_or_else(|error| {
            tracing::warn!(broker = node.0, "failed to move leadership off a broker {problem}: {error}");
            ChangeProgress::Complete
        })
    }

    async fn restore_preferred_leaders(self: &Rc<Self>) -> ChangeProgress {
        let change = |catalog: &Catalog, _: MaySucceed<'_>| {
            if !self.quorum.is_leader() || !catalog.broker().rebalances_leaders {
                return Vec::new();
            }
            let is_stable = |node| self.standing.borrow().stable.contains(&node);
            preferred_leader_records(catalog.image(), is_stable)
        };

        self.commit_planned_change(ChangeCause::Preferred, &change).await.unwrap_or_else(|error| {
            tracing::warn!("preferred leader election failed, retrying: {error}");
            ChangeProgress::Complete
        })
    }
}
