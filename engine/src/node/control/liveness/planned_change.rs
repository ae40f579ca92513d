//! The requester's side of a [drain](cluster::controller::DrainReports). Every planned leader change is
//! committed through this module.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{NodeId, PartitionKey};
use cluster::controller::{DrainReport, DrainReports, DrainRequest};
use cluster::peer::ProtocolVersions;
use metadata::MetadataRecord;

use super::state::BrokerLiveness;
use crate::node::context::catalog::Catalog;
use crate::node::context::peers::rpc_message::RpcMessage;
use crate::node::control::quorum::change_log::ChangeCause;
use crate::node::control::quorum::error::ControlError;

/// How long a round waits for the leaders' reports. Later ones count in the next round.
const REPORT_WAIT: Duration = Duration::from_millis(250);

/// The shortest time between two rounds, in case a leader responds at once without being done.
const ROUND_PAUSE: Duration = Duration::from_millis(5);

/// Whether a broker can replace the leader of a partition without a loss.
pub(in crate::node) type MaySucceed<'a> = &'a dyn Fn(PartitionKey, NodeId) -> bool;

/// Computes the records of a planned change. Where it has a choice of successors, it should consult its second argument.
pub(in crate::node) type PlannedChange<'a> = &'a dyn Fn(&Catalog, MaySucceed<'_>) -> Vec<MetadataRecord>;

/// The state of a planned change after one round.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::node) enum ChangeProgress {
    Complete,
    /// Some leaders are still draining. Their producers wait, so the next round should follow at once.
    Draining,
}

impl<R: Runtime> BrokerLiveness<R> {
    /// Drains the partitions whose leaders `change` replaces for one round, and commits the records that are then safe.
    pub(in crate::node) async fn commit_planned_change(
        self: &Rc<Self>,
        cause: ChangeCause,
        change: PlannedChange<'_>,
    ) -> Result<ChangeProgress, ControlError> {
        let catalog = self.context.catalog();
        let due = change(&catalog, &|_, _| true);
        if due.is_empty() {
            return Ok(ChangeProgress::Complete);
        }

        let undrained = |record| self.drains.reports.borrow().undrained(catalog.image(), record);
        self.drain_round(due.iter().filter_map(undrained).collect()).await;

        let safe_records = |catalog: &Catalog| {
            let (image, reports) = (catalog.image(), self.drains.reports.borrow());
            let mut records = change(catalog, &|key, successor| reports.may_succeed(image, key, successor));
            records.retain(|record| reports.undrained(image, record).is_none());
            records
        };
        if safe_records(&self.context.catalog()).is_empty() {
            return Ok(ChangeProgress::Draining);
        }

        let committed = self.quorum.commit_change(cause, |catalog| {
            let records = safe_records(catalog);
            let count = records.len();
            (records, count)
        });
        Ok(if committed.await? < due.len() { ChangeProgress::Draining } else { ChangeProgress::Complete })
    }

    /// Drains partitions for one round on behalf of a client's request, and returns all current reports.
    pub(in crate::node) async fn drain_on_request(self: Rc<Self>, keys: Vec<PartitionKey>) -> DrainReports {
        // Without a quorum, the change can be neither committed nor cancelled, so producers would wait in vain.
        if self.quorum.leader().is_some() {
            self.drain_round(keys).await;
        } else {
            self.context.runtime.sleep(REPORT_WAIT).await;
        }
        self.drains.reports.borrow().clone()
    }

    /// Asks the leaders to drain these partitions, and waits for their reports. A leader gives up unless the request is
    /// repeated.
    pub(super) async fn drain_round(self: &Rc<Self>, keys: Vec<PartitionKey>) {
        if keys.is_empty() {
            return;
        }
        let next_round = self.drains.last_round.get().after(ROUND_PAUSE);
        if self.context.monotonic() < next_round {
            self.context.runtime.sleep(next_round.since(self.context.monotonic())).await;
        }
        self.drains.last_round.set(self.context.monotonic());

        let by_leader = self.requests_by_leader(&keys);
        for (leader, requests) in &by_leader {
            if self.drains.awaited.borrow().contains(leader) {
                self.request_relay(*leader, requests);
            }
        }
        self.ask_leaders(by_leader).await;
    }

