//! Ports: one bound socket per core and listener.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use socket2::{Domain, Protocol, SockAddr, Socket, Type};

/// How long a port may stay taken before it counts as another's: the kernel lets go of the sockets of a
/// killed process only once its rings are torn down, some time after its death.
const PORT_PATIENCE: Duration = Duration::from_secs(2);

/// How often a taken port is tried again.
const PORT_RETRY: Duration = Duration::from_millis(20);

/// A bound socket that does not listen yet. One per core and listener.
#[derive(Debug)]
pub struct BoundSocket {
    socket: Socket,
}

impl BoundSocket {
    /// The socket itself, for who listens on it.
    pub(super) fn into_socket(self) -> Socket {
        self.socket
    }
}

/// Binds one socket per core to the same address; the kernel spreads connections over them. Port 0
/// picks a free one, the same for all.
///
/// # Errors
/// The address cannot be bound, or somebody else listens there.
pub fn bind(addr: SocketAddr, cores: usize) -> std::io::Result<(SocketAddr, Vec<BoundSocket>)> {
    let mut tries = PORT_PATIENCE.as_millis() / PORT_RETRY.as_millis();
    while let Err(e) = probe(addr) {
        if e.kind() != std::io::ErrorKind::AddrInUse || tries == 0 {
            return Err(e);
        }
        tries -= 1;
        std::thread::sleep(PORT_RETRY);
    }
    let mut doors = Vec::with_capacity(cores);
    let mut addr = addr;
    for _ in 0..cores {
        let socket = socket(addr)?;
        socket.set_reuse_port(true)?;
        socket.bind(&SockAddr::from(addr))?;
        addr = socket.local_addr()?.as_socket().expect("an IP socket has an IP address");
        doors.push(BoundSocket { socket });
    }
    Ok((addr, doors))
}

/// Whether `addr` is free. Sockets that share a port would share it with another broker too, in silence.
fn probe(addr: SocketAddr) -> std::io::Result<()> {
    let probe = socket(addr)?;
    probe.bind(&SockAddr::from(addr))?;
    if addr.port() != 0 {
        probe.listen(1)?;
    }
    Ok(())
}

fn socket(addr: SocketAddr) -> std::io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(addr), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    if addr.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    Ok(socket)
}

/// The address of every interface: of IPv6, whose sockets take IPv4 too, unless this machine has none.
#[must_use]
pub fn every_interface() -> IpAddr {
    match probe((Ipv6Addr::UNSPECIFIED, 0).into()) {
        Ok(()) => Ipv6Addr::UNSPECIFIED.into(),
        Err(_) => Ipv4Addr::UNSPECIFIED.into(),
    }
}
