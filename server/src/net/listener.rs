//! Accepts client connections and enforces the connection limits.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use auth::rustls::pki_types::CertificateDer;
use auth::subject::{MappingRules, distinguished_name};
use base::BudgetAccount;
use runtime::executor::{Task, sleep, spawn};
use rustc_hash::FxHashMap;

use super::Net;
use super::conn::Conn;
use super::reader::{ConnectionEnd, serve};
use super::socket::{AnySocket, BoundSocket, Listener, RingListener, RingSocket, Socket};
use crate::runtime::{
    AuthenticatedClient, Client, ClientIdentity, CloseReason, ConnectionSlot, CoreRuntime, Moving, Service,
    begin_work, connection_log, fair,
};
use crate::tls::ReloadableTls;

/// The listen backlog of a client port.
const BACKLOG: i32 = 4096;

/// The delay before accepting again after an error, such as running out of file descriptors.
const PAUSE: Duration = Duration::from_millis(100);

/// Enforces the connection limits across all cores. It is accessed only when a connection opens or closes.
pub struct ConnectionLimiter {
    counts: Mutex<ConnectionCounts>,
}

struct ConnectionCounts {
    limits: ConnectionLimits,
    total: usize,
    descriptors: BudgetAccount,
    per_ip: FxHashMap<IpAddr, usize>,
    per_listener: FxHashMap<usize, usize>,
}

/// Limits on the number of concurrent connections.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConnectionLimits {
    /// The broker-wide limit (`max.connections`).
    pub total: usize,
    /// The limit per client address (`max.connections.per.ip`).
    pub per_ip: usize,
    /// The limits from `max.connections.per.ip.overrides`.
    pub per_ip_overrides: BTreeMap<IpAddr, u32>,
    /// The limits from `listener.name.NAME.max.connections`, in the order of the listeners.
    pub per_listener: Vec<Option<u32>>,
}

/// A listener's TLS configuration.
#[derive(Clone, Debug)]
pub struct ListenerTls {
    /// The listener's reloadable keys and certificates.
    pub keys: Arc<ReloadableTls>,
    /// The rules that map a client certificate's distinguished name to a principal.
    pub names: MappingRules,
}

impl ListenerTls {
    /// Returns the identity of the client that presented `certificate`, or `None` if no mapping rule matches.
    pub(super) fn who(
        &self,
        certificate: &CertificateDer<'_>,
        address: IpAddr,
    ) -> Option<AuthenticatedClient> {
        let name = self.names.apply(&distinguished_name(certificate).ok()?)?;
        Some(AuthenticatedClient { caller: ClientIdentity::user(&name, address), mechanism: None })
    }
}

/// The limit that a new connection would exceed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
enum LimitExceeded {
    #[error("the broker has reached its max.connections of {0}")]
    Total(usize),
    #[error("the client's address has reached max.connections.per.ip of {0}")]
    PerIp(usize),
    #[error("max.connections.per.ip.overrides limits the client's address to {0} connections")]
    PerIpOverride(u32),
    #[error("the listener has reached its max.connections of {0}")]
    PerListener(u32),
    #[error(
        "the open file limit allows only {0} connections: raise the limit with `ulimit -n 65536` \
         (systemd: LimitNOFILE=65536)"
    )]
    Descriptors(usize),
}

impl ConnectionLimiter {
    /// Creates a limiter with no open connections. Each connection uses one of `descriptors`.
    #[must_use]
    pub fn new(limits: ConnectionLimits, descriptors: BudgetAccount) -> ConnectionLimiter {
        ConnectionLimiter {
            counts: Mutex::new(ConnectionCounts {
                limits,
                total: 0,
                descriptors,
                per_ip: FxHashMap::default(),
                per_listener: FxHashMap::default(),
            }),
        }
    }

    /// Replaces the limits. Existing connections stay open even if they exceed the new limits.
    pub fn limit(&self, limits: ConnectionLimits) {
        self.counts.lock().expect("the lock is never poisoned").limits = limits;
    }

    fn enter(&self, ip: IpAddr, listener: usize) -> Result<(), LimitExceeded> {
        let mut counts = self.counts.lock().expect("the lock is never poisoned");
        let (limits, total) = (&counts.limits, counts.total);
        let of_ip = counts.per_ip.get(&ip).copied().unwrap_or(0);
        if total >= limits.total {
            return Err(LimitExceeded::Total(limits.total));
        }
        if total >= counts.descriptors.limit() {
            return Err(LimitExceeded::Descriptors(total));
        }
        match limits.per_ip_overrides.get(&ip) {
            Some(&limit) if of_ip >= limit as usize => return Err(LimitExceeded::PerIpOverride(limit)),
            None if of_ip >= limits.per_ip => return Err(LimitExceeded::PerIp(limits.per_ip)),
            _ => {}
        }
        let of_listener = counts.per_listener.get(&listener).copied().unwrap_or(0);
        if let Some(&Some(limit)) = limits.per_listener.get(listener)
            && of_listener >= limit as usize
        {
            return Err(LimitExceeded::PerListener(limit));
        }
        counts.per_listener.insert(listener, of_listener + 1);
        counts.per_ip.insert(ip, of_ip + 1);
        counts.total += 1;
        counts.descriptors.add(1);
        Ok(())
    }