    /// Asks another broker to reach a leader that has not responded, because only the link to it may have failed.
    fn request_relay(&self, leader: NodeId, requests: &[DrainRequest]) {
        let own = self.context.node.id;
        let can_relay = |node: &NodeId| {
            ![own, leader].contains(node) && self.peers.protocol_of(*node) >= Some(ProtocolVersions::CURRENT)
        };

        let relay = self.quorum.leader().into_iter().chain(self.peers.connected()).find(can_relay);
        if let Some(relay) = relay.filter(|_| leader != own) {
            // Ignore a send error, because the next round repeats the request.
            let _ = self.peers.send(relay, RpcMessage::RelayDrain(requests.to_vec()).encode());
        }
    }

    /// Runs one round on behalf of a broker that cannot reach the leader.
    pub(in crate::node) async fn relay_drain(self: Rc<Self>, from: NodeId, requests: Vec<DrainRequest>) {
        let keys: Vec<PartitionKey> = requests.iter().map(|request| request.key).collect();
        self.ask_leaders(self.requests_by_leader(&keys)).await;

        let catalog = self.context.catalog();
        let report = |key: PartitionKey| {
            let state = catalog.image().partition(key)?;
            let lacking = self.drains.reports.borrow().lacking(key, state)?.to_vec();
            Some(DrainRequest::new(key, state).report(lacking))
        };
        self.send_drain_reports(from, keys.into_iter().filter_map(report).collect());
    }

    fn requests_by_leader(&self, keys: &[PartitionKey]) -> BTreeMap<NodeId, Vec<DrainRequest>> {
        let catalog = self.context.catalog();
        let mut by_leader: BTreeMap<NodeId, Vec<DrainRequest>> = BTreeMap::new();
        for &key in keys {
            if let Some(state) = catalog.image().partition(key)
                && let Some(leader) = state.leader
            {
                by_leader.entry(leader).or_default().push(DrainRequest::new(key, state));
            }
        }
        by_leader
    }

    async fn ask_leaders(self: &Rc<Self>, by_leader: BTreeMap<NodeId, Vec<DrainRequest>>) {
        let leaders: Vec<NodeId> = by_leader.keys().copied().collect();
        self.drains.awaited.borrow_mut().extend(&leaders);
        for (leader, requests) in by_leader {
            self.request_drain(leader, requests);
        }

        let reported = async {
            while leaders.iter().any(|leader| self.drains.awaited.borrow().contains(leader)) {
                self.drains.reported.wait().await;
            }
        };
        self.context.wait_at_most(REPORT_WAIT, reported).await;
    }

    fn request_drain(self: &Rc<Self>, leader: NodeId, requests: Vec<DrainRequest>) {
        if leader == self.context.node.id {
            return self.context.runtime.spawn(self.clone().handle_drain(leader, requests));
        }

        match self.peers.protocol_of(leader) {
            Some(ProtocolVersions::CURRENT..) => {
                // Ignore a send error, because the next round repeats the request.
                let _ = self.peers.send(leader, RpcMessage::Drain(requests).encode());
            }
            // During a rolling upgrade, a leader may know only whether it has a backlog in any partition.
            Some(_) if self.has_unreplicated_acks(leader) => {
                self.send_report(leader, &RpcMessage::RequestDrain)
            }
            Some(_) => {
                let reports = requests.iter().map(|request| request.report(Vec::new()));
                self.record_drain_reports(leader, reports.collect());
            }
            None => {}
        }
    }

    pub(in crate::node) fn record_drain_reports(&self, leader: NodeId, reports: Vec<DrainReport>) {
        let mut known = self.drains.reports.borrow_mut();
        reports.into_iter().for_each(|report| known.insert(report));

        self.drains.awaited.borrow_mut().remove(&leader);
        self.drains.reported.notify();
    }
}
