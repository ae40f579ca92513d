//! Binds the broker's ports, with one socket per address and core.

use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs};

use engine::node::CoreDirect;
use metadata::config::{Listener, PeerSettings};

use super::error::StartError;
use crate::config::{Config, InvalidConfig, local_addresses};
use crate::net::socket::{BoundSocket, bind, every_interface};

/// The broker's bound sockets and their addresses.
pub(super) struct BoundPorts {
    /// The first address of each listener. For the core-direct listener, this is the address of core 0.
    pub(super) bound: Vec<SocketAddr>,
    /// The advertised address of each listener.
    pub(super) advertised: Vec<Listener>,
    /// The core-direct listener, which presents each core as a broker, if there is one.
    pub(super) direct: Option<CoreDirect>,
    /// The address of the inter-broker listener, if there is one.
    pub(super) peers: Option<SocketAddr>,
    /// The sockets of each core.
    pub(super) per_core: Vec<CoreSockets>,
}

/// The bound sockets of one core.
#[derive(Default)]
pub(super) struct CoreSockets {
    /// The client sockets, each with the index of its listener.
    pub(super) clients: Vec<(usize, BoundSocket)>,
    /// The inter-broker sockets, one per address.
    pub(super) peers: Option<Vec<BoundSocket>>,
}

/// Binds all ports. The cores share each listener's port, and the kernel spreads connections across them. On the
/// core-direct listener, each core has its own port, counting up from the listener's.
pub(super) fn open(config: &Config, cores: u16) -> Result<BoundPorts, StartError> {
    let mut bound: Vec<SocketAddr> = Vec::new();
    let mut direct = None;
    let mut per_core: Vec<CoreSockets> = (0..cores).map(|_| CoreSockets::default()).collect();
    for (i, listener) in config.broker.listeners.iter().enumerate() {
        let addresses = addresses_of("listeners", listener)?;
        if listener.name == config.core_direct {
            let mut ports = Vec::new();
            for (core, sockets) in (0..cores).zip(&mut per_core) {
                let port = port_of_core(listener.port, core)?;
                let keep = |_: usize, socket| sockets.clients.push((i, socket));
                ports.push(bind_all("net.core_direct", &addresses, port, 1, keep)?);
            }
            bound.push(ports[0]);
            direct = Some((i, ports));
        } else {
            let keep = |core: usize, socket| per_core[core].clients.push((i, socket));
            bound.push(bind_all("listeners", &addresses, listener.port, cores, keep)?);
        }
    }

    let ports: Vec<u16> = bound.iter().map(SocketAddr::port).collect();
    let mut advertised = config.broker.advertise(&ports);
    advertised.iter_mut().filter(|told| told.host.is_empty()).for_each(|told| told.host = host_name());
    for (at, listener) in bound.iter().zip(&advertised) {
        warn_if_ipv6_is_needed(*at, &listener.host);
    }

    let direct = match direct {
        Some((listener, ports)) => {
            let told = config.broker.advertised[listener].port;
            let port = |(core, at): (u16, &SocketAddr)| match told {
                0 => Ok(at.port()),
                first => port_of_core(first, core),
            };
            let ports = (0..).zip(&ports).map(port).collect::<Result<_, _>>()?;
            Some(CoreDirect { listener, ports })
        }
        None if config.core_direct.is_empty() => None,
        None => {
            let reason = format!("net.core_direct: no listener is named {}", config.core_direct);
            return Err(InvalidConfig(reason).into());
        }
    };

    let listen = |peers: &PeerSettings| {
        let addresses = addresses_of("interbroker.listen", &peers.listen)?;
        let keep = |core: usize, socket| per_core[core].peers.get_or_insert_default().push(socket);
        let at = bind_all("interbroker.listen", &addresses, peers.listen.port, cores, keep)?;
        Ok::<_, StartError>(at)
    };
    // A read-only broker cannot register, so it serves its replicas without the cluster.
    let peers = config.broker.peers.as_ref().filter(|_| !config.read_only).map(listen).transpose()?;
    Ok(BoundPorts { bound, advertised, direct, peers, per_core })
}

/// Binds `port` on every address, passes each socket to `keep` with its core, and returns the first bound address.
/// With port 0, all addresses use the port that the system picks for the first.
fn bind_all(
    setting: &str,
    addresses: &[SocketAddr],
    port: u16,
    cores: u16,
    mut keep: impl FnMut(usize, BoundSocket),
) -> Result<SocketAddr, StartError> {
    let mut first: Option<SocketAddr> = None;
    for mut address in addresses.iter().copied() {
        address.set_port(first.map_or(port, |first| first.port()));
        let (at, sockets) =
            bind(address, usize::from(cores)).map_err(|e| StartError::port(setting, address, &e))?;

        first = first.or(Some(at));
        sockets.into_iter().enumerate().for_each(|(core, socket)| keep(core, socket));
    }
    Ok(first.expect("a listener has at least one address"))
}