    fn leave(&self, ip: IpAddr, listener: usize) {
        let mut counts = self.counts.lock().expect("the lock is never poisoned");
        counts.total -= 1;
        counts.descriptors.remove(1);
        counts.per_listener.entry(listener).and_modify(|count| *count -= 1);
        if let Some(of_ip) = counts.per_ip.get_mut(&ip) {
            *of_ip -= 1;
            if *of_ip == 0 {
                counts.per_ip.remove(&ip);
            }
        }
    }
}

impl Net {
    /// Starts listening, and spawns a task that accepts connections until the broker drains. Accepted connections
    /// carry `listener` as their listener index.
    ///
    /// # Errors
    /// If the socket cannot listen.
    pub fn listen<S: Service<CoreRuntime>>(
        self: &Rc<Self>,
        door: BoundSocket,
        listener: usize,
        encryption: Option<ListenerTls>,
        service: S,
    ) -> std::io::Result<Task<()>> {
        let socket = RingListener::listen(door, BACKLOG)?;
        let net = self.clone();
        let encryption = encryption.map(Rc::new);
        Ok(spawn(async move { net.accept_all(&socket, listener, encryption, service).await }))
    }

    async fn accept_all<S: Service<CoreRuntime>>(
        self: &Rc<Self>,
        socket: &RingListener,
        listener: usize,
        encryption: Option<Rc<ListenerTls>>,
        service: S,
    ) {
        let reserve = RefCell::new(std::fs::File::open("/dev/null").ok());
        while !self.is_draining() {
            let accepted = socket.accept().await;
            let work = begin_work();
            match accepted {
                Ok((socket, peer)) => self.admit(socket, peer, listener, encryption.as_ref(), &service),
                Err(e) => {
                    let errno = e.raw_os_error();
                    let exhausted = [libc::EMFILE, libc::ENFILE, libc::ENOMEM, libc::ENOBUFS]
                        .into_iter()
                        .any(|code| errno == Some(code));
                    if exhausted {
                        self.counters.accepts_refused.add(1);
                        connection_log::out_of_descriptors();
                        // Free the spare descriptor to accept and close one pending connection, so that the client
                        // does not hang.
                        reserve.take();
                        if let Ok(refused) = socket.accept().await {
                            drop(refused);
                        }
                        reserve.replace(std::fs::File::open("/dev/null").ok());
                    }
                    // An aborted connection needs no backoff, but any other error may persist.
                    if errno != Some(libc::ECONNABORTED) {
                        sleep(PAUSE).await;
                    }
                }
            }
            fair(work).await;
        }
    }

    fn admit<S: Service<CoreRuntime>>(
        self: &Rc<Self>,
        socket: RingSocket,
        peer: SocketAddr,
        listener: usize,
        encryption: Option<&Rc<ListenerTls>>,
        service: &S,
    ) {
        // On a dual-stack socket, convert IPv4-mapped addresses to plain IPv4.
        let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
        if let Err(limit) = self.admission.enter(peer.ip(), listener) {
            self.counters.accepts_refused.add(1);
            connection_log::refused(peer, &limit);
            return;
        }
        let Ok(socket) = AnySocket::accepted(socket, encryption.map(|encryption| &*encryption.keys)) else {
            // This should not fail, because the TLS configuration was validated when it was loaded.
            return self.admission.leave(peer.ip(), listener);
        };
        self.counters.accepts.add(1);
        let client = Client { peer, listener, migrated_at: None, identity: None, software: None };
        self.begin(socket, client, encryption.cloned(), Vec::new(), None, service);
    }

    /// Serves a connection that migrated from another core.
    pub fn adopt<S: Service<CoreRuntime>>(self: &Rc<Self>, moving: Moving, service: &S) {
        let Moving { socket, client, received, placement } = moving;
        if self.is_draining() {
            self.counters.closed[CloseReason::Stopping as usize].add(1);
            return self.admission.leave(client.peer.ip(), client.listener);
        }
        self.begin(AnySocket::adopt(socket), client, None, received, placement, service);
    }

    fn begin<S: Service<CoreRuntime>>(
        self: &Rc<Self>,
        socket: AnySocket,
        client: Client,
        encryption: Option<Rc<ListenerTls>>,
        received: Vec<u8>,
        placement: Option<ConnectionSlot>,
        service: &S,
    ) {
        let conn = Conn::new(self, socket, client);
        conn.key.set(self.conns.borrow_mut().insert(conn.clone()));
        let net = self.clone();
        let service = service.clone();
        runtime::executor::spawn_with(base::io::Priority::Client, async move {
            let end = serve(conn.clone(), encryption, received, placement, service).await;
            net.conns.borrow_mut().remove(conn.key.get());
            if end == ConnectionEnd::Closed {
                net.admission.leave(conn.client.peer.ip(), conn.client.listener);
            }
            net.gone.notify();
        })
        .detach();
    }
}
