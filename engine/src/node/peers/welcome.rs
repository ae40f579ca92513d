//! Accepts connections from other brokers, runs the handshake and moves each connection to the core that it requests.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use super::greet::answer;
use super::identity;
use super::post::PeerSetup;
use crate::base::{CoreId, Signal};
use crate::io::{Link, Network, Runtime};
use crate::node::core::Core;
use crate::node::mailbox::mail::Mail;
use crate::peer::{Answering, Guest};

/// The time limit for the handshake on an accepted connection.
const GREETED_WITHIN: Duration = Duration::from_secs(5);

/// The most concurrent handshakes per core. Further connections wait in the listen backlog.
const STRANGERS_MAX: usize = 64;

/// The most incoming inter-broker connections per core.
const GUESTS_MAX: usize = 1024;

/// Counts the handshakes in progress.
#[derive(Default)]
struct Greetings {
    count: Cell<usize>,
    ended: Signal,
}

impl<R: Runtime> Core<R> {
    /// Starts the inter-broker networking tasks. Every core accepts connections, and core 0 also connects to all
    /// brokers. Pass the returned tasks to [`Core::shut_down`].
    #[must_use]
    pub fn start_peers<N: Network>(self: &Rc<Self>, network: &N, setup: &PeerSetup) -> Vec<R::Job> {
        let (weak, dial_network, dial_setup) = (Rc::downgrade(self), network.clone(), setup.clone());
        let dial = move |node, core| {
            let Some(this) = weak.upgrade() else { return };
            if this.peers.kept.borrow_mut().insert((node, core)) {
                let (network, setup) = (dial_network.clone(), dial_setup.clone());
                this.runtime.spawn(this.clone().keep_connected(network, setup, (node, core)));
            }
        };
        let _ = self.peers.dial.set(Box::new(dial));
        let mut tasks = vec![self.runtime.start(self.clone().take_guests(network.clone(), setup.clone()))];
        if self.id == CoreId(0) {
            // Start at a random request id, so that a late response to the previous incarnation matches no new request.
            self.control().questions.set(setup.incarnation.as_u64_pair().1 >> 1);
            tasks.push(self.runtime.start(self.clone().keep_company(setup.clone())));
            if !setup.bootstrap.is_empty() {
                tasks.push(self.runtime.start(self.clone().seek_company(network.clone(), setup.clone())));
            }
        }
        tasks
    }

    async fn take_guests<N: Network>(self: Rc<Self>, network: N, setup: PeerSetup) {
        let handshakes = Rc::new(Greetings::default());
        loop {
            while handshakes.count.get() >= STRANGERS_MAX {
                handshakes.ended.wait().await;
            }
            let link = network.accept().await;
            if self.peers.has_ended() {
                return;
            }
            handshakes.count.set(handshakes.count.get() + 1);
            let (core, setup, handshakes) = (self.clone(), setup.clone(), handshakes.clone());
            self.runtime.spawn(async move {
                let (local, acceptor) = (core.myself(&setup), Answering::new(core.runtime.random_id()));
                let own = (&local, &setup.secret);
                let screen = async |&peer: &Guest| {
                    // Only core 0 has a connection from every running broker.
                    core.call(CoreId(0), move |core| async move {
                        identity::screen(&peer, &core.node, core.catalog().image(), &core.peers)
                    })
                    .await
                };
                let handshake = answer(&link, acceptor, own, screen, &core.log_limiter, core.monotonic());
                let peer = core.runtime.limited(GREETED_WITHIN, handshake).await;
                handshakes.count.set(handshakes.count.get() - 1);
                handshakes.ended.notify();
                if let Some(Some(peer)) = peer {
                    core.lead(peer, link).await;
                }
            });
        }
    }

    /// Moves an accepted connection to the core that the peer requested.
    async fn lead<L: Link>(self: Rc<Self>, peer: Guest, link: L) {
        if peer.wanted_core == self.id {
            return self.host_guest(peer, link).await;
        }
        if let Ok(detached) = link.hand_over() {
            let task = move |core: &Rc<Core<R>>| {
                let target = core.clone();
                core.runtime.spawn(async move { target.host_guest(peer, L::adopt(detached)).await });
            };
            self.mailbox.send(peer.wanted_core, Mail::Run(Box::new(task)));
        }
    }

    async fn host_guest(self: Rc<Self>, peer: Guest, link: impl Link) {
        if peer.connection == 0 {
            self.serve_metadata_copy(&peer, &link).await;
            return;
        }
        let Some(incoming) = self.peers.enter(peer, GUESTS_MAX, self.monotonic()) else { return };
        tracing::debug!(broker = peer.node.0, core = peer.core.0, "another broker connected");
        let reason = self.hear(&incoming, &link).await;
        tracing::debug!(
            broker = peer.node.0,
            core = peer.core.0,
            "incoming connection from another broker closed: {reason}"
        );
        self.peers.leave(&incoming);
    }
}
