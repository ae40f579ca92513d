//! Maintains an outgoing connection to another broker: connects, runs the handshake and reconnects after a failure.

use std::rc::Rc;
use std::time::Duration;

use base::io::{Address, Network, Runtime};
use base::{CoreId, NodeId};
use cluster::peer::{
    DialTarget, HandshakeError, HandshakeRefusal, LocalBroker, OutboundHandshake, ProtocolVersions,
};

use super::handshake::{PeerConnectError, initiate_handshake};
use super::identity::DuplicateRefusals;
use super::queues::{PeerRpc, PeerSetup};

/// The time limit for connecting and completing the handshake.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// The initial reconnect backoff. It doubles up to the maximum, which bounds the time to notice that a broker is back.
pub(crate) const RECONNECT_BACKOFF: Duration = Duration::from_millis(50);
const RECONNECT_BACKOFF_MAX: Duration = Duration::from_secs(1);

/// The reconnect delay after a peer has refused this process as a duplicate of a broker that is still connected. It
/// is short so that a restarted broker can replace its previous incarnation before that incarnation is fenced.
const DUPLICATE_RETRY: Duration = Duration::from_millis(250);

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

    /// Starts maintaining a connection to a core of another broker, unless this core already does.
    pub(in crate::node) fn connect_to_peer(&self, (node, core): (NodeId, CoreId)) {
        if let Some(dial) = self.dial.get() {
            dial(node, core);
        }
    }

    /// Keeps this core connected to a core of another broker until that broker leaves the cluster or this core stops.
    pub(super) async fn keep_connected<N: Network>(
        self: Rc<Self>,
        network: N,
        setup: PeerSetup,
        (node, core): (NodeId, CoreId),
    ) {
        let outgoing = self.outgoing((node, core));
        let (mut backoff, mut last_error, mut failures) = (RECONNECT_BACKOFF, None, 0);
        let mut duplicate = DuplicateRefusals::default();
        while !self.is_shut_down() {
            let mut addresses = self.addresses_of(&setup, node);
            if addresses.is_empty() {
                break;
            }
            addresses.retain(|address| !duplicate.is_final(address));
            if addresses.is_empty() {
                self.context.runtime.sleep(RECONNECT_BACKOFF_MAX).await;
                continue;
            }
            let address: Address = addresses.swap_remove(failures % addresses.len());
            let target = DialTarget { node: Some(node), core };
            let (connection, nonce) = (self.next_connection(), self.context.runtime.random_id());
            let secret = setup.secret.clone();
            let mut initiator = OutboundHandshake::new(
                &self.handshake_identity(&setup),
                secret,
                self.context.id,
                connection,
                target,
                nonce,
            );
            if self.context.catalog().image().address(node) == Some(&address) {
                initiator.expect_member();
            }
            let handshake = initiate_handshake(&network, &address, initiator);
            match self
                .context
                .runtime
                .run_with_timeout(HANDSHAKE_TIMEOUT, handshake)
                .await
                .unwrap_or(Err(PeerConnectError::TimedOut))
            {
                Ok((link, remote)) => {
                    setup.status.clear_peer_error(&address);
                    if (self.context.id, core) == (CoreId(0), CoreId(0)) {
                        tracing::info!(broker = node.0, %address, "connected to another broker");
                    }
                    let connected_at = self.context.monotonic();
                    outgoing.opened.set(outgoing.opened.get() + 1);
                    outgoing.protocol.set(remote.protocol);
                    outgoing.window.borrow_mut().open(remote.window);
                    if core == CoreId(0)
                        && remote.protocol >= ProtocolVersions::REPLICA_RECOVERY
                        && let Some(progress) = self.progress_messages.borrow().get(&node)
                    {
                        outgoing.window.borrow_mut().push_first(progress.clone());
                    }
                    if let Some(greeting) = self.address_message.get().filter(|_| core == CoreId(0)) {
                        outgoing.window.borrow_mut().push_first(greeting.clone());
                    }
                    let reason = self.run_outgoing_connection(&outgoing, &link).await;
                    outgoing.window.borrow_mut().close();
                    tracing::warn!(broker = node.0, %address, "lost the connection to another broker: {reason}");
                    last_error = None;
                    // Keep backing off if connections fail right after they open.
                    if self.context.monotonic().since(connected_at) > RECONNECT_BACKOFF_MAX {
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
                    if last_error.as_ref() != Some(&error) {
                        tracing::warn!(broker = node.0, %address, "failed to connect to another broker: {error}");
                        last_error = Some(error);
                    }
                }
            }
            self.context.runtime.sleep(backoff).await;
            backoff = (backoff * 2).min(RECONNECT_BACKOFF_MAX);
        }
        self.maintained.borrow_mut().remove(&(node, core));
    }
}
