//! Exchanges status reports between brokers, so that each broker's admin pages can show the whole cluster.
//!
//! Queries and reports are opaque bytes here. The server defines them, because they include facts about the process.

use std::cell::{Cell, OnceCell};
use std::rc::Rc;

use base::NodeId;
use base::io::{Runtime, join_all_boxed};
use bytes::Bytes;
use futures_util::future::LocalBoxFuture;

use crate::node::context::core_context::CoreContext;
use crate::node::context::limits::STATUS_TIMEOUT;
use crate::node::context::peers::queues::{PeerCore, PeerRpc};
use crate::node::context::peers::rpc_message::RpcMessage;

/// The maximum number of status reports that are built concurrently. Further queries get no report, so they cannot
/// pile up behind a stalled disk.
const REPORTS_MAX: usize = 8;

/// Builds this broker's report for a query.
type Reporter = Box<dyn Fn(Bytes) -> LocalBoxFuture<'static, Bytes>>;

/// Collects and serves status reports. Only core 0 uses it.
pub struct StatusExchange<R: Runtime> {
    context: Rc<CoreContext<R>>,
    peers: Rc<PeerRpc<R>>,
    reporter: OnceCell<Reporter>,
    in_progress: Cell<usize>,
}

impl<R: Runtime> StatusExchange<R> {
    pub(in crate::node) fn new(context: &Rc<CoreContext<R>>, peers: &Rc<PeerRpc<R>>) -> Rc<Self> {
        let (context, peers) = (context.clone(), peers.clone());
        Rc::new(StatusExchange { context, peers, reporter: OnceCell::new(), in_progress: Cell::new(0) })
    }

    /// Sets the function that builds this broker's reports. Only the first call has an effect.
    pub fn set_reporter(&self, reporter: impl Fn(Bytes) -> LocalBoxFuture<'static, Bytes> + 'static) {
        let _ = self.reporter.set(Box::new(reporter));
    }

    /// Queries all registered brokers, including this one. A broker that does not respond has an empty report.
    pub async fn collect(&self, query: &Bytes) -> Vec<(NodeId, Bytes)> {
        let nodes: Vec<NodeId> = self.context.catalog().image().brokers().map(|(node, _)| node).collect();
        let reports = join_all_boxed(nodes.iter().map(|node| self.report_of(*node, query.clone()))).await;
        nodes.into_iter().zip(reports).collect()
    }

    pub(in crate::node) async fn handle_query(self: Rc<Self>, from: PeerCore, request_id: u64, query: Bytes) {
        let response = RpcMessage::StatusReport { request_id, report: self.local_report(query).await };
        self.peers.respond(from, STATUS_TIMEOUT, response.encode()).await;
    }

    async fn report_of(&self, node: NodeId, query: Bytes) -> Bytes {
        if node == self.context.node.id {
            return self.local_report(query).await;
        }
        let build = |request_id| RpcMessage::QueryStatus { request_id, query };
        match self.peers.query(node, STATUS_TIMEOUT, build).await {
            Some(RpcMessage::StatusReport { report, .. }) => report,
            _ => Bytes::new(),
        }
    }

    async fn local_report(&self, query: Bytes) -> Bytes {
        let Some(reporter) = self.reporter.get().filter(|_| self.in_progress.get() < REPORTS_MAX) else {
            return Bytes::new();
        };
        self.in_progress.set(self.in_progress.get() + 1);
        let report = reporter(query).await;
        self.in_progress.set(self.in_progress.get() - 1);
        report
    }
}
