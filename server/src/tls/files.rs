//! Reads the key and certificate files for TLS and authentication. Errors name the offending file.

use std::fs::File;
use std::io::{self, Read};
use std::sync::Arc;

use auth::keys::{FILE_BYTES_MAX, Identity, KeyError, certificates, identities, revocations};
use auth::own_certificate::CertificateDefect;
use auth::rustls::pki_types::CertificateDer;
use auth::rustls::server::danger::ClientCertVerifier;
use auth::rustls::{ClientConfig, ServerConfig};
use auth::tls::{ClientAuth, ClientTlsOptions, ServerTlsOptions, TlsError};
use metadata::config::{RedactedString, StoreSource, TlsSettings};

/// A key or certificate file that is unreadable or invalid.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the error messages describe the variants")]
pub enum KeyLoadError {
    #[error("{0}: {1}")]
    Unread(String, io::Error),
    #[error("{0}: {1}")]
    Keys(String, KeyError),
    #[error("{0}: {1}")]
    Text(String, String),
    #[error("{0}: {1}")]
    Certificate(String, CertificateDefect),
    #[error(transparent)]
    Tls(#[from] TlsError),
}

pub(super) fn read(path: &str) -> Result<Vec<u8>, KeyLoadError> {
    let unread = |error| KeyLoadError::Unread(path.to_owned(), error);
    let mut bytes = Vec::new();
    File::open(path).map_err(unread)?.take(FILE_BYTES_MAX as u64).read_to_end(&mut bytes).map_err(unread)?;
    Ok(bytes)
}

/// Returns the name by which error messages refer to a key store or trust store.
pub(super) fn name(store: &StoreSource) -> String {
    match store {
        StoreSource::File { path, .. } => path.clone(),
        StoreSource::Text(_) => "the PEM text in the settings".to_owned(),
    }
}

fn contents(store: &StoreSource) -> Result<(String, Vec<u8>, Option<&str>), KeyLoadError> {
    match store {
        StoreSource::File { path, password } => Ok((
            name(store),
            read(path)?,
            password.as_ref().map(|RedactedString(password)| password.as_str()),
        )),
        StoreSource::Text(RedactedString(text)) => Ok((name(store), text.clone().into(), None)),
    }
}

pub(super) fn trusted(store: &StoreSource) -> Result<Vec<CertificateDer<'static>>, KeyLoadError> {
    let (name, bytes, password) = contents(store)?;
    certificates(&bytes, password).map_err(|error| KeyLoadError::Keys(name, error))
}

/// The rustls configurations for one port.
#[derive(Debug)]
pub(super) struct TlsConfigs {
    pub(super) identities: Vec<Identity>,
    pub(super) server: Arc<ServerConfig>,
    /// The configuration for connecting to peers under the same CA. Set only if client certificates are required.
    pub(super) client: Option<Arc<ClientConfig>>,
    /// Set only if clients are asked for certificates.
    pub(super) verifier: Option<Arc<dyn ClientCertVerifier>>,
}

pub(super) fn read_stores(settings: &TlsSettings) -> Result<ServerTlsOptions, KeyLoadError> {
    let (name, bytes, password) = contents(&settings.keys)?;
    let key_password = settings.key_password.as_ref().map(|RedactedString(password)| password.as_str());
    let lists =
        |path: &String| revocations(&read(path)?).map_err(|error| KeyLoadError::Keys(path.clone(), error));
    Ok(ServerTlsOptions {
        identities: identities(&bytes, password, key_password)
            .map_err(|error| KeyLoadError::Keys(name, error))?,
        client_auth: settings.client_auth,
        trusted: settings.trusted.as_ref().map(trusted).transpose()?.unwrap_or_default(),
        revoked: settings.revoked.as_ref().map(lists).transpose()?.unwrap_or_default(),
        ciphers: settings.ciphers.clone(),
    })
}

pub(super) fn configs(side: ServerTlsOptions) -> Result<TlsConfigs, KeyLoadError> {
    let server = side.build()?;
    let verifier = side.build_verifier()?;
    let ServerTlsOptions { identities, trusted, revoked, ciphers, client_auth } = side;
    // Skip host name verification. The CA proves that the peer is a broker, and the inter-broker handshake identifies
    // which one.
    let dialling =
        ClientTlsOptions { identity: identities.first().cloned(), trusted, checks_names: false, ciphers };
    let client =
        (client_auth == ClientAuth::Required).then(|| dialling.build_refusing(&revoked)).transpose()?;
    Ok(TlsConfigs { identities, server, client, verifier })
}

/// Returns the paths of all files that `settings` refers to.
pub(super) fn sources(settings: &TlsSettings) -> Vec<String> {
    let path = |store: &StoreSource| match store {
        StoreSource::File { path, .. } => Some(path.clone()),
        StoreSource::Text(_) => None,
    };
    let trusted = settings.trusted.as_ref().and_then(path);
    path(&settings.keys).into_iter().chain(trusted).chain(settings.revoked.clone()).collect()
}
