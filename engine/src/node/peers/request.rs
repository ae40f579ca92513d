//! Sends requests to core 0 of other brokers and waits for their responses.

use std::rc::Rc;
use std::time::Duration;

use super::pending::PendingRequest;
use super::queues::PeerRpc;
use super::rpc_message::RpcMessage;
use crate::base::{CoreId, NodeId};
use crate::io::Runtime;

/// How often a pending RPC checks whether its connection was replaced.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl<R: Runtime> PeerRpc<R> {
    /// Allocates the id of a request that the caller sends later.
    pub(in crate::node) fn begin_request(&self) -> PendingRequest<'_> {
        self.requests.begin()
    }

    /// Sends the request that `build` creates from its id. Returns `None` if it cannot be sent.
    pub(in crate::node) fn send_request(
        &self,
        to: NodeId,
        build: impl FnOnce(u64) -> RpcMessage,
    ) -> Option<PendingRequest<'_>> {
        let request = self.begin_request();
        self.send(to, build(request.id()).encode()).ok().map(|()| request)
    }

    /// Sends a request from core 0 and waits for the response. Returns `None` after a timeout or if the connection is
    /// lost; the other broker may still have handled the request.
    pub(in crate::node) async fn request(
        self: &Rc<Self>,
        to: NodeId,
        timeout: Duration,
        build: impl FnOnce(u64) -> RpcMessage + Send + 'static,
    ) -> Option<RpcMessage> {
        let exchange = move |peers: Rc<Self>| async move {
            let connection = peers.connection((to, CoreId(0)));
            let request = peers.send_request(to, build)?;
            let deadline = peers.context.monotonic().after(timeout);
            while peers.context.monotonic() < deadline
                && peers.connection((to, CoreId(0))) == connection
                && !request.has_response()
            {
                peers.context.wait_at_most(POLL_INTERVAL, request.received().wait()).await;
            }
            request.into_response()
        };
        self.context.call(self, CoreId(0), exchange).await
    }

    /// Passes a response to its request, if that is still in flight.
    pub(in crate::node) fn complete_request(&self, request_id: u64, response: RpcMessage) {
        self.requests.complete(request_id, response);
    }
}
