//! Reloads keys and certificates when their files change, so that short-lived certificates can be rotated without a
//! restart. Existing connections keep the certificate that the broker presented to them.

use std::os::unix::fs::MetadataExt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;
use std::{fs, io};

use auth::keys::Identity;
use auth::own_certificate::{CertificateDefect, check_for_brokers, check_for_clients};
use auth::rustls::pki_types::UnixTime;
use auth::rustls::server::danger::ClientCertVerifier;
use auth::rustls::{self, ClientConfig, ServerConfig};
use auth::tls::ServerTlsOptions;
use metadata::config::TlsSettings;

use super::files::{self, KeyLoadError};
use super::session::PeerCertificates;

/// How often the files are checked for changes.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The peers of a TLS port, which determine how its certificate is checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TlsPeers {
    /// Kafka or HTTP clients.
    Clients,
    /// Other brokers. This broker also presents the same certificate when it connects to them.
    Brokers,
}

impl TlsPeers {
    /// Returns this broker's identities (certificate and key) that these peers would reject, each with the reason.
    fn rejected(self, side: &ServerTlsOptions) -> Vec<(&Identity, CertificateDefect)> {
        let (identities, now) = (side.identities.iter(), UnixTime::now());
        match self {
            TlsPeers::Clients => {
                identities.filter_map(|own| Some((own, check_for_clients(own, now).err()?))).collect()
            }
            // Check only the first identity, which is the one that a broker presents when it connects to another
            // broker.
            TlsPeers::Brokers => identities
                .take(1)
                .filter_map(|own| Some((own, check_for_brokers(own, side, now).err()?)))
                .collect(),
        }
    }
}

/// One version of a port's trust store and revocation lists.
#[derive(Debug)]
pub struct ClientTrust {
    /// How often the files had been reloaded.
    pub generation: u64,
    verifier: Arc<dyn ClientCertVerifier>,
}

impl ClientTrust {
    /// Verifies the certificates of an open connection again. It uses the time of the handshake, so that reloading a file
    /// does not enforce an expiry that the connection would otherwise outlast.
    ///
    /// # Errors
    /// If a certificate is revoked or no longer trusted.
    pub fn verify(&self, peer: &PeerCertificates) -> Result<(), rustls::Error> {
        self.verifier.verify_client_cert(&peer.certificate, &peer.intermediates, peer.accepted_at).map(drop)
    }
}

/// A TLS configuration that can be reloaded while the broker runs.
#[derive(Debug)]
pub struct ReloadableTls {
    settings: TlsSettings,
    peers: TlsPeers,
    current: Mutex<files::TlsConfigs>,
    /// How often the files have been reloaded. It changes only while `current` is locked.
    generation: AtomicU64,
}

impl ReloadableTls {
    /// Loads the configuration from its files.
    ///
    /// # Errors
    /// If a file is unusable, or other brokers would reject the certificate.
    pub fn load(settings: &TlsSettings, peers: TlsPeers) -> Result<ReloadableTls, KeyLoadError> {
        let side = files::read_stores(settings)?;
        for (_, defect) in peers.rejected(&side) {
            let error = KeyLoadError::Certificate(files::name(&settings.keys), defect);
            if peers == TlsPeers::Brokers {
                return Err(error);
            }
            // Only warn. As in Kafka, a bad certificate on one listener does not keep the other listeners from
            // starting.
            tracing::warn!(%error, "clients will reject this broker's certificate");
        }
        Ok(ReloadableTls {
            settings: settings.clone(),
            peers,
            current: Mutex::new(files::configs(side)?),
            generation: AtomicU64::new(0),
        })
    }

    /// Returns the server configuration for a new connection.
    ///
    /// # Panics
    /// If the lock is poisoned, which cannot happen.
    #[must_use]
    pub fn current(&self) -> Arc<ServerConfig> {
        self.current.lock().expect("the lock is never poisoned").server.clone()
    }

    /// Returns the client configuration for connecting to peers under the same CA. Returns `None` unless client
    /// certificates are required.
    pub(crate) fn dialling(&self) -> Option<Arc<ClientConfig>> {
        self.current.lock().expect("the lock is never poisoned").client.clone()
    }

