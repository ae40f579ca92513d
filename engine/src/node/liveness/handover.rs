//! Moves leadership off a degraded broker. That, maintenance, a shutdown and automatic preferred leader elections first
//! wait until the followers have the records that the leader acknowledged with `acks=1`.
//!
//! Every broker reports such records all the time, because a report that began only with the fault could reach the
//! active controller too late.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use base::io::Runtime;
use base::{Bug, CoreId, NodeId, planted};
use cluster::controller::{handover_records, is_in_maintenance};
use cluster::flow::{SAMPLE_INTERVAL, SlowdownCause, responding_lag_max};

use super::disk_health::REPORT_TTL;
use super::state::BrokerLiveness;
use crate::node::peers::rpc_message::RpcMessage;
use crate::node::quorum::change_log::ChangeCause;

/// With the 70 s in which the shards close, this stays below the packaged service's stop timeout.
const SHUTDOWN_DRAIN_TIME_MAX: Duration = Duration::from_secs(20);

impl<R: Runtime> BrokerLiveness<R> {
    /// Whether in-sync followers still lack records that these cores have acknowledged. A disk that hangs for the replica
    /// lag time counts as a crash, because it may never return the records.
    pub(super) fn is_draining(
        &self,
        mut cores: impl Iterator<Item = CoreId>,
        disk_latency: Duration,
    ) -> bool {
        let node = &self.context.node;
        disk_latency < node.settings.liveness.replica_lag_max
            && cores.any(|core| node.has_unreplicated_acks[usize::from(core.0)].load(Relaxed))
            && !planted(Bug::HandOverUnreplicatedAcks)
    }

    /// Call this with each check of the metadata directory. A broker that is to give up leaderships repeats the
    /// withdrawal of its report.
    pub(super) fn report_unreplicated_acks(&self, disk_latency: Duration) {
        let node = &self.context.node;
        let is_requested =
            self.drain_requested_until.get().is_some_and(|until| self.context.monotonic() < until);
        node.is_drain_requested.store(is_requested, Relaxed);

        let has_any = self.is_draining((0..node.cores).map(CoreId), disk_latency);
        let is_awaited = self.is_degraded(node.id) || self.replicas.has_planned_handover();
        if has_any || is_awaited || self.has_unreplicated_acks(node.id) {
            self.record_unreplicated_acks(node.id, has_any);
            self.broadcast_report(&RpcMessage::UnreplicatedAcks { has_any });
        }
    }

    /// A report lasts long, because a broker that is starved of CPU repeats it late.
    pub(in crate::node) fn record_unreplicated_acks(&self, node: NodeId, has_any: bool) {
        let lag_max = responding_lag_max(self.context.node.settings.liveness.replica_lag_max);
        let until =
            self.context.monotonic().after(if has_any { lag_max.max(REPORT_TTL) } else { Duration::ZERO });
        self.unreplicated_acks.borrow_mut().insert(node, until);
    }

    /// Whether a broker must keep its leaderships for now.
    pub(super) fn has_unreplicated_acks(&self, node: NodeId) -> bool {
        self.unreplicated_acks.borrow().get(&node).is_some_and(|until| self.context.monotonic() < *until)
    }

    /// The brokers that must keep their leaderships for now.
    pub(super) fn undrained_leaders(&self) -> BTreeSet<NodeId> {
        self.unreplicated_acks
            .borrow()
            .keys()
            .copied()
            .filter(|node| self.has_unreplicated_acks(*node))
            .collect()
    }

    /// The leaders that must not be replaced at the end of maintenance mode. That is all of them while a broker in that mode
    /// is degraded, because no leader counts what a degraded follower lacks.
    pub(in crate::node) fn leaders_to_keep_after_maintenance(&self) -> BTreeSet<NodeId> {
        let catalog = self.context.catalog();
        let brokers = || catalog.image().brokers().map(|(node, _)| node);
        if brokers().any(|node| self.is_degraded(node) && is_in_maintenance(catalog.image(), node)) {
            brokers().collect()
        } else {
            self.undrained_leaders()
        }
    }

    /// Asks a leader to stop adding to its `acks=1` backlog, which a steady load might otherwise never let end.
    pub(super) fn request_drain(&self, leader: NodeId) {
        if leader == self.context.node.id {
            self.record_drain_request();
        } else {
            self.send_report(leader, &RpcMessage::RequestDrain);
        }
    }

    pub(in crate::node) fn record_drain_request(&self) {
        if !planted(Bug::IgnoreDrainRequest) {
            self.drain_requested_until.set(Some(self.context.monotonic().after(REPORT_TTL)));
        }
    }

    /// Lets the followers get the `acks=1` records before this broker shuts down.
    pub(super) async fn drain_before_shutdown(&self) {
        let node = &self.context.node;
        let is_draining = || self.is_draining((0..node.cores).map(CoreId), Duration::ZERO);

        // With health reports, the cores have not counted the partitions whose followers are all sick.
        if !is_draining() && (!self.replicas.has_health_reports() || planted(Bug::ForgetUnfitSuccessors)) {
            return;
        }

        tracing::info!("waiting for followers to replicate any records that were acknowledged with acks=1");
        node.is_draining_to_stop.store(true, Relaxed);
        for has_any in &node.has_unreplicated_acks {
            has_any.store(true, Relaxed);
        }

        let deadline = self.context.monotonic().after(SHUTDOWN_DRAIN_TIME_MAX);
        loop {
            // Each core starts to wait for the followers at its next tick, and counts the records one tick later.
            self.context.runtime.sleep(3 * SAMPLE_INTERVAL).await;
            if !is_draining() {
                return;
            }
            if self.context.monotonic() >= deadline {
                return tracing::warn!(
                    "shutting down although followers lack records that were acknowledged with acks=1; they are lost if \
                     another broker becomes the leader"
                );
            }
        }
    }

    /// Moves leadership off a degraded broker. Runs on the active controller.
    pub(super) async fn move_leadership_off(
        self: &Rc<Self>,
        node: NodeId,
        may_lead: impl Fn(NodeId) -> bool,
    ) {
        if self.has_unreplicated_acks(node)
            || handover_records(self.context.catalog().image(), node, &may_lead).is_empty()
        {
            return;
        }

        let problem =
            match self.slowdowns().iter().find(|slowdown| slowdown.broker == node).map(|found| found.cause) {
                Some(SlowdownCause::FarSlower) => "that is far slower than the others",
                Some(SlowdownCause::FullDisk) => "with a full disk",
                _ => "with a slow disk",
            };
        tracing::warn!(broker = node.0, "moving leadership off a broker {problem}");

        let result = self
            .quorum
            .commit_change(ChangeCause::DegradedDisk(node), |catalog| {
                (handover_records(catalog.image(), node, &may_lead), ())
            })
            .await;
        if let Err(error) = result {
            tracing::warn!(broker = node.0, "failed to move leadership off a broker {problem}: {error}");
        }
    }
}
