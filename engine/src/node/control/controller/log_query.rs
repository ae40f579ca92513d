//! Asks replicas for the state of their logs before an election, and responds to such requests.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{NodeId, PartitionKey};
use cluster::controller::{LogReport, UncleanCandidates};

use super::state::ClusterController;
use crate::node::context::peers::log_report::LogReports;
use crate::node::context::peers::rpc_message::RpcMessage;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The report of each replica that responded.
pub(super) type ReplicaLogs = BTreeMap<(PartitionKey, NodeId), LogReport>;

impl<R: Runtime> ClusterController<R> {
    /// Queries the given replicas of each partition. Runs on core 0.
    pub(in crate::node) async fn query_logs(self: &Rc<Self>, replicas: &[UncleanCandidates]) -> ReplicaLogs {
        let mut by_broker: BTreeMap<NodeId, Vec<PartitionKey>> = BTreeMap::new();
        for (key, nodes) in replicas {
            nodes.iter().for_each(|node| by_broker.entry(*node).or_default().push(*key));
        }
        let local = by_broker.remove(&self.context.node.id).unwrap_or_default();
        let mut requests = Vec::new();
        for (node, keys) in by_broker {
            let request =
                self.peers.send_request(node, |request_id| RpcMessage::QueryLogs { request_id, keys });
            requests.extend(request.map(|request| (node, request)));
        }
        let local = self.report_logs(local).await;
        let deadline = self.context.monotonic().after(RESPONSE_TIMEOUT);
        self.quorum.wait_until(deadline, || requests.iter().all(|(_, request)| request.has_response())).await;
        let remote = requests
            .into_iter()
            .filter_map(|(node, request)| Some((node, reports_in(request.into_response()?)?)));
        let all = remote.chain([(self.context.node.id, local)]);
        all.flat_map(|(node, reports)| reports.into_iter().map(move |(key, log)| ((key, node), log)))
            .collect()
    }

    pub(in crate::node) async fn respond_with_logs(
        self: Rc<Self>,
        to: NodeId,
        request_id: u64,
        keys: Vec<PartitionKey>,
    ) {
        let reports = self.report_logs(keys).await;
        let response = RpcMessage::LogReports { request_id, reports };
        // Ignore a send error. If the connection is down, the requester times out.
        let _ = self.peers.send(to, response.encode());
    }

    /// Returns the partitions among `keys` whose local replica is neither incomplete nor quarantined. An unknown
    /// partition counts too: nothing was committed while this broker was in its ISR, and it may need the requester's
    /// vote to learn of it.
    pub(in crate::node) async fn intact_replicas(
        self: &Rc<Self>,
        keys: Vec<PartitionKey>,
    ) -> Vec<PartitionKey> {
        let (known, unknown): (Vec<_>, Vec<_>) =
            keys.into_iter().partition(|key| self.context.catalog().image().partition(*key).is_some());
        let reports = self.report_logs(known).await;
        reports.into_iter().filter(|(_, log)| log.is_writable).map(|(key, _)| key).chain(unknown).collect()
    }

    async fn report_logs(self: &Rc<Self>, keys: Vec<PartitionKey>) -> LogReports {
        let (catalog, mut by_core): (_, BTreeMap<_, Vec<PartitionKey>>) =
            (self.context.catalog(), BTreeMap::new());
        for key in keys {
            if let Some(state) =
                catalog.image().partition(key).filter(|state| self.context.node.has_replica(state))
            {
                by_core.entry(self.context.node.core_of(state)).or_default().push(key);
            }
        }
        let mut all = Vec::new();
        for (core, keys) in by_core {
            let reports = self.context.call(&self.replicas, core, |replicas| async move {
                keys.into_iter().filter_map(|key| Some((key, replicas.report_log(key)?))).collect::<Vec<_>>()
            });
            all.extend(self.context.unless_hung(core, reports).await.unwrap_or_default());
        }
        all
    }
}

fn reports_in(response: RpcMessage) -> Option<LogReports> {
    match response {
        RpcMessage::LogReports { reports, .. } => Some(reports),
        _ => None,
    }
}
