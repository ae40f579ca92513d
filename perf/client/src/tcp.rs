//! Connects to a host name that may have several addresses.

use std::io;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::sync::mpsc;
use std::time::Duration;

/// How long an attempt runs alone before the next address is tried too.
const ATTEMPT_DELAY: Duration = Duration::from_millis(100);

/// Connects to the first address of `HOST:PORT` that accepts the connection. A broker may listen on only one address
/// of its name, and a firewall may drop the packets to another. Each address gets the whole `timeout`.
///
/// # Errors
/// Returns the error of the attempt that failed last.
pub fn connect(address: &str, timeout: Duration) -> io::Result<TcpStream> {
    let addresses: Vec<SocketAddr> = address.to_socket_addrs()?.collect();
    match addresses.as_slice() {
        [only] => TcpStream::connect_timeout(only, timeout),
        all => first_success(all, move |at| TcpStream::connect_timeout(&at, timeout)),
    }
}

/// Runs staggered attempts, each on its own thread. A connection that succeeds after the first is closed.
fn first_success<T: Send + 'static>(
    addresses: &[SocketAddr],
    attempt: impl Fn(SocketAddr) -> io::Result<T> + Copy + Send + 'static,
) -> io::Result<T> {
    let mut last_error =
        io::Error::new(io::ErrorKind::NotFound, "the host name did not resolve to an address");
    let (sender, results) = mpsc::channel::<io::Result<T>>();

    for &address in addresses {
        let sender = sender.clone();
        std::thread::Builder::new()
            .name("connect".to_owned())
            .spawn(move || drop(sender.send(attempt(address))))?;
        match results.recv_timeout(ATTEMPT_DELAY) {
            Ok(Ok(connection)) => return Ok(connection),
            Ok(Err(error)) => last_error = error,
            Err(_) => {}
        }
    }

    drop(sender);
    for result in results {
        match result {
            Ok(connection) => return Ok(connection),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_or_refusing_address_does_not_block_the_next() {
        let addresses = [1, 2, 3].map(|port: u16| SocketAddr::from(([127, 0, 0, 1], port)));
        let attempt = |address: SocketAddr| match address.port() {
            1 => {
                std::thread::sleep(Duration::from_secs(50));
                Ok(1)
            }
            2 => Err(io::Error::from(io::ErrorKind::ConnectionRefused)),
            port => Ok(port),
        };

        assert_eq!(first_success(&addresses, attempt).unwrap(), 3);
        assert_eq!(
            first_success(&addresses[1..2], attempt).unwrap_err().kind(),
            io::ErrorKind::ConnectionRefused
        );
    }
}
