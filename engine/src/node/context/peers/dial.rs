//! Maintains an outgoing connection to another broker: connects, runs the handshake and reconnects after a failure.

use std::rc::Rc;
use std::time::Duration;

use base::io::{Address, Network, Runtime};
use base::{CoreId, Instant, NodeId};
use cluster::peer::{
    DialTarget, HandshakeError, HandshakeRefusal, LocalBroker, OutboundHandshake, PeerChannel,
};

use super::handshake::{PeerConnectError, initiate_handshake};
use super::identity::DuplicateRefusals;
use super::queues::{PeerCore, PeerRpc, PeerSetup};
use super::transport::DisconnectReason;

/// The time limit for connecting and completing the handshake.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// The round trips for connecting, for the Challenge and for the Hello.
pub(super) const HANDSHAKE_ROUND_TRIPS: u32 = 3;

/// The initial reconnect backoff. It doubles up to the maximum, which bounds the time to notice that a broker is back.
pub(crate) const RECONNECT_BACKOFF: Duration = Duration::from_millis(50);
const RECONNECT_BACKOFF_MAX: Duration = Duration::from_secs(1);

/// The reconnect delay after a peer has refused this process as a duplicate of a broker that is still connected. It
/// is short so that a restarted broker can replace its previous incarnation before that incarnation is fenced.
const DUPLICATE_RETRY: Duration = Duration::from_millis(250);

/// A data connection that has received nothing for this long tests the control connection once an attempt to reopen it
/// fails. It spans three handshakes, so that packet loss on a saturated link does not disturb the control connection.
const DATA_OUTAGE_MAX: Duration = Duration::from_secs(5);

impl<R: Runtime> PeerRpc<R> {
    /// The identity that this broker presents in a handshake.
    pub(super) fn handshake_identity(&self, setup: &PeerSetup) -> LocalBroker {
        LocalBroker {
            cluster: Some(self.context.node.cluster).filter(|cluster| !cluster.is_nil()),
            node: self.context.node.id,
            directory: self.context.node.directory,
            epoch: None,
            incarnation: setup.incarnation,
            cores: self.context.node.cores,
        }
    }

    /// Starts maintaining a data connection to a core of another broker, unless this core already does.
    pub(in crate::node) fn connect_to_peer(&self, peer: PeerCore) {
        self.connect_channel(peer, PeerChannel::Data);
    }

    /// Starts maintaining the connections that a channel to a remote core needs.
    pub(super) fn connect_channel(&self, peer: PeerCore, channel: PeerChannel) {
        let Some(dial) = self.dial.get() else { return };
        for channel in [self.primary_channel(peer), channel] {
            let outgoing = self.outgoing(peer, channel);
            if !outgoing.is_maintained.get() && self.should_dial(peer, channel) {
                outgoing.is_maintained.set(true);
                dial(peer, channel);
            }
        }
    }

    /// Whether a broker has registered without this core.
    pub(in crate::node) fn is_core_removed(&self, (node, core): PeerCore) -> bool {
        let cores = self.context.catalog().image().session(node).map(|session| session.cores);
        core != CoreId(0) && cores.is_some_and(|cores| core.0 >= cores)
    }

    fn should_dial(&self, peer: PeerCore, channel: PeerChannel) -> bool {
        if self.is_core_removed(peer) || self.is_shut_down() {
            return false;
        }

        // While a peer is unreachable, only the primary connection is retried.
        let primary = self.primary_channel(peer);
        channel == primary || self.connection_on(peer, primary) > 0
    }

    /// Keeps a connection to a remote core open for as long as that core exists and this core runs.
    pub(super) async fn keep_connected<N: Network>(
        self: Rc<Self>,
        network: N,
        setup: PeerSetup,
        peer: PeerCore,
        channel: PeerChannel,
    ) {
        let (node, outgoing) = (peer.0, self.outgoing(peer, channel));
        let (mut backoff, mut last_error, mut failures) = (RECONNECT_BACKOFF, None, 0);
        let (mut duplicate, mut outage_began) = (DuplicateRefusals::default(), self.context.monotonic());

        while self.should_dial(peer, channel) {
            let mut addresses = self.addresses_of(&setup, node);
            if addresses.is_empty() {
                break;
            }
            addresses.retain(|address| !duplicate.is_final(address));
            if addresses.is_empty() {
                self.context.runtime.sleep(RECONNECT_BACKOFF_MAX).await;
                continue;
            }

            let address = addresses.swap_remove(failures % addresses.len());
            match self.run_connection(&network, &setup, &address, peer, channel).await {
                Ok(reason) => {
                    if !self.is_shut_down() {
                        tracing::warn!(broker = node.0, %address, ?channel, "lost the connection to another broker: {reason}");
                    }

                    last_error = None;
                    outage_began = outgoing.received.last.get();
                    // Keep backing off if connections fail right after they open.
                    if self.context.monotonic().since(outgoing.opened_at.get()) > RECONNECT_BACKOFF_MAX {
                        backoff = RECONNECT_BACKOFF;
                    }
                }
                Err(error) => {
                    failures += 1;
                    setup.status.set_peer_error(&address, &error);
                    if matches!(
                        error,
                        PeerConnectError::Handshake(HandshakeError::Refused(HandshakeRefusal::Duplicate(_)))
                    ) {
                        duplicate.record(&address);
                        backoff = DUPLICATE_RETRY;
                    }
                    // Log only when the cause changes, because an outage can last for days.
                    if last_error.as_ref() != Some(&error) && !self.is_shut_down() {
                        tracing::warn!(broker = node.0, %address, "failed to connect to another broker: {error}");
                        last_error = Some(error);
                    }

                    let now = self.context.monotonic();
                    // A stalled shard has its lag time, after which its broker reports it as hung.
                    let outage_max = DATA_OUTAGE_MAX.max(self.context.node.settings.liveness.replica_lag_max);
                    if channel == PeerChannel::Data && now.since(outage_began) > outage_max {
                        self.reopen_control_connection(node, outage_began).await;
                        // Keep testing, because the peer may return and accept only the control connection.
                        outage_began = now;
                    }
                }
            }

            self.context.runtime.sleep(backoff).await;
            backoff = (backoff * 2).min(RECONNECT_BACKOFF_MAX);
        }

        outgoing.is_maintained.set(false);
    }

