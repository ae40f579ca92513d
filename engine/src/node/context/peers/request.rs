//! Sends requests to other brokers and waits for their responses.

use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{CoreId, NodeId};
use bytes::Bytes;
use cluster::peer::{PeerChannel, ProtocolVersions};

use super::dial::HANDSHAKE_ROUND_TRIPS;
use super::pending::PendingRequest;
use super::queues::{PeerCore, PeerRpc};
use super::rpc_message::RpcMessage;

/// How often a pending RPC checks whether its connection was replaced.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long a core's first request to a broker waits for the connection. After a disconnect, requests fail at once.
const FIRST_CONNECTION_WAIT: Duration = Duration::from_millis(500);

/// The delay between checks for a connection that is being opened.
const CONNECT_POLL_INTERVAL: Duration = Duration::from_millis(10);

impl<R: Runtime> PeerRpc<R> {
    /// Allocates the id of a request that the caller sends later.
    pub(in crate::node) fn begin_request(&self) -> PendingRequest<'_> {
        self.requests.begin()
    }

    /// Sends a request to core 0 of another broker. `build` creates the request from its request id. Returns `None`
    /// if the request cannot be sent.
    pub(in crate::node) fn send_request(
        &self,
        to: NodeId,
        build: impl FnOnce(u64) -> RpcMessage,
    ) -> Option<PendingRequest<'_>> {
        let request = self.begin_request();
        self.send(to, build(request.id()).encode()).ok().map(|()| request)
    }

    /// Sends a transaction request and waits for the response. Returns `None` after a timeout or if the connection is
    /// lost; the other broker may still have handled the request.
    ///
    /// A core sends all its requests for a broker over one control connection, so a retry cannot overtake the original.
    pub(in crate::node) async fn request(
        self: &Rc<Self>,
        to: NodeId,
        timeout: Duration,
        build: impl FnOnce(u64) -> RpcMessage + Send + 'static,
    ) -> Option<RpcMessage> {
        let (peer, channel) = (self.counterpart(to)?, PeerChannel::Control);
        if self.connected_protocol(peer, channel).await? >= ProtocolVersions::PER_CORE_TRANSACTIONS {
            return self.exchange(peer, channel, timeout, build).await;
        }
        let relay = move |peers: Rc<Self>| async move {
            peers.exchange((to, CoreId(0)), channel, timeout, build).await
        };
        self.context.call(self, CoreId(0), relay).await
    }

    /// Like [`Self::request`], for monitoring and share group requests. They can be large, so they use the data channel.
    /// Also returns `None` if the other broker is too old to support monitoring queries. Share group requests need no
    /// further check, because the metadata version guarantees that every broker supports them.
    pub(in crate::node) async fn query(
        &self,
        to: NodeId,
        timeout: Duration,
        build: impl FnOnce(u64) -> RpcMessage,
    ) -> Option<RpcMessage> {
        let (peer, channel) = (self.counterpart(to)?, PeerChannel::Data);
        if self.connected_protocol(peer, channel).await? < ProtocolVersions::CLUSTER_OPERATIONS {
            return None;
        }
        self.exchange(peer, channel, timeout, build).await
    }

    /// Sends a message that has no response, if the broker is reachable and supports the `protocol` version.
    pub(in crate::node) async fn notify(&self, to: NodeId, protocol: u8, message: Bytes) {
        if let Some(peer) = self.counterpart(to)
            && self.connected_protocol(peer, PeerChannel::Data).await >= Some(protocol)
        {
            let _ = self.send_to(peer, message);
        }
    }

    /// The core of another broker that receives this core's requests.
    fn counterpart(&self, node: NodeId) -> Option<PeerCore> {
        let cores = self.context.catalog().image().session(node)?.cores;
        Some((node, CoreId(self.context.id.0 % cores)))
    }

    /// Connects to a remote core if necessary, and returns the protocol version of the open connection.
    async fn connected_protocol(&self, peer: PeerCore, channel: PeerChannel) -> Option<u8> {
        self.connect_channel(peer, channel);

        let handshakes = self.round_trip(peer.0).unwrap_or_default() * 2 * HANDSHAKE_ROUND_TRIPS;
        let deadline = self.context.monotonic().after(FIRST_CONNECTION_WAIT + handshakes);
        let is_opening =
            || self.route(peer, channel).is_some_and(|to| to.number.get() == 0 && to.is_maintained.get());
        while is_opening() && self.context.monotonic() < deadline {
            self.context.runtime.sleep(CONNECT_POLL_INTERVAL).await;
        }

        (self.connection_on(peer, channel) > 0).then(|| self.protocol_to(peer))
    }

    async fn exchange(
        &self,
        peer: PeerCore,
        channel: PeerChannel,
        timeout: Duration,
        build: impl FnOnce(u64) -> RpcMessage,
    ) -> Option<RpcMessage> {
        let (connection, request) = (self.connection_on(peer, channel), self.begin_request());
        let message = build(request.id()).encode();
        // Retry once, because the first send after a reconnect always fails in order to report the earlier
        // disconnect.
        let send = || self.send_on(peer, channel, message.clone().into());
        send().or_else(|_| send()).ok()?;

        let deadline = self.context.monotonic().after(timeout);
        while self.context.monotonic() < deadline
            && self.connection_on(peer, channel) == connection
            && !request.has_response()
        {
            self.context.wait_at_most(POLL_INTERVAL, request.received().wait()).await;
        }
        request.into_response()
    }

    /// Sends a response to the requesting core, connecting to it if necessary. The response is dropped after `timeout`,
    /// when the requester no longer waits for it.
    pub(in crate::node) async fn respond(&self, peer: PeerCore, timeout: Duration, response: Bytes) {
        let deadline = self.context.monotonic().after(timeout);
        let channel = RpcMessage::response_channel(&response);
        while self.send_on(peer, channel, response.clone().into()).is_err()
            && self.context.monotonic() < deadline
        {
            self.connect_channel(peer, channel);
            self.context.runtime.sleep(CONNECT_POLL_INTERVAL).await;
        }
    }

    /// Passes a response to the task that sent the request, if that task is still waiting.
    pub(in crate::node) fn complete_request(&self, request_id: u64, response: RpcMessage) {
        self.requests.complete(request_id, response);
    }
}
