//! Reserves loopback ports for brokers that have not been started yet.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::OwnedFd;

use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, getsockname, socket_with, sockopt};

/// A socket that is bound but does not listen. The kernel does not give its port to another program that asks for any
/// free port, whereas a broker that names the port can listen on it with `SO_REUSEADDR`.
#[derive(Debug)]
pub(crate) struct ReservedPort {
    pub(crate) number: u16,
    _socket: OwnedFd,
}

impl ReservedPort {
    pub(crate) fn new() -> io::Result<ReservedPort> {
        let socket = socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
        bind(&socket, &SocketAddrV4::new(Ipv4Addr::LOCALHOST, 0))?;
        sockopt::set_socket_reuseaddr(&socket, true)?;

        let number = SocketAddrV4::try_from(getsockname(&socket)?)?.port();
        Ok(ReservedPort { number, _socket: socket })
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_reserved_port_goes_only_to_a_listener_that_names_it() {
        let reserved: Vec<_> = (0..200).map(|_| ReservedPort::new().unwrap()).collect();

        // Without the reservation, about thirty of these would get one of the ports.
        for _ in 0..2_000 {
            let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
            assert!(reserved.iter().all(|reserved| reserved.number != port), "{port}");
        }
        TcpListener::bind((Ipv4Addr::LOCALHOST, reserved[0].number)).unwrap();
    }
}
