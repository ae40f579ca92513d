//! Inter-broker connections: implements [`base::io::Network`] on sockets. Frames are carried without being decoded.
//!
//! | File | Purpose |
//! |---|---|
//! | `addresses` | Accepts on, and connects to, the addresses of one host name |
//! | `link` | One connection, with a four-byte length before each frame |
//! | `resolver` | Resolves host names without blocking the core |
//! | `trust` | Verifies a connected broker's certificate again after a reload |
//!
//! `server/tests/it/peers.rs` runs the contract tests in `sim_machine::contract::links`, which the simulated network also passes.

mod addresses;
mod link;
mod resolver;
mod trust;

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use addresses::{PeerListeners, connect_to_any};
use base::io::{Address, LinkError, Network};
pub use link::PeerLink;
use resolver::HostResolver;
use runtime::executor::sleep;

use crate::net::socket::{AnySocket, BoundSocket, RingSocket, TlsSocket};
use crate::runtime::connection_log;
use crate::tls::{ReloadableTls, TlsSession};

/// The listen backlog of the inter-broker port. It is sized for a large cluster whose brokers all start at once.
const BACKLOG: i32 = 1024;

/// The delay before accepting again after an error, such as running out of file descriptors.
const PAUSE: Duration = Duration::from_millis(100);

/// A core's network for connections to and from other brokers.
#[derive(Clone, Debug)]
pub struct PeerNetwork {
    listener: Rc<PeerListeners>,
    names: HostResolver,
    keys: Option<Arc<ReloadableTls>>,
}

impl PeerNetwork {
    /// Starts listening on `sockets`. If `keys` is set, all connections use mutual TLS.
    ///
    /// # Errors
    /// If a socket cannot listen.
    pub fn listen(sockets: Vec<BoundSocket>, keys: Option<Arc<ReloadableTls>>) -> io::Result<PeerNetwork> {
        Ok(PeerNetwork {
            listener: Rc::new(PeerListeners::listen(sockets, BACKLOG)?),
            names: HostResolver::default(),
            keys,
        })
    }

    async fn dialled(&self, socket: RingSocket, addr: SocketAddr) -> io::Result<PeerLink> {
        let Some(keys) = &self.keys else { return Ok(PeerLink::new(AnySocket::Plain(socket), addr, None)) };
        let config = keys.dialling().ok_or_else(|| io::Error::other("no trusted CA is configured"))?;
        let socket = TlsSocket::new(socket, TlsSession::client(config, &addr.ip().to_string())?);
        socket.greet().await?;
        Ok(PeerLink::new(AnySocket::Tls(socket), addr, Some(keys.clone())))
    }
}

impl Network for PeerNetwork {
    type Link = PeerLink;

    async fn dial(&self, to: &Address) -> Result<PeerLink, LinkError> {
        let unreachable = |error: io::Error| LinkError::Unreachable(error.kind().to_string());
        let unresolved = |error| LinkError::Unreachable(format!("its host name does not resolve: {error}"));

        let addresses = self.names.look_up(to).await.map_err(unresolved)?;
        let (socket, addr) = connect_to_any(&addresses).await.map_err(unreachable)?;
        self.dialled(socket, addr).await.map_err(|error| LinkError::Unreachable(format!("TLS: {error}")))
    }

    async fn accept(&self) -> PeerLink {
        loop {
            match self.listener.accept().await {
                Ok((socket, peer)) => {
                    let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
                    // This should not fail, because the TLS configuration was validated when it was loaded.
                    if let Ok(socket) = AnySocket::accepted(socket, self.keys.as_deref()) {
                        return PeerLink::new(socket, peer, self.keys.clone());
                    }
                }
                // An aborted connection needs no backoff.
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    if matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE)) {
                        connection_log::out_of_descriptors();
                    }
                    sleep(PAUSE).await;
                }
            }
        }
    }
}
