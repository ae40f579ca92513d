//! Keeps a connection to another broker: dials, greets, and begins anew when it ends.

use std::rc::Rc;
use std::time::Duration;

use super::greet::{Away, greet};
use super::identity::DuplicateRefusals;
use super::post::PeerSetup;
use crate::base::{CoreId, NodeId};
use crate::io::{Address, Network, Runtime};
use crate::node::core::Core;
use crate::peer::{Dialling, GreetError, Myself, Protocols, Refusal, Whom};

/// How long a connection and its greeting may take.
pub(crate) const GREETED_WITHIN: Duration = Duration::from_secs(2);

/// How long a broker that cannot be reached is left alone: the first time, and at most. It doubles in between, and a broker
/// that comes back is found within the last.
pub(crate) const AGAIN_AFTER: Duration = Duration::from_millis(50);
const AGAIN_AFTER_MAX: Duration = Duration::from_secs(1);

/// The pause after a refusal as a duplicate. It lets a restarted broker replace its predecessor before that one is fenced.
const DUPLICATE_RETRY: Duration = Duration::from_millis(250);

impl<R: Runtime> Core<R> {
    /// What this broker says of itself.
    pub(super) fn myself(&self, setup: &PeerSetup) -> Myself {
        Myself {
            cluster: Some(self.node.cluster).filter(|cluster| !cluster.is_nil()),
            node: self.node.id,
            directory: self.node.directory,
            epoch: None,
            incarnation: setup.incarnation,
            cores: self.node.cores,
        }
    }

    /// Keeps this core connected to a core of another broker from now on.
    pub(in crate::node) fn connect(&self, (node, core): (NodeId, CoreId)) {
        if let Some(dial) = self.peers.dial.get() {
            dial(node, core);
        }
    }

    /// Keeps this core connected to a core of another broker, until that one has left the cluster or this core ends.
    pub(super) async fn keep_connected<N: Network>(
        self: Rc<Self>,
        network: N,
        setup: PeerSetup,
        (node, core): (NodeId, CoreId),
    ) {
        let outgoing = self.peers.outgoing((node, core));
        let (mut pause, mut said, mut failures) = (AGAIN_AFTER, None, 0);
        let mut duplicate = DuplicateRefusals::default();
        while !self.peers.has_ended() {
            let mut addresses = self.addresses_of(&setup, node);
            if addresses.is_empty() {
                break;
            }
            addresses.retain(|address| !duplicate.is_final(address));
            if addresses.is_empty() {
                self.runtime.sleep(AGAIN_AFTER_MAX).await;
                continue;
            }
            let address: Address = addresses.swap_remove(failures % addresses.len());
            let whom = Whom { node: Some(node), core };
            let (connection, nonce) = (self.peers.next_connection(), self.runtime.random_id());
            let secret = setup.secret.clone();
            let mut dialling = Dialling::new(&self.myself(&setup), secret, self.id, connection, whom, nonce);
            if self.catalog().image().address(node) == Some(&address) {
                dialling.expect_member();
            }
            let greeting = greet(&network, &address, dialling);
            match self.runtime.limited(GREETED_WITHIN, greeting).await.unwrap_or(Err(Away::Late)) {
                Ok((link, host)) => {
                    if (self.id, core) == (CoreId(0), CoreId(0)) {
                        tracing::info!(broker = node.0, %address, "connected to another broker");
                    }
                    let since = self.monotonic();
                    outgoing.opened.set(outgoing.opened.get() + 1);
                    outgoing.protocol.set(host.protocol);
                    outgoing.window.borrow_mut().open(host.window);
                    if core == CoreId(0)
                        && host.protocol >= Protocols::REPLICA_RECOVERY
                        && let Some(progress) = self.peers.progress_greetings.borrow().get(&node)
                    {
                        outgoing.window.borrow_mut().begin_with(progress.clone());
                    }
                    if let Some(greeting) = self.peers.greeting.get().filter(|_| core == CoreId(0)) {
                        outgoing.window.borrow_mut().begin_with(greeting.clone());
                    }
                    let over = self.tell(&outgoing, &link).await;
                    outgoing.window.borrow_mut().close();
                    tracing::warn!(broker = node.0, %address, "lost the connection to another broker: {over}");
                    said = None;
                    // One that ends as soon as it begins is no better than none.
                    if self.monotonic().since(since) > AGAIN_AFTER_MAX {
                        pause = AGAIN_AFTER;
                    }
                }
                Err(away) => {
                    failures += 1;
                    if matches!(away, Away::Greeting(GreetError::Refused(Refusal::Duplicate(_)))) {
                        duplicate.record(&address);
                        pause = DUPLICATE_RETRY;
                    }
                    // Once for each cause: it may last for days.
                    if said.as_ref() != Some(&away) {
                        tracing::warn!(broker = node.0, %address, "no connection to another broker: {away}");
                        said = Some(away);
                    }
                }
            }
            self.runtime.sleep(pause).await;
            pause = (pause * 2).min(AGAIN_AFTER_MAX);
        }
        self.peers.kept.borrow_mut().remove(&(node, core));
    }
}
