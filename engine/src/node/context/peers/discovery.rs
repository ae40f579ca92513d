//! Finds the addresses of other brokers. An address comes from `controller.quorum.voters`, from the other broker's
//! own announcement when it connects, or from the metadata.
//!
//! For a voter listed in the configuration, the address in the metadata is never used. If the data directory is a
//! copy, that address would lead to the original cluster.

use std::rc::Rc;
use std::time::Duration;

use base::io::{Address, Network, Runtime};
use base::{CoreId, NodeId};
use cluster::peer::{DialTarget, OutboundHandshake};

use super::dial::HANDSHAKE_TIMEOUT;
use super::handshake::{PeerConnectError, initiate_handshake};
use super::queues::{PeerRpc, PeerSetup};
use crate::node::context::mailbox::message::{CoreMessage, core_task};

/// How often a broker without any peer connection probes its bootstrap servers.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

impl<R: Runtime> PeerRpc<R> {
    /// The candidate inter-broker addresses of a broker, most likely first. Empty if the broker has left the cluster.
    pub(super) fn addresses_of(&self, setup: &PeerSetup, node: NodeId) -> Vec<Address> {
        let catalog = self.context.catalog();
        let image = catalog.image();
        let configured =
            setup.brokers.iter().find(|(other, _)| *other == node).map(|(_, address)| address.clone());
        // A new peer may not be registered yet, and a joining broker has no metadata at all.
        let may_be_member = self.protocol_of(node).is_some() || image.cluster().is_none();
        if !may_be_member && configured.is_none() && image.broker(node).is_none() {
            self.announced_addresses.borrow_mut().remove(&node);
            return Vec::new();
        }
        let announced = self.announced_addresses.borrow().get(&node).cloned();
        let mut addresses: Vec<Address> = Vec::new();
        let stored = image.address(node).filter(|_| configured.is_none()).cloned();
        for address in configured.into_iter().chain(announced).chain(stored) {
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        addresses
    }

    /// Records a broker's address on all cores and connects to that broker. The address is one that the broker
    /// announced or was reached at. Call this on core 0.
    pub(in crate::node) fn record_peer_address(&self, node: NodeId, address: Address) {
        for other in (1..self.context.node.cores).map(CoreId) {
            let address = address.clone();
            let record = move |peers: &Rc<Self>| {
                peers.announced_addresses.borrow_mut().insert(node, address);
            };
            self.context.mailbox.send(other, CoreMessage::Run(core_task(record)));
        }
        self.announced_addresses.borrow_mut().insert(node, address);
        self.connect_to_peer((node, CoreId(0)));
    }

    /// Keeps core 0 connected to every registered or configured broker until the task is stopped.
    pub(super) async fn connect_to_all_brokers(self: Rc<Self>, setup: PeerSetup) {
        loop {
            let metadata_applied = self.context.metadata_applied.wait();
            let catalog = self.context.catalog();
            let registered = catalog.image().brokers().map(|(node, _)| node);
            let configured = setup.brokers.iter().map(|(node, _)| *node);
            for node in registered.chain(configured).filter(|node| *node != self.context.node.id) {
                self.connect_to_peer((node, CoreId(0)));
            }
            metadata_applied.await;
        }
    }

    /// Probes the bootstrap servers whenever this broker has no peer connection, until the task is stopped.
    pub(super) async fn probe_bootstrap_servers<N: Network>(self: Rc<Self>, network: N, setup: PeerSetup) {
        loop {
            let is_isolated = self.connected().is_empty();
            for address in setup.other_bootstrap_servers().filter(|_| is_isolated) {
                // Connection number 0 marks a probe. Regular connections are numbered from 1.
                let (connection, nonce) = (0, self.context.runtime.random_id());
                let (target, secret) = (DialTarget { node: None, core: CoreId(0) }, setup.secret.clone());
                let initiator = OutboundHandshake::new(
                    &self.handshake_identity(&setup),
                    secret,
                    self.context.id,
                    connection,
                    target,
                    nonce,
                );
                let handshake = initiate_handshake(&network, address, initiator);
                let result = self.context.runtime.run_with_timeout(HANDSHAKE_TIMEOUT, handshake).await;
                match result.unwrap_or(Err(PeerConnectError::TimedOut)) {
                    Ok((_, remote)) => self.record_peer_address(remote.node, address.clone()),
                    Err(error) => {
                        setup.status.set_peer_error(address, &error);
                    }
                }
            }
            self.context.runtime.sleep(PROBE_INTERVAL).await;
        }
    }
}