    /// Returns the current trust in client certificates, or `None` if clients are not asked for any.
    pub(crate) fn client_trust(&self) -> Option<ClientTrust> {
        let current = self.current.lock().expect("the lock is never poisoned");
        Some(ClientTrust { generation: self.generation(), verifier: current.verifier.clone()? })
    }

    /// Returns how often the files have been reloaded, without taking the lock.
    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Relaxed)
    }

    /// Returns the paths of the files that the configuration is loaded from.
    #[must_use]
    pub fn sources(&self) -> Vec<String> {
        files::sources(&self.settings)
    }

    /// Reloads the files. An unreadable file leaves the configuration unchanged. If peers would reject a new
    /// certificate, the previous one stays in use, but the trust store and the revocation lists are still updated.
    ///
    /// # Errors
    /// If a file or certificate is unusable.
    ///
    /// # Panics
    /// If the lock is poisoned, which cannot happen.
    pub fn renew(&self) -> Result<(), KeyLoadError> {
        let mut side = files::read_stores(&self.settings)?;
        let previous = self.current.lock().expect("the lock is never poisoned").identities.clone();
        let mut result = Ok(());
        for (identity, defect) in self.peers.rejected(&side) {
            let error = KeyLoadError::Certificate(files::name(&self.settings.keys), defect);
            if previous.iter().any(|old| old.chain == identity.chain) {
                tracing::warn!(%error, "peers will reject the certificate in use");
            } else {
                result = Err(error);
            }
        }
        if result.is_err() {
            side.identities = previous;
        }
        let renewed = files::configs(side)?;
        let mut current = self.current.lock().expect("the lock is never poisoned");
        *current = renewed;
        self.generation.fetch_add(1, Ordering::Relaxed);
        result
    }
}

/// A periodic check that reloads keys if their source has changed.
pub type ReloadCheck = Box<dyn FnMut() + Send>;

/// Returns a check that calls `renew` whenever one of the `sources` files has changed.
pub fn on_change(
    sources: Vec<String>,
    renew: impl Fn() -> Result<(), KeyLoadError> + Send + 'static,
) -> ReloadCheck {
    let mut seen = stamps(&sources);
    // Retry a certificate that is not valid yet. If the CA's clock is ahead, the certificate becomes valid later
    // without any change to its file.
    let mut awaits_validity = false;
    Box::new(move || {
        let has_changed = std::mem::replace(&mut seen, stamps(&sources)) != seen;
        if !has_changed && !awaits_validity {
            return;
        }
        let result = renew();
        awaits_validity = matches!(result, Err(KeyLoadError::Certificate(_, CertificateDefect::NotValidYet)));
        match result {
            Ok(()) => tracing::info!(
                files = sources.join(", "),
                "reloaded changed key or certificate files for new connections"
            ),
            Err(_) if awaits_validity && !has_changed => {}
            Err(error) => tracing::error!(%error, "reload failed; the previous contents stay in use"),
        }
    })
}

/// The thread that runs the reload checks. Dropping this handle stops it.
#[derive(Debug)]
pub struct ReloadThread {
    ends: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Drop for ReloadThread {
    fn drop(&mut self) {
        self.ends.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            thread.thread().unpark();
            let _ = thread.join();
        }
    }
}

type FileStamp = Option<(u64, i64, i64, u64)>;

fn stamps(sources: &[String]) -> Vec<FileStamp> {
    // Follow symlinks, because container platforms update secrets by swapping a symlink to a directory.
    let stamp =
        |path: &String| fs::metadata(path).ok().map(|m| (m.ino(), m.mtime(), m.mtime_nsec(), m.len()));
    sources.iter().map(stamp).collect()
}

/// Starts a thread that runs the checks once a second. Returns `None` if there are no checks.
///
/// # Errors
/// If the thread cannot be spawned.
pub fn watch(mut all: Vec<ReloadCheck>) -> io::Result<Option<ReloadThread>> {
    if all.is_empty() {
        return Ok(None);
    }
    let ends = Arc::new(AtomicBool::new(false));
    let told = ends.clone();
    let look = move || {
        while !told.load(Ordering::Relaxed) {
            all.iter_mut().for_each(|look| look());
            std::thread::park_timeout(LOOK_EVERY);
        }
    };
    let thread = std::thread::Builder::new().name("keys".to_owned()).spawn(look)?;
    Ok(Some(ReloadThread { ends, thread: Some(thread) }))
}
