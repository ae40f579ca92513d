//! Reports a hung shard to the other brokers, which treat it like a [slow disk](super::disk_health): other in-sync
//! replicas take over this broker's leaderships, and partitions without one keep their leader.
//!
//! A hung core 0 reports nothing. Its control connections time out, so the broker is [fenced](super::broker_sessions).

use std::rc::Rc;

use base::NodeId;
use base::io::Runtime;
use cluster::flow::{Slowdown, SlowdownCause};
use cluster::peer::ProtocolVersions;

use super::state::BrokerLiveness;
use crate::node::context::heartbeats::SHARD_HEARTBEAT_INTERVAL;
use crate::node::context::peers::rpc_message::RpcMessage;

impl<R: Runtime> BrokerLiveness<R> {
    /// Checks the heartbeats of this broker's shards. Runs on core 0 until the task is stopped.
    pub(in crate::node) async fn watch_shards(self: Rc<Self>) {
        let mut detector = self.context.node.hung_shard_detector();
        loop {
            self.context.runtime.sleep_until_tick(SHARD_HEARTBEAT_INTERVAL).await;
            let hung = detector.check();
            let before = self.context.replace_hung_shards(&hung);

            for core in hung.difference(&before) {
                tracing::error!(
                    shard = core.0,
                    "a shard has not run for replica.lag.time.max.ms: check the kernel log, and restart the broker if it stays hung"
                );
            }
            for core in before.difference(&hung) {
                tracing::info!(shard = core.0, "a hung shard is running again");
            }

            if !hung.is_empty() {
                self.report_hung_shard();
            }
        }
    }

    fn report_hung_shard(self: &Rc<Self>) {
        self.record_slowdown(Slowdown { broker: self.context.node.id, cause: SlowdownCause::HungShard });
        for other in self.peers.connected() {
            let is_current = self.peers.protocol_of(other) >= Some(ProtocolVersions::CURRENT);
            let report =
                if is_current { RpcMessage::HungShard } else { RpcMessage::DiskProblem { is_slow: true } };
            self.send_report(other, &report);
        }

        self.quorum.wake_waiters();
        // Resign with every report, because this broker can win another election.
        self.resign_as_controller();
    }

    /// Records another broker's report.
    pub(in crate::node) fn record_hung_shard(self: &Rc<Self>, broker: NodeId) {
        self.peers.record_hung_shard(broker);
        self.record_slowdown(Slowdown { broker, cause: SlowdownCause::HungShard });
    }

    /// Whether a broker has recently reported a hung shard.
    pub(in crate::node) fn has_hung_shard(&self, broker: NodeId) -> bool {
        let report = Slowdown { broker, cause: SlowdownCause::HungShard };
        self.slowdowns.reports.borrow().contains(report, self.context.monotonic())
    }
}
