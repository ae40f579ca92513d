//! Verifies transactional batches with a coordinator on another broker.

use std::rc::Rc;
use std::time::Duration;

use base::NodeId;
use base::io::Runtime;
use wire::ErrorCode;

use super::run::Transactions;
use crate::node::context::peers::queues::PeerCore;
use crate::node::context::peers::rpc_message::{RpcMessage, VerifyTxnRequest, VerifyTxnResponse};

/// The timeout for transaction requests to another broker. A broker that takes longer is down or does not support the
/// request.
pub(super) const RPC_TIMEOUT: Duration = Duration::from_secs(5);

impl<R: Runtime> Transactions<R> {
    /// Asks the coordinator on another broker to verify that partitions are in a transaction, or to add them.
    pub(super) async fn confirm_partitions_remotely(
        self: &Rc<Self>,
        at: NodeId,
        request: VerifyTxnRequest,
    ) -> VerifyTxnResponse {
        let count = request.partitions.len();
        let build = move |request_id| RpcMessage::VerifyTxn { request_id, request };
        match self.peers.request(at, RPC_TIMEOUT, build).await {
            Some(RpcMessage::VerifyTxnResponse { response, .. }) if response.codes.len() == count => response,
            _ => VerifyTxnResponse::refused(ErrorCode::CoordinatorNotAvailable, count),
        }
    }

    pub(in crate::node) async fn handle_confirm_partitions(
        self: Rc<Self>,
        from: PeerCore,
        request_id: u64,
        request: VerifyTxnRequest,
    ) {
        let response = self.confirm_partitions_locally(request).await;
        self.peers
            .respond(from, RPC_TIMEOUT, RpcMessage::VerifyTxnResponse { request_id, response }.encode())
            .await;
    }
}
