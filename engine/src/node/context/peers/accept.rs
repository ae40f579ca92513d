//! Accepts connections from other brokers, runs the handshake and passes each connection to the core that the peer
//! asked for.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use base::io::{Link, Network, Priority, Runtime};
use base::{CoreId, Signal};
use cluster::peer::{ConnectingBroker, InboundHandshake, PeerChannel};

use super::connection::Incoming;
use super::handshake::accept_handshake;
use super::identity;
use super::queues::{PeerRpc, PeerSetup};
use crate::node::context::mailbox::message::CoreMessage;
use crate::node::context::mailbox::registry::ComponentRegistry;

/// The time limit for the handshake on an accepted connection.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// The most concurrent handshakes per core. Further connections wait in the listen backlog.
const HANDSHAKES_MAX: usize = 64;

/// The most incoming inter-broker connections per core.
const INCOMING_MAX: usize = 2048;

/// Counts the handshakes in progress.
#[derive(Default)]
struct PendingHandshakes {
    count: Cell<usize>,
    ended: Signal,
}

/// Serves connections that bypass the message queues. A starting broker opens one to copy the metadata.
pub(in crate::node) trait DirectConnectionHandler: 'static {
    async fn serve_direct(&self, peer: &ConnectingBroker, link: &impl Link);
}

impl<R: Runtime> PeerRpc<R> {
    /// Starts the inter-broker networking tasks. Every core accepts connections, and core 0 also connects to all
    /// brokers. Pass the returned tasks to `Core::shut_down`.
    #[must_use]
    pub(in crate::node) fn start_connections<N: Network>(
        self: &Rc<Self>,
        network: &N,
        setup: &PeerSetup,
        handler: Rc<impl DirectConnectionHandler>,
    ) -> Vec<R::Job> {
        let (weak, dial_network, dial_setup) = (Rc::downgrade(self), network.clone(), setup.clone());
        let dial = move |peer, channel| {
            let Some(this) = weak.upgrade() else { return };
            let task = this.clone().keep_connected(dial_network.clone(), dial_setup.clone(), peer, channel);
            this.context.runtime.spawn_with(priority_of(channel), task);
        };
        let _ = self.dial.set(Box::new(dial));
        let mut tasks = vec![self.context.runtime.start_with(
            Priority::Control,
            self.clone().accept_peers(network.clone(), setup.clone(), handler),
        )];
        // Start at a random request id, so that a late response to the previous incarnation matches no new request.
        self.requests.start_ids_after(setup.incarnation.as_u64_pair().1 >> 1);
        if self.context.id == CoreId(0) {
            tasks.push(self.context.runtime.start(self.clone().connect_to_all_brokers(setup.clone())));
            if !setup.bootstrap.is_empty() {
                tasks.push(
                    self.context
                        .runtime
                        .start(self.clone().probe_bootstrap_servers(network.clone(), setup.clone())),
                );
            }
        }
        tasks
    }

    async fn accept_peers<N: Network>(
        self: Rc<Self>,
        network: N,
        setup: PeerSetup,
        handler: Rc<impl DirectConnectionHandler>,
    ) {
        let handshakes = Rc::new(PendingHandshakes::default());
        loop {
            while handshakes.count.get() >= HANDSHAKES_MAX {
                handshakes.ended.wait().await;
            }
            let link = network.accept().await;
            if self.is_shut_down() {
                return;
            }
            handshakes.count.set(handshakes.count.get() + 1);
            let handler = handler.clone();
            let (peers, setup, handshakes) = (self.clone(), setup.clone(), handshakes.clone());
            self.context.runtime.spawn_with(Priority::Control, async move {
                let (local, acceptor) = (
                    peers.handshake_identity(&setup),
                    InboundHandshake::new(peers.context.runtime.random_id()).with_protocols(setup.protocols),
                );
                let own = (&local, &setup.secret);
                let screen = async |&peer: &ConnectingBroker| {
                    // Check the peer's broker id for conflicts on core 0, because only that core has a connection
                    // from every running broker.
                    peers
                        .context
                        .call_with(Priority::Control, &peers, CoreId(0), move |peers| async move {
                            identity::screen(
                                &peer,
                                &peers.context.node,
                                peers.context.catalog().image(),
                                &peers,
                            )
                        })
                        .await
                };
                let handshake = accept_handshake(
                    &link,
                    acceptor,
                    own,
                    screen,
                    &peers.context.log_limiter,
                    peers.context.monotonic(),
                );
                let peer = peers.context.runtime.run_with_timeout(HANDSHAKE_TIMEOUT, handshake).await;
                handshakes.count.set(handshakes.count.get() - 1);
                handshakes.ended.notify();
                if let Some(Some(peer)) = peer {
                    peers.route_peer_connection(peer, link, handler);
                }
            });
        }
    }

    /// Moves an accepted connection to the core that the peer requested.
    fn route_peer_connection<L: Link, H: DirectConnectionHandler>(
        self: Rc<Self>,
        peer: ConnectingBroker,
        link: L,
        handler: Rc<H>,
    ) {
        let serve = move |peers: Rc<Self>, link: L, handler: Rc<H>| {
            let task = peers.clone().serve_peer_connection(peer, link, handler);
            peers.context.runtime.spawn_with(priority_of(peer.channel()), task);
        };

        if peer.target_core == self.context.id {
            serve(self, link, handler);
        } else if let Ok(detached) = link.hand_over() {
            let task = move |components: &ComponentRegistry| {
                serve(components.get::<Self>(), L::adopt(detached), components.get::<H>());
            };
            self.context.mailbox.send_with(
                priority_of(peer.channel()),
                peer.target_core,
                CoreMessage::Run(Box::new(task)),
            );
        }
    }

    async fn serve_peer_connection(
        self: Rc<Self>,
        peer: ConnectingBroker,
        link: impl Link,
        handler: Rc<impl DirectConnectionHandler>,
    ) {
        if peer.connection == 0 {
            handler.serve_direct(&peer, &link).await;
            return;
        }

        let incoming = Incoming::new(peer, self.context.monotonic());
        let Some(incoming) = self.register_incoming(incoming, INCOMING_MAX) else {
            return;
        };
        tracing::debug!(broker = peer.node.0, core = peer.core.0, "another broker connected");
        let reason = self.run_incoming_connection(&incoming, link).await;
        tracing::debug!(
            broker = peer.node.0,
            core = peer.core.0,
            "incoming connection from another broker closed: {reason}"
        );
        self.unregister_incoming(&incoming);
    }
}

fn priority_of(channel: PeerChannel) -> Priority {
    match channel {
        PeerChannel::Control => Priority::Control,
        PeerChannel::Data => Priority::Normal,
    }
}
