//! RPCs between a transaction's coordinator and the partition leaders on other brokers. They all go through core 0.

use std::rc::Rc;
use std::time::Duration;

use wire::ErrorCode;

use crate::base::{CoreId, NodeId, PartitionKey};
use crate::io::Runtime;
use crate::node::cluster::rpc_message::{MarkerResults, RpcMessage, VerifyTxnRequest, VerifyTxnResponse};
use crate::node::control::PendingResponse;
use crate::node::core::Core;
use crate::shard::Marker;

/// A broker that has not responded after this long is down or does not support the request.
pub(super) const RPC_TIMEOUT: Duration = Duration::from_secs(5);

/// How often a pending RPC checks whether its connection was replaced.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl<R: Runtime> Core<R> {
    /// Sends a request to core 0 of another broker and waits for the response. Returns `None` if the request times out
    /// or the connection is lost. Must run on core 0.
    async fn transaction_rpc(
        &self,
        to: NodeId,
        build_request: impl FnOnce(u64) -> RpcMessage,
    ) -> Option<RpcMessage> {
        let (control, connection) = (self.control(), self.peers.connection((to, CoreId(0))));
        let request_id = control.last_request_id.get() + 1;
        control.last_request_id.set(request_id);
        self.peers.send(to, build_request(request_id).encode()).ok()?;
        let pending = Rc::new(PendingResponse::default());
        control.pending_txn_requests.borrow_mut().insert(request_id, pending.clone());
        let deadline = self.monotonic().after(RPC_TIMEOUT);
        while self.monotonic() < deadline && self.peers.connection((to, CoreId(0))) == connection {
            let arrived = pending.received.wait();
            if pending.message.borrow().is_some() {
                break;
            }
            self.wait_at_most(POLL_INTERVAL, arrived).await;
        }
        control.pending_txn_requests.borrow_mut().remove(&request_id);
        pending.message.take()
    }

    /// Delivers another broker's response to the pending transaction RPC with this ID.
    pub(in crate::node) fn handle_transaction_response(&self, request_id: u64, response: RpcMessage) {
        if let Some(pending) = self.control().pending_txn_requests.borrow().get(&request_id) {
            pending.message.replace(Some(response));
            pending.received.notify();
        }
    }

    /// Asks the coordinator on another broker to verify that partitions are in a transaction, or to add them.
    pub(super) async fn confirm_partitions_remotely(
        self: &Rc<Self>,
        at: NodeId,
        request: VerifyTxnRequest,
    ) -> VerifyTxnResponse {
        let count = request.partitions.len();
        let rpc = move |core: Rc<Core<R>>| async move {
            core.transaction_rpc(at, |request_id| RpcMessage::VerifyTxn { request_id, request }).await
        };
        match self.call(CoreId(0), rpc).await {
            Some(RpcMessage::VerifyTxnResponse { response, .. }) if response.codes.len() == count => response,
            _ => VerifyTxnResponse::refused(ErrorCode::CoordinatorNotAvailable, count),
        }
    }

    pub(in crate::node) async fn handle_confirm_partitions(
        self: Rc<Self>,
        from: NodeId,
        request_id: u64,
        request: VerifyTxnRequest,
    ) {
        let response = self.confirm_partitions_locally(request).await;
        // If the response cannot be sent, the RPC fails with a retriable error on the requesting broker.
        let _ = self.peers.send(from, RpcMessage::VerifyTxnResponse { request_id, response }.encode());
    }

    /// Asks another broker to write transaction markers to partitions that it leads.
    pub(super) async fn write_remote_markers(
        self: &Rc<Self>,
        at: NodeId,
        marker: Marker,
        keys: Vec<PartitionKey>,
    ) -> MarkerResults {
        let rpc = move |core: Rc<Core<R>>| async move {
            core.transaction_rpc(at, |request_id| RpcMessage::WriteMarkers { request_id, marker, keys }).await
        };
        match self.call(CoreId(0), rpc).await {
            Some(RpcMessage::WriteMarkersResponse { results, .. }) => results,
            _ => MarkerResults::new(),
        }
    }

    pub(in crate::node) async fn handle_write_markers(
        self: Rc<Self>,
        from: NodeId,
        request_id: u64,
        marker: Marker,
        keys: Vec<PartitionKey>,
    ) {
        let results = self.write_local_markers(marker, keys).await;
        let _ = self.peers.send(from, RpcMessage::WriteMarkersResponse { request_id, results }.encode());
    }
}
