//! Loads a token issuer's public keys from a file or a URL.

use std::time::Duration;

use auth::rustls::pki_types::CertificateDer;
use auth::tls::{Ciphers, is_anchor_for};
use auth::token::KeySet;
use metadata::config::{KeySource, StoreSource};
use ureq::tls::{Certificate, RootCerts, TlsConfig};

use super::files::{self, KeyLoadError};

/// The timeout for a request to the issuer.
const PATIENCE: Duration = Duration::from_secs(10);

/// The maximum size of a key set document, in bytes.
const DOCUMENT_BYTES_MAX: u64 = 1 << 20;

/// Reads or downloads the issuer's keys. This call blocks.
///
/// # Errors
/// If the document is unavailable or malformed.
pub fn issuer_keys(source: &KeySource) -> Result<KeySet, KeyLoadError> {
    let (name, bytes) = match source {
        KeySource::File(path) => (path, files::read(path)?),
        KeySource::Url { url, trusted, .. } => (url, fetch(url, trusted.as_ref())?),
    };

    let invalid = |why| KeyLoadError::Text(name.clone(), why);
    let text = auth::text::decode(&bytes).map_err(|error| invalid(error.to_string()))?;
    KeySet::parse(&text).map_err(invalid)
}

/// The trust anchors for the issuer's server. As in Kafka, a configured trust store replaces the system's CAs.
fn anchors(url: &str, trusted: Option<&StoreSource>) -> Result<Vec<CertificateDer<'static>>, KeyLoadError> {
    let Some(store) = trusted else { return Ok(rustls_native_certs::load_native_certs().certs) };
    let uri = url
        .parse::<ureq::http::Uri>()
        .map_err(|error| KeyLoadError::Text(url.to_owned(), error.to_string()))?;
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let mut anchors = files::trusted(store)?;
    anchors.retain(|certificate| is_anchor_for(certificate, host));
    Ok(anchors)
}

fn fetch(url: &str, trusted: Option<&StoreSource>) -> Result<Vec<u8>, KeyLoadError> {
    let roots = anchors(url, trusted)?;
    let tls = TlsConfig::builder()
        .root_certs(RootCerts::from(roots.iter().map(|root| Certificate::from_der(root).to_owned())))
        .unversioned_rustls_crypto_provider(Ciphers::default().provider()?);
    // Do not follow a redirect from HTTPS to HTTP.
    let config =
        ureq::Agent::config_builder().https_only(url.starts_with("https:")).timeout_global(Some(PATIENCE));
    let answer = config.tls_config(tls.build()).build().new_agent().get(url).call();
    let bytes =
        answer.and_then(|mut answer| answer.body_mut().with_config().limit(DOCUMENT_BYTES_MAX).read_to_vec());
    bytes.map_err(|error| KeyLoadError::Text(url.to_owned(), error.to_string()))
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use auth::authority::Authority;
    use metadata::config::RedactedString;

    use super::*;

    #[test]
    fn a_trust_store_replaces_the_system_cas_but_its_client_certificates_are_not_trust_anchors() {
        let (ca, valid) = (Authority::new("ca").unwrap(), UNIX_EPOCH..UNIX_EPOCH);
        let entries = [
            ca.certificate_pem(&valid).unwrap(),
            ca.issue_pem("issuer", &["localhost".to_owned()], &valid).unwrap(),
            ca.issue_pem("alice", &[], &valid).unwrap(),
        ];
        let store = StoreSource::Text(RedactedString(entries.concat()));
        let anchors = anchors("https://localhost/keys", Some(&store)).unwrap();
        assert!(anchors == files::trusted(&store).unwrap()[..2], "{} anchors", anchors.len());
    }
}
