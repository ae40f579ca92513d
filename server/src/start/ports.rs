//! Binds the broker's ports, with one socket per listener and core.

use std::net::{SocketAddr, ToSocketAddrs};

use engine::node::CoreDirect;
use metadata::config::{Listener, PeerSettings};

use super::error::StartError;
use crate::config::{Config, InvalidConfig};
use crate::net::socket::{BoundSocket, bind, every_interface};

/// The broker's bound sockets and their addresses.
pub(super) struct BoundPorts {
    /// The address of each listener. For the core-direct listener, this is the address of core 0.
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
    /// The client sockets, in listener order.
    pub(super) clients: Vec<BoundSocket>,
    /// The inter-broker socket.
    pub(super) peers: Option<BoundSocket>,
}

/// Binds all ports. The cores share each listener's port, and the kernel spreads connections across them. On the
/// core-direct listener, each core has its own port, counting up from the listener's.
pub(super) fn open(config: &Config, cores: u16) -> Result<BoundPorts, StartError> {
    let mut bound: Vec<SocketAddr> = Vec::new();
    let mut direct = None;
    let mut per_core: Vec<CoreSockets> = (0..cores).map(|_| CoreSockets::default()).collect();
    for (i, listener) in config.broker.listeners.iter().enumerate() {
        let addr = address("listeners", listener)?;
        let refused = |e| StartError::port("listeners", addr, &e);
        if listener.name == config.core_direct {
            let mut ports = Vec::new();
            for (core, doors) in (0..cores).zip(&mut per_core) {
                let at = SocketAddr::new(addr.ip(), port_of_core(listener.port, core)?);
                let (at, door) = bind(at, 1).map_err(|e| StartError::port("net.core_direct", at, &e))?;
                doors.clients.extend(door);
                ports.push(at);
            }
            bound.push(ports[0]);
            direct = Some((i, ports));
        } else {
            let (at, doors) = bind(addr, usize::from(cores)).map_err(refused)?;
            bound.push(at);
            per_core.iter_mut().zip(doors).for_each(|(core, door)| core.clients.push(door));
        }
    }
    let ports: Vec<u16> = bound.iter().map(SocketAddr::port).collect();
    let mut advertised = config.broker.advertise(&ports);
    advertised.iter_mut().filter(|told| told.host.is_empty()).for_each(|told| told.host = host_name());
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
        let addr = address("interbroker.listen", &peers.listen)?;
        let (at, doors) =
            bind(addr, usize::from(cores)).map_err(|e| StartError::port("interbroker.listen", addr, &e))?;
        per_core.iter_mut().zip(doors).for_each(|(core, door)| core.peers = Some(door));
        Ok::<_, StartError>(at)
    };
    // A read-only broker cannot register, so it serves its replicas without the cluster.
    let peers = config.broker.peers.as_ref().filter(|_| !config.read_only).map(listen).transpose()?;
    Ok(BoundPorts { bound, advertised, direct, peers, per_core })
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

fn address(setting: &str, listener: &Listener) -> Result<SocketAddr, StartError> {
    if listener.host.is_empty() {
        return Ok(SocketAddr::new(every_interface(), listener.port));
    }
    let addr = (listener.host.as_str(), listener.port).to_socket_addrs().ok().and_then(|mut a| a.next());
    addr.ok_or_else(|| {
        StartError::precondition(format!(
            "{setting}: cannot resolve the host {:?}; check its spelling",
            listener.host
        ))
    })
}
