//! The admin endpoint's socket and threads. Each thread serves one request at a time, with a deadline.

use std::io::{self, Read, Write};
use std::net::{IpAddr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use auth::rustls::{ServerConnection, StreamOwned};
use http_server::{HttpResponse, StatusCode};
use socket2::{Domain, SockRef, Socket, Type};

use super::http::HttpRequest;
use super::routes::Routes;
use crate::tls::ReloadableTls;

/// How long a client may take to send its request, or stall while it reads the response.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(2);

/// The number of serving threads per address. A browser opens up to six connections and may leave them idle, and
/// health probes must still get through.
const THREADS: usize = 8;

/// The pause after a failed `accept`, for example when the process is out of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(20);

/// The connections that may wait for a thread.
const BACKLOG: i32 = 128;

const DOMAIN_ON_LOOPBACK: &str = "admin.listen is a loopback address without TLS, so it refuses domain names to prevent \
    DNS rebinding: use localhost or the IP address, or let your proxy send `Host: localhost`\n";

/// A listening admin endpoint. Dropping it closes the port and ends the threads.
#[derive(Debug)]
pub struct AdminListener {
    sockets: Vec<Arc<TcpListener>>,
    address: SocketAddr,
}

impl AdminListener {
    /// Starts serving on `address` and on the same port of `ips`, over HTTPS if there are `keys`.
    ///
    /// # Errors
    /// Returns the address that cannot be bound, or whose threads cannot be started.
    pub fn bind(
        address: SocketAddr,
        ips: &[IpAddr],
        keys: Option<Arc<ReloadableTls>>,
        routes: Routes,
    ) -> Result<AdminListener, (SocketAddr, io::Error)> {
        let routes = Arc::new(routes);
        let mut listener = AdminListener { sockets: Vec::new(), address };
        listener.address = listener.open(address, keys.as_ref(), &routes).map_err(|e| (address, e))?;

        for &ip in ips.iter().filter(|&&ip| ip != address.ip()) {
            let other = SocketAddr::new(ip, listener.address.port());
            listener.open(other, keys.as_ref(), &routes).map_err(|e| (other, e))?;
        }
        Ok(listener)
    }

    fn open(
        &mut self,
        address: SocketAddr,
        keys: Option<&Arc<ReloadableTls>>,
        routes: &Arc<Routes>,
    ) -> io::Result<SocketAddr> {
        let socket = Arc::new(listen(address)?);
        self.sockets.push(socket.clone());
        let is_loopback_only = address.ip().to_canonical().is_loopback();

        for _ in 0..THREADS {
            let (socket, keys, routes) = (Arc::downgrade(&socket), keys.cloned(), routes.clone());
            std::thread::Builder::new()
                .name("admin".to_owned())
                .spawn(move || accept(&socket, keys.as_deref(), &routes, is_loopback_only))?;
        }
        socket.local_addr()
    }

    /// The first bound address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for AdminListener {
    fn drop(&mut self) {
        // Shutting down the socket wakes the threads that are blocked in `accept`.
        for socket in &self.sockets {
            let _ = SockRef::from(&**socket).shutdown(Shutdown::Both);
        }
    }
}

/// Binds a listening socket. Unlike [`TcpListener::bind`], it accepts IPv4 on `[::]` regardless of
/// `net.ipv6.bindv6only`.
fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

fn accept(socket: &Weak<TcpListener>, keys: Option<&ReloadableTls>, routes: &Routes, is_loopback_only: bool) {
    while let Some(accepted) = socket.upgrade().map(|socket| socket.accept()) {
        match accepted {
            // Ignore errors from `serve`, because they affect only that client.
            Ok((client, _)) => drop(serve(client, keys, routes, is_loopback_only)),
            Err(_) => std::thread::sleep(ACCEPT_BACKOFF),
        }
    }
}

fn serve(
    client: TcpStream,
    keys: Option<&ReloadableTls>,
    routes: &Routes,
    is_loopback_only: bool,
) -> io::Result<()> {
    client.set_read_timeout(Some(CLIENT_TIMEOUT))?;
    client.set_write_timeout(Some(CLIENT_TIMEOUT))?;
    let is_local = is_same_host(client.peer_addr()?.ip(), client.local_addr()?.ip());
    let mut client = DeadlineStream { stream: client, deadline: Instant::now() + CLIENT_TIMEOUT };

    let Some(keys) = keys else {
        return http_server::serve(&mut client, &|head| {
            let request = HttpRequest::new(head);

            // A web page can point its own domain at loopback and then read the responses as its own. With TLS, the
            // browser rejects the certificate instead.
            if is_loopback_only && request.has_domain_host {
                return HttpResponse::text(StatusCode::FORBIDDEN, DOMAIN_ON_LOOPBACK);
            }
            routes.respond(&request, is_local)
        });
    };

    // The handshake verifies the client's certificate.
    let mut tls = ServerConnection::new(keys.current()).map_err(io::Error::other)?;
    tls.complete_io(&mut client)?;
    let is_trusted = is_local || (!tls.is_handshaking() && tls.peer_certificates().is_some());

    let mut client = StreamOwned::new(tls, client);
    http_server::serve(&mut client, &|head| routes.respond(&HttpRequest::new(head), is_trusted))?;
    client.conn.send_close_notify();
    client.flush()
}

/// A stream whose reads fail after a deadline. A socket timeout is not enough, because a client can stretch its
/// request over any number of reads.
struct DeadlineStream {
    stream: TcpStream,
    deadline: Instant,
}

impl Read for DeadlineStream {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if Instant::now() > self.deadline {
            return Err(io::ErrorKind::TimedOut.into());
        }
        self.stream.read(into)
    }
}

impl Write for DeadlineStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stream.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}

/// Returns whether a connection comes from the broker's own network namespace. Loopback alone is not enough, because
/// the port may be bound to another address, or its certificate may not cover `localhost`.
fn is_same_host(peer: IpAddr, local: IpAddr) -> bool {
    peer == local || peer.to_canonical().is_loopback()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_and_the_own_address_are_the_same_host() {
        for (peer, local, expected) in [
            ("127.0.0.1", "127.0.0.4", true),
            ("::ffff:127.0.0.1", "::ffff:127.0.0.4", true),
            ("192.0.2.1", "192.0.2.1", true),
            ("192.0.2.2", "192.0.2.1", false),
            ("::ffff:192.0.2.2", "::ffff:192.0.2.1", false),
            ("192.0.2.2", "127.0.0.1", false),
        ] {
            assert_eq!(
                is_same_host(peer.parse().unwrap(), local.parse().unwrap()),
                expected,
                "{peer} to {local}"
            );
        }
    }
}
