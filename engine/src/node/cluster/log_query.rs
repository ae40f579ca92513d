//! Asks replicas for the state of their logs before an election, and responds to such requests.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use super::log_report::LogReports;
use super::rpc_message::{PartitionLogEnds, RpcMessage};
use crate::base::{CoreId, LeaderEpoch, NodeId, Offset, PartitionKey};
use crate::controller::{LogReport, UncleanCandidates};
use crate::io::Runtime;
use crate::node::core::Core;
use crate::peer::ProtocolVersions;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The report of each replica that responded.
pub(super) type ReplicaLogs = BTreeMap<(PartitionKey, NodeId), LogReport>;

impl<R: Runtime> Core<R> {
    /// Queries the given replicas of each partition. Runs on core 0.
    pub(super) async fn query_logs(self: &Rc<Self>, replicas: &[UncleanCandidates]) -> ReplicaLogs {
        let mut by_broker: BTreeMap<NodeId, Vec<PartitionKey>> = BTreeMap::new();
        for (key, nodes) in replicas {
            nodes.iter().for_each(|node| by_broker.entry(*node).or_default().push(*key));
        }
        let local = by_broker.remove(&self.node.id).unwrap_or_default();
        let (control, mut requests) = (self.control(), Vec::new());
        for (node, keys) in by_broker {
            let request_id = control.last_request_id.get() + 1;
            control.last_request_id.set(request_id);
            if self.peers.send(node, RpcMessage::QueryLogs { request_id, keys }.encode()).is_ok() {
                control.log_reports.borrow_mut().insert(request_id, None);
                requests.push((request_id, node));
            }
        }
        let local = self.report_logs(local).await;
        let deadline = self.monotonic().after(RESPONSE_TIMEOUT);
        loop {
            let changed = control.changed.wait();
            let is_pending =
                requests.iter().any(|(request_id, _)| control.log_reports.borrow()[request_id].is_none());
            let now = self.monotonic();
            if !is_pending || now >= deadline {
                break;
            }
            self.wait_at_most(deadline.since(now), changed).await;
        }
        let remote = requests.into_iter().filter_map(|(request_id, node)| {
            Some((node, control.log_reports.borrow_mut().remove(&request_id)??))
        });
        let all = remote.chain([(self.node.id, local)]);
        all.flat_map(|(node, reports)| reports.into_iter().map(move |(key, log)| ((key, node), log)))
            .collect()
    }

    pub(super) fn handle_log_reports(&self, request_id: u64, reports: LogReports) {
        if let Some(response) = self.control().log_reports.borrow_mut().get_mut(&request_id) {
            *response = Some(reports);
        }
        self.control().changed.notify();
    }

    /// Accepts the response of an older broker, which reports only where its writable logs end.
    pub(super) fn handle_log_ends(&self, request_id: u64, log_ends: PartitionLogEnds) {
        let (leader_epoch, high_watermark) = (LeaderEpoch(i32::MAX), Offset::ZERO);
        let reports = log_ends.into_iter().map(|(key, (last_epoch, log_end))| {
            (key, LogReport { leader_epoch, last_epoch, log_end, high_watermark, is_writable: true })
        });
        self.handle_log_reports(request_id, reports.collect());
    }

    pub(super) async fn respond_with_logs(
        self: Rc<Self>,
        to: NodeId,
        request_id: u64,
        keys: Vec<PartitionKey>,
    ) {
        let reports = self.report_logs(keys).await;
        let response = if self.peers.protocol_to((to, CoreId(0))) >= ProtocolVersions::REPLICA_RECOVERY {
            RpcMessage::LogReports { request_id, reports }
        } else {
            let writable = reports.into_iter().filter(|(_, log)| log.is_writable);
            let log_ends = writable.map(|(key, log)| (key, (log.last_epoch, log.log_end))).collect();
            RpcMessage::LogEnds { request_id, log_ends }
        };
        // The requester times out if the connection is down.
        let _ = self.peers.send(to, response.encode());
    }

    async fn report_logs(self: &Rc<Self>, keys: Vec<PartitionKey>) -> LogReports {
        let (catalog, mut by_core): (_, BTreeMap<_, Vec<PartitionKey>>) = (self.catalog(), BTreeMap::new());
        for key in keys {
            if let Some(state) = catalog.image().partition(key).filter(|state| self.node.has_replica(state)) {
                by_core.entry(self.node.core_of(state)).or_default().push(key);
            }
        }
        let mut all = Vec::new();
        for (core, keys) in by_core {
            let reports = self.call(core, |core| async move {
                keys.into_iter().filter_map(|key| Some((key, core.report_log(key)?))).collect::<Vec<_>>()
            });
            all.extend(reports.await);
        }
        all
    }

    fn report_log(&self, key: PartitionKey) -> Option<LogReport> {
        let ends = self.shard.replica_log().replica_offsets(key)?;
        Some(LogReport {
            leader_epoch: self.shard.table().leader_epoch(key)?,
            last_epoch: ends.last_epoch,
            log_end: ends.log_end,
            high_watermark: self.shard.replica_log().committed_end(key),
            is_writable: !self.shard.replica_log().is_quarantined(key)
                && !self.shard.replica_log().has_failed_file(key),
        })
    }
}
