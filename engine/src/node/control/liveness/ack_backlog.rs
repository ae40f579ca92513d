//! Shares which brokers have an `acks=1` backlog. Such a broker's links are busy with its own records, which other
//! leaders must not mistake for a fault.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use base::io::Runtime;
use base::{CoreId, NodeId};
use cluster::flow::responding_lag_max;

use super::disk_health::REPORT_TTL;
use super::state::BrokerLiveness;
use crate::node::context::peers::rpc_message::RpcMessage;

impl<R: Runtime> BrokerLiveness<R> {
    /// Reports this broker's backlog, or its end. Call this with each check of the metadata directory.
    pub(super) fn report_unreplicated_acks(&self) {
        let node = &self.context.node;

        // A hung shard cannot replicate its backlog, so the controller must not wait for that.
        let has_any = (0..).zip(node.has_unreplicated_acks.iter()).any(|(core, has_backlog)| {
            has_backlog.load(Relaxed) && !self.context.is_shard_hung(CoreId(core))
        });
        if has_any || self.has_unreplicated_acks(node.id) {
            self.record_unreplicated_acks(node.id, has_any);
            self.broadcast_report(&RpcMessage::UnreplicatedAcks { has_any });
        }
    }

    /// A report lasts long, because a broker that is starved of CPU repeats it late.
    pub(in crate::node) fn record_unreplicated_acks(&self, node: NodeId, has_any: bool) {
        let lag_max = responding_lag_max(self.context.node.settings.liveness.replica_lag_max);
        let lifetime = if has_any { lag_max.max(REPORT_TTL) } else { Duration::ZERO };
        self.unreplicated_acks.borrow_mut().insert(node, self.context.monotonic().after(lifetime));
    }

    /// Whether in-sync followers lack records that a broker has acknowledged.
    pub(super) fn has_unreplicated_acks(&self, node: NodeId) -> bool {
        self.unreplicated_acks.borrow().get(&node).is_some_and(|until| self.context.monotonic() < *until)
    }
}
