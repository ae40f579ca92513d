//! Runs the contract tests of `base::io::Network` on real loopback sockets, and tests revocation on them.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use auth::authority::Authority;
use base::io::{Address, Link, LinkError, Network};
use runtime::executor::{ExecutorSettings, RingKind, start};
use server::net::socket::bind;
use server::peer::{PeerLink, PeerNetwork};
use server::tls::{ReloadableTls, TlsPeers};
use sim_machine::contract::links;
use sim_machine::contract::links::EndpointPair;
use sim_machine::contract_tests;
use sim_machine::world::both;

use crate::harness::directory;
use crate::own_certificates::{issue, valid, write_stores};

/// A host name that goes through the system resolver and resolves only to 127.0.0.1.
const HOST: &str = "127.1";

fn open() -> (PeerNetwork, Address) {
    open_with(None)
}

fn open_with(keys: Option<Arc<ReloadableTls>>) -> (PeerNetwork, Address) {
    let (addr, mut doors) = bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)), 1).expect("a free port");
    // An idle socket, as for another address of the same name, must not hold up accepting.
    doors.extend(bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)), 1).expect("a free port").1);
    let network = PeerNetwork::listen(doors, keys).expect("a listener");
    (network, Address { host: HOST.to_owned(), port: addr.port() })
}

/// Runs a contract scenario on each available I/O backend.
fn on_sockets(scenario: &'static str) {
    for ring in RingKind::available() {
        let settings = ExecutorSettings { pool_bytes: 2 << 20, ring, ..ExecutorSettings::default() };
        let job = move || async move {
            let ((here, _), (there, address), (gone, nowhere)) = (open(), open(), open());
            drop(gone);
            links::run(scenario, EndpointPair { here, there, address, nowhere }).await;
        };
        start(settings, job).expect("an executor").join().expect("the rule holds");
    }
}

sim_machine::for_each_link_scenario!(contract_tests, on_sockets);

/// The inter-broker port of a broker with TLS.
struct TlsBroker {
    dir: tempfile::TempDir,
    keys: Arc<ReloadableTls>,
    network: PeerNetwork,
    address: Address,
}

impl TlsBroker {
    fn open(issuer: &Authority, trusted: &[&Authority]) -> TlsBroker {
        let dir = directory();
        let settings = write_stores(&dir, &issue(issuer, &valid()), issuer);
        let keys = Arc::new(ReloadableTls::load(&settings, TlsPeers::Brokers).unwrap());
        let (network, address) = open_with(Some(keys.clone()));

        let broker = TlsBroker { dir, keys, network, address };
        broker.rotate(issuer, trusted);
        broker
    }

    /// Replaces the broker's certificate and trust store.
    fn rotate(&self, issuer: &Authority, trusted: &[&Authority]) {
        let store: String = trusted.iter().map(|ca| ca.certificate_pem(&valid()).unwrap()).collect();
        std::fs::write(self.dir.path().join("trust.pem"), store).unwrap();
        std::fs::write(self.dir.path().join("keys.pem"), issue(issuer, &valid())).unwrap();
        self.keys.renew().unwrap();
    }

    /// Returns the dialled and the accepted end of a new connection, after each has been handed over.
    async fn connect(&self, to: &TlsBroker) -> (PeerLink, PeerLink) {
        let dial = async {
            let link = self.network.dial(&to.address).await.unwrap();
            link.send(&[b"hello"]).await.unwrap();
            PeerLink::adopt(link.hand_over().unwrap())
        };
        let accept = async {
            let link = to.network.accept().await;
            link.receive(16).await.unwrap();
            PeerLink::adopt(link.hand_over().unwrap())
        };
        both(dial, accept).await
    }
}

#[test]
fn links_survive_a_rotation_and_close_once_the_peer_is_no_longer_trusted() {
    let job = || async {
        let [ca, leaked, next] = ["ca", "leaked", "next"].map(|name| Authority::new(name).unwrap());
        let broker = TlsBroker::open(&ca, &[&ca, &leaked]);
        let peer = TlsBroker::open(&leaked, &[&ca, &leaked]);
        let (dialled, peer_accepted) = broker.connect(&peer).await;
        let (peer_dialled, accepted) = peer.connect(&broker).await;
        let links = [(dialled, peer_accepted), (accepted, peer_dialled)];

        broker.rotate(&next, &[&ca, &leaked, &next]);
        for (ours, theirs) in &links {
            ours.send(&[b"ping"]).await.unwrap();
            assert_eq!(theirs.receive(16).await.unwrap(), b"ping");
            theirs.send(&[b"pong"]).await.unwrap();
            assert_eq!(ours.receive(16).await.unwrap(), b"pong");
        }

        broker.rotate(&next, &[&ca, &next]);
        for (ours, theirs) in &links {
            theirs.send(&[b"ping"]).await.unwrap();
            assert_eq!(ours.receive(16).await, Err(LinkError::Ended));
            assert_eq!(ours.send(&[b"pong"]).await, Err(LinkError::Ended));
            assert_eq!(theirs.receive(16).await, Err(LinkError::Ended));
        }
    };

    for ring in RingKind::available() {
        let settings = ExecutorSettings { pool_bytes: 2 << 20, ring, ..ExecutorSettings::default() };
        start(settings, job).expect("an executor").join().expect("the rule holds");
    }
}
