//! Runs the contract tests of `base::io::Network` on real loopback sockets.

use std::net::{Ipv4Addr, SocketAddr};

use base::io::Address;
use runtime::executor::{ExecutorSettings, RingKind, start};
use server::net::socket::bind;
use server::peer::PeerNetwork;
use sim_machine::contract::links;
use sim_machine::contract::links::EndpointPair;
use sim_machine::contract_tests;

/// A host name that goes through the system resolver and resolves only to 127.0.0.1.
const HOST: &str = "127.1";

fn open() -> (PeerNetwork, Address) {
    let (addr, mut doors) = bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)), 1).expect("a free port");
    // An idle socket, as for another address of the same name, must not hold up accepting.
    doors.extend(bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)), 1).expect("a free port").1);
    let network = PeerNetwork::listen(doors, None).expect("a listener");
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
