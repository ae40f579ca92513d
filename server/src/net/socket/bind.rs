//! Binds one socket per core and listener.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use socket2::{Domain, Protocol, SockAddr, Socket, Type};

/// How long to retry a port that is in use. The kernel releases a killed process's sockets only after tearing down
/// its io_uring instances, which takes some time.
const PORT_PATIENCE: Duration = Duration::from_secs(2);

/// The interval between attempts to bind a port that is in use.
const PORT_RETRY: Duration = Duration::from_millis(20);

/// A socket that is bound but not yet listening. There is one per core and address of a listener.
#[derive(Debug)]
pub struct BoundSocket {
    socket: Socket,
}

impl BoundSocket {
    pub(super) fn socket(&self) -> &Socket {
        &self.socket
    }

    /// Returns the underlying socket, so that the caller can listen on it.
    pub(super) fn into_socket(self) -> Socket {
        self.socket
    }
}

/// Binds one socket per core to the same address, so that the kernel spreads connections across them. Port 0 selects
/// one free port for all of them.
///
/// # Errors
/// If the address cannot be bound or is already in use.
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

/// Checks that `addr` is free. The listening sockets use `SO_REUSEPORT`, so without this check they would silently
/// share the port with another broker.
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

/// Returns the wildcard address. This is the dual-stack IPv6 address, unless the machine has no IPv6 support.
#[must_use]
pub fn every_interface() -> IpAddr {
    match probe((Ipv6Addr::UNSPECIFIED, 0).into()) {
        Ok(()) => Ipv6Addr::UNSPECIFIED.into(),
        Err(_) => Ipv4Addr::UNSPECIFIED.into(),
    }
}