/// Warns if a listener on `0.0.0.0` advertises a host that has only IPv6 addresses. Kafka accepts IPv6 on such a
/// listener, but doing so after an upgrade could bypass a firewall that filters only IPv4.
pub(super) fn warn_if_ipv6_is_needed(bound: SocketAddr, advertised_host: &str) {
    if bound.ip() != Ipv4Addr::UNSPECIFIED {
        return;
    }

    let (host, port) = (advertised_host.to_owned(), bound.port());
    let check = move || {
        if (host.as_str(), port).to_socket_addrs().is_ok_and(|mut all| all.all(|at| at.is_ipv6())) {
            tracing::warn!(
                "the advertised host {host} has only IPv6 addresses, but its listener on {bound} accepts only \
                 IPv4: listen on [::]:{port} to accept both"
            );
        }
    };
    // The advertised name may not resolve from this machine, and a DNS timeout must not delay startup.
    let _ = std::thread::Builder::new().name("host-names".to_owned()).spawn(check);
}

/// Returns a core's port on the core-direct listener. Port 0 stays 0, so that the system picks a port for each core.
fn port_of_core(first: u16, core: u16) -> Result<u16, StartError> {
    match first {
        0 => Ok(0),
        _ => first.checked_add(core).ok_or_else(|| {
            InvalidConfig(format!(
                "net.core_direct: the port of core {core} would exceed 65535; start below {first}"
            ))
            .into()
        }),
    }
}

/// Returns the host name to advertise to clients.
fn host_name() -> String {
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    if (name.as_str(), 0).to_socket_addrs().is_ok_and(|mut addrs| addrs.next().is_some()) {
        return name;
    }
    tracing::warn!(
        "cannot resolve this machine's host name {name:?}; advertising localhost, which remote clients cannot \
         reach: set advertised.listeners=PLAINTEXT://HOST:PORT"
    );
    "localhost".to_owned()
}

/// Returns the addresses that a listener binds. There is at least one.
fn addresses_of(setting: &str, listener: &Listener) -> Result<Vec<SocketAddr>, StartError> {
    if listener.host.is_empty() {
        return Ok(vec![SocketAddr::new(every_interface(), listener.port)]);
    }

    let mut resolved: Vec<SocketAddr> =
        (listener.host.as_str(), listener.port).to_socket_addrs().into_iter().flatten().collect();
    if resolved.is_empty() {
        return Err(StartError::precondition(format!(
            "{setting}: cannot resolve the host {:?}; check its spelling",
            listener.host
        )));
    }

    keep_on_loopback(listener, &mut resolved);
    Ok(local_addresses(&resolved))
}

/// Restricts `localhost` to loopback addresses, whatever the hosts file says, because the security checks rely on that.
fn keep_on_loopback(listener: &Listener, resolved: &mut Vec<SocketAddr>) {
    if !listener.is_loopback() {
        return;
    }

    resolved.retain(|at| at.ip().is_loopback());
    if resolved.is_empty() {
        tracing::warn!("{listener} resolves to no loopback address; binding 127.0.0.1: check /etc/hosts");
        resolved.push(SocketAddr::from((Ipv4Addr::LOCALHOST, listener.port)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn localhost_stays_on_loopback_whatever_it_resolves_to() {
        let [v4, v6, other]: [SocketAddr; 3] =
            ["127.0.0.1:9092", "[::1]:9092", "192.0.2.1:9092"].map(|text| text.parse().unwrap());
        let kept = |host: &str, mut resolved: Vec<SocketAddr>| {
            let listener = Listener { name: "PLAINTEXT".to_owned(), host: host.to_owned(), port: 9092 };
            keep_on_loopback(&listener, &mut resolved);
            resolved
        };

        assert_eq!(kept("localhost", vec![other, v6, v4]), [v6, v4]);
        assert_eq!(kept("localhost", vec![other]), [v4]);
        assert_eq!(kept("broker", vec![other, v4]), [other, v4]);
    }

    #[test]
    fn every_core_binds_each_local_address_once() {
        let resolved: [SocketAddr; 4] =
            ["192.0.2.1:0", "127.0.0.1:0", "127.0.0.2:0", "127.0.0.1:0"].map(|text| text.parse().unwrap());
        let mut cores = Vec::new();

        let first =
            bind_all("listeners", &local_addresses(&resolved), 0, 2, |core, _| cores.push(core)).unwrap();

        assert_eq!(first.ip(), Ipv4Addr::LOCALHOST);
        assert_eq!(cores, [0, 1, 0, 1]);
    }
}
