//! The public keys of whoever issues tokens, from a file or from its server.

use std::time::Duration;

use auth::tls::Ciphers;
use auth::token::KeySet;
use engine::config::{KeySource, Store};
use ureq::tls::{Certificate, RootCerts, TlsConfig};

use super::files::{self, Unusable};

/// How long the issuer's server may take.
const PATIENCE: Duration = Duration::from_secs(10);

/// The longest document, in bytes.
const DOCUMENT_BYTES_MAX: u64 = 1 << 20;

/// Reads or fetches them. It blocks.
///
/// # Errors
/// They cannot be had, or there are none.
pub fn issuer_keys(source: &KeySource) -> Result<KeySet, Unusable> {
    let (name, bytes) = match source {
        KeySource::File(path) => (path, files::read(path)?),
        KeySource::Url { url, trusted, .. } => (url, fetch(url, trusted.as_ref())?),
    };
    KeySet::parse(&String::from_utf8_lossy(&bytes)).map_err(|why| Unusable::Text(name.clone(), why))
}

fn fetch(url: &str, trusted: Option<&Store>) -> Result<Vec<u8>, Unusable> {
    let mut roots = rustls_native_certs::load_native_certs().certs;
    roots.extend(trusted.map(files::trusted).transpose()?.into_iter().flatten());
    let tls = TlsConfig::builder()
        .root_certs(RootCerts::from(roots.iter().map(|root| Certificate::from_der(root).to_owned())))
        .unversioned_rustls_crypto_provider(Ciphers::default().provider()?);
    // No redirect leads from HTTPS to HTTP.
    let config =
        ureq::Agent::config_builder().https_only(url.starts_with("https:")).timeout_global(Some(PATIENCE));
    let answer = config.tls_config(tls.build()).build().new_agent().get(url).call();
    let bytes =
        answer.and_then(|mut answer| answer.body_mut().with_config().limit(DOCUMENT_BYTES_MAX).read_to_vec());
    bytes.map_err(|error| Unusable::Text(url.to_owned(), error.to_string()))
}