    /// Opens a connection and runs it until it closes. A connection that was never confirmed counts as a failed attempt.
    async fn run_connection<N: Network>(
        self: &Rc<Self>,
        network: &N,
        setup: &PeerSetup,
        address: &Address,
        peer: PeerCore,
        channel: PeerChannel,
    ) -> Result<DisconnectReason, PeerConnectError> {
        let (link, protocol) = self.open_connection(network, setup, address, peer, channel).await?;
        setup.status.clear_peer_error(address);

        let reason = self.run_outgoing_connection(peer, channel, link, protocol).await;
        let outgoing = self.outgoing(peer, channel);
        outgoing.window.borrow_mut().close();
        if outgoing.received.is_confirmed.get() { Ok(reason) } else { Err(PeerConnectError::Unconfirmed) }
    }

    /// Connects, runs the handshake and opens the send window. Also returns the negotiated protocol version.
    async fn open_connection<N: Network>(
        &self,
        network: &N,
        setup: &PeerSetup,
        address: &Address,
        peer: PeerCore,
        channel: PeerChannel,
    ) -> Result<(N::Link, u8), PeerConnectError> {
        let (node, core) = peer;
        let (identity, target) = (self.handshake_identity(setup), DialTarget { node: Some(node), core });
        let (number, nonce) = (self.next_connection(), self.context.runtime.random_id());
        let mut initiator =
            OutboundHandshake::new(&identity, setup.secret.clone(), self.context.id, number, target, nonce);
        initiator.set_channel(channel, setup.protocols);
        if self.context.catalog().image().address(node) == Some(address) {
            initiator.expect_member();
        }

        let began = self.context.monotonic();
        let handshake = initiate_handshake(network, address, initiator);
        let timeout = HANDSHAKE_TIMEOUT + self.round_trip(node).unwrap_or_default() * HANDSHAKE_ROUND_TRIPS;
        let result = self.context.runtime.run_with_timeout(timeout, handshake).await;
        let (link, remote) = result.ok_or(PeerConnectError::TimedOut)??;

        let outgoing = self.outgoing(peer, channel);
        outgoing.number.set(number);
        outgoing.opened_at.set(self.context.monotonic());
        outgoing.received.open(outgoing.opened_at.get());
        outgoing.must_reconnect.set(false);
        outgoing.is_heartbeat_due.set(false);
        outgoing.window.borrow_mut().open(remote.window);

        if self.is_quorum_connection(peer, channel) {
            self.update_round_trip(node, outgoing.opened_at.get().since(began) / HANDSHAKE_ROUND_TRIPS);

            if let Some(progress) = self.progress_messages.borrow().get(&node) {
                outgoing.window.borrow_mut().push_first(progress.clone());
            }
            if let Some(greeting) = self.address_message.get() {
                outgoing.window.borrow_mut().push_first(greeting.clone());
            }
        }

        // A secondary connection that was requested earlier has waited for this one.
        if self.route(peer, channel.other()).is_some() {
            self.connect_channel(peer, channel.other());
        }
        Ok((link, remote.protocol))
    }

    /// Records that a broker has reported a hung shard. That broker gives up its leaderships itself, and the shard may
    /// be the one to accept a new control connection, so the current one must stay.
    pub(in crate::node) fn record_hung_shard(&self, node: NodeId) {
        self.outgoing((node, CoreId(0)), PeerChannel::Control).hung_shard_at.set(self.context.monotonic());
    }

    /// Replaces the control connection to a broker, unless it was opened during the outage of a data connection.
    ///
    /// A firewall, a lack of descriptors or the loss of large packets can break new connections and spare the control
    /// connection. The affected broker would then keep leading partitions that it cannot replicate. Without its control
    /// connection, it is fenced.
    async fn reopen_control_connection(self: &Rc<Self>, node: NodeId, outage_began: Instant) {
        let reopen = move |peers: Rc<Self>| async move {
            let control = peers.outgoing((node, CoreId(0)), PeerChannel::Control);
            if control.opened_at.get().max(control.hung_shard_at.get()) <= outage_began {
                control.must_reconnect.set(true);
            }
        };
        self.context.call(self, CoreId(0), reopen).await;
    }
}
