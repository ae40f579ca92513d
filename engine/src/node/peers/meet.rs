//! The addresses of other brokers: from `controller.quorum.voters`, from the broker itself when it connects, and from the metadata.
//!
//! The stored address of a configured voter is never dialled. In a copy of a data directory it leads to the original cluster.

use std::rc::Rc;
use std::time::Duration;

use super::dial::GREETED_WITHIN;
use super::greet::greet;
use super::post::PeerSetup;
use crate::base::{CoreId, NodeId};
use crate::io::{Address, Network, Runtime};
use crate::node::core::Core;
use crate::node::mailbox::mail::Mail;
use crate::peer::{Dialling, Whom};

/// How often a broker that reaches no other looks whether one is at the addresses of its settings.
const LOOK_EVERY: Duration = Duration::from_secs(1);

impl<R: Runtime> Core<R> {
    /// Where a broker may take connections of others, the likeliest first; none if it left the cluster.
    pub(super) fn addresses_of(&self, setup: &PeerSetup, node: NodeId) -> Vec<Address> {
        let catalog = self.catalog();
        let image = catalog.image();
        let set = setup.brokers.iter().find(|(other, _)| *other == node).map(|(_, address)| address.clone());
        // One that only just came is not registered yet, and a broker that joins knows of none.
        let may_be_there = self.peers.guest_connection((node, CoreId(0))) > 0 || image.cluster().is_none();
        if !may_be_there && set.is_none() && image.broker(node).is_none() {
            self.peers.met.borrow_mut().remove(&node);
            return Vec::new();
        }
        let told = self.peers.met.borrow().get(&node).cloned();
        let mut addresses: Vec<Address> = Vec::new();
        let stored = image.address(node).filter(|_| set.is_none()).cloned();
        for address in set.into_iter().chain(told).chain(stored) {
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        addresses
    }

    /// Another broker says where it takes connections, or answered there. On core 0.
    pub(in crate::node) fn meet(&self, node: NodeId, address: Address) {
        for other in (1..self.node.cores).map(CoreId) {
            let address = address.clone();
            let note = move |core: &Rc<Core<R>>| {
                core.peers.met.borrow_mut().insert(node, address);
            };
            self.mailbox.send(other, Mail::Run(Box::new(note)));
        }
        self.peers.met.borrow_mut().insert(node, address);
        self.connect((node, CoreId(0)));
    }

    /// Keeps core 0 connected to all brokers of the cluster. It ends only with its job.
    pub(super) async fn keep_company(self: Rc<Self>, setup: PeerSetup) {
        loop {
            let followed = self.followed.wait();
            let catalog = self.catalog();
            let registered = catalog.image().brokers().map(|(node, _)| node);
            let named = setup.brokers.iter().map(|(node, _)| *node);
            for node in registered.chain(named).filter(|node| *node != self.node.id) {
                self.connect((node, CoreId(0)));
            }
            followed.await;
        }
    }

    /// Finds brokers at the addresses of the settings while it reaches no other. It ends only with its job.
    pub(super) async fn seek_company<N: Network>(self: Rc<Self>, network: N, setup: PeerSetup) {
        loop {
            let is_lonely = self.peers.connected().is_empty();
            for address in setup.other_bootstrap_servers().filter(|_| is_lonely) {
                // The connections that count begin with 1.
                let (connection, nonce) = (0, self.runtime.random_id());
                let (whom, secret) = (Whom { node: None, core: CoreId(0) }, setup.secret.clone());
                let dialling = Dialling::new(&self.myself(&setup), secret, self.id, connection, whom, nonce);
                let greeting = greet(&network, address, dialling);
                if let Some(Ok((_, host))) = self.runtime.limited(GREETED_WITHIN, greeting).await {
                    self.meet(host.node, address.clone());
                }
            }
            self.runtime.sleep(LOOK_EVERY).await;
        }
    }
}
