//! Shares what slows producers down with all brokers, so that any of them can show it to the operator.
//!
//! A leader's verdict that a follower is far slower also takes effect everywhere. Otherwise that broker would keep its
//! leaderships, and its place in the ISRs of leaders that have too little load to notice. If several brokers are accused,
//! the fault is more likely in a link, and each verdict applies only to its leader's ISRs.

use std::rc::Rc;

use base::io::Runtime;
use base::{Bug, NodeId, planted};
use cluster::flow::{FollowerVerdict, RateReport, SaturatedRate, Slowdown, SlowdownCause};
use metadata::config::LivenessSettings;

use super::disk_health::REPORT_TTL;
use super::state::BrokerLiveness;
use crate::node::context::peers::rpc_message::RpcMessage;

impl<R: Runtime> BrokerLiveness<R> {
    /// The brokers that currently slow producers down, each with its most serious cause.
    pub(in crate::node) fn slowdowns(&self) -> Vec<Slowdown> {
        self.slowdowns.reports.borrow().blamed(self.context.monotonic())
    }

    /// Whether a broker reports a hung shard or a slow disk, or is the only one that leaders find far slower than others.
    pub(super) fn is_slow(&self, node: NodeId) -> bool {
        self.slowdowns.reports.borrow().is_slow(node, self.context.monotonic())
    }

    /// Reports this broker's findings as a leader. Call this with each disk check.
    pub(super) fn report_slowdowns(self: &Rc<Self>) {
        for slowdown in self.find_slowdowns() {
            self.record_slowdown(slowdown);
            if slowdown.cause == SlowdownCause::FarSlower && !self.is_slow(slowdown.broker) {
                self.mark_slow(slowdown.broker);
            }
            self.broadcast_report(&RpcMessage::Slowdown(slowdown));
        }

        for (broker, verdict) in self.context.node.admission.verdicts() {
            if let Some(rate) = verdict.saturated_rate {
                self.broadcast_report(&RpcMessage::SaturatedRate { broker, rate });
            }
        }

        if self.context.node.has_peers(self.context.catalog().image()) {
            self.log_new_slowdowns();
        }
    }

    fn log_new_slowdowns(&self) {
        let before = self.slowdowns.logged.replace(self.slowdowns());
        for slowdown in self.slowdowns.logged.borrow().iter().filter(|slowdown| !before.contains(slowdown)) {
            tracing::warn!(broker = slowdown.broker.0, "{slowdown}");
        }
    }

    /// Records the rate at which another leader has saturated a follower.
    pub(in crate::node) fn record_saturated_rate(&self, leader: NodeId, broker: NodeId, rate: SaturatedRate) {
        let until = self.context.monotonic().after(REPORT_TTL);
        let report = RateReport { rate, has_backlog: self.has_unreplicated_acks(leader), until };
        self.context.node.admission.record_rate(broker, leader, report);
    }

    /// Sends a periodic report to the connected brokers.
    pub(super) fn broadcast_report(&self, report: &RpcMessage) {
        for other in self.peers.connected() {
            self.send_report(other, report);
        }
    }

    pub(super) fn send_report(&self, other: NodeId, report: &RpcMessage) {
        // Ignore a send error, because the report is repeated with the next check.
        let _ = self.peers.send(other, report.encode());
    }

    fn find_slowdowns(&self) -> Vec<Slowdown> {
        let (node, now) = (&self.context.node, self.context.monotonic());
        let since =
            node.admission.is_overloaded(now).then(|| self.slowdowns.holding_since.get().unwrap_or(now));
        self.slowdowns.holding_since.set(since);
        let is_holding = since.is_some_and(|since| now.since(since) >= LivenessSettings::REPLICA_LAG_DEFAULT);

        let blame = |(broker, verdict)| Some(Slowdown { broker, cause: cause_of(verdict, is_holding)? });
        let mut found: Vec<_> = node.admission.verdicts().into_iter().filter_map(blame).collect();

        // Producers that wait for this broker stop loading the other leaders, whose verdict then lapses.
        let own = Slowdown { broker: node.id, cause: SlowdownCause::FarSlower };
        if node.draining.has_any()
            && self.slowdowns().contains(&own)
            && self.is_slow(node.id)
            && !planted(Bug::AbandonDrain)
        {
            found.push(own);
        }

        if is_holding && found.is_empty() {
            found.push(Slowdown { broker: node.id, cause: SlowdownCause::Overloaded });
        }
        found
    }

    /// Records a slowdown that this broker has found, or that a broker has reported about its own disk.
    pub(super) fn record_slowdown(self: &Rc<Self>, slowdown: Slowdown) {
        self.record_slowdown_from(self.context.node.id, slowdown);
    }

    /// Records a slowdown that `reporter` has found as a leader.
    pub(in crate::node) fn record_slowdown_from(self: &Rc<Self>, reporter: NodeId, slowdown: Slowdown) {
        let now = self.context.monotonic();
        let is_new = !self.slowdowns.reports.borrow().contains(slowdown, now);
        self.slowdowns.reports.borrow_mut().record(reporter, slowdown, now.after(REPORT_TTL));

        if matches!(
            slowdown.cause,
            SlowdownCause::HungShard | SlowdownCause::SlowDisk | SlowdownCause::FarSlower
        ) && self.is_slow(slowdown.broker)
        {
            self.mark_slow(slowdown.broker);
            if is_new && slowdown.broker == self.context.node.id {
                self.resign_as_controller();
            }
        }
    }
}

fn cause_of(verdict: FollowerVerdict, is_holding: bool) -> Option<SlowdownCause> {
    if verdict.is_far_slower {
        Some(SlowdownCause::FarSlower)
    } else if verdict.is_queueing && (is_holding || verdict.is_slowest) {
        Some(SlowdownCause::Saturated)
    } else {
        (is_holding && verdict.pace.is_some()).then_some(SlowdownCause::CatchingUp)
    }
}
