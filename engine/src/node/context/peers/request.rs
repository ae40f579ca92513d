//! Sends requests to other brokers and waits for their responses.

use std::time::Duration;

use base::io::Runtime;
use base::{CoreId, NodeId};
use bytes::Bytes;
use cluster::peer::PeerChannel;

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
        &self,
        to: NodeId,
        timeout: Duration,
        build: impl FnOnce(u64) -> RpcMessage,
    ) -> Option<RpcMessage> {
        let (peer, channel) = (self.counterpart(to)?, PeerChannel::Control);
        self.connect_and_wait(peer, channel).await?;
        self.exchange(peer, channel, timeout, build).await
    }

    /// Like [`Self::request`], for monitoring and share group requests. They can be large, so they use the data channel.
    pub(in crate::node) async fn query(
        &self,
        to: NodeId,
        timeout: Duration,
        build: impl FnOnce(u64) -> RpcMessage,
    ) -> Option<RpcMessage> {
        let (peer, channel) = (self.counterpart(to)?, PeerChannel::Data);
        self.connect_and_wait(peer, channel).await?;
        self.exchange(peer, channel, timeout, build).await
    }

    /// Sends a message that has no response, if the broker is reachable.
    pub(in crate::node) async fn notify(&self, to: NodeId, message: Bytes) {
        if let Some(peer) = self.counterpart(to)
            && self.connect_and_wait(peer, PeerChannel::Data).await.is_some()
        {
            let _ = self.send_to(peer, message);
        }
    }

    /// The core of another broker that receives this core's requests.
    fn counterpart(&self, node: NodeId) -> Option<PeerCore> {
        let cores = self.context.catalog().image().session(node)?.cores;
        Some((node, CoreId(self.context.id.0 % cores)))
    }

    /// Connects to a remote core if necessary. Returns `None` if the connection does not open in time.
    async fn connect_and_wait(&self, peer: PeerCore, channel: PeerChannel) -> Option<()> {
        self.connect_channel(peer, channel);

        let handshakes = self.round_trip(peer.0).unwrap_or_default() * 2 * HANDSHAKE_ROUND_TRIPS;
        let deadline = self.context.monotonic().after(FIRST_CONNECTION_WAIT + handshakes);
        let is_opening = |channel| {
            self.route(peer, channel).is_some_and(|to| to.number.get() == 0 && to.is_maintained.get())
        };
        while (is_opening(self.primary_channel(peer)) || is_opening(channel))
            && self.context.monotonic() < deadline
        {
            self.context.runtime.sleep(CONNECT_POLL_INTERVAL).await;
        }

        (self.connection_on(peer, channel) > 0).then_some(())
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
