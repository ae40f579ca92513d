//! TLS configuration for brokers and clients: ciphers, identities and trusted certificates.

use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, ServerName};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{
    ClientHello, NoServerSessionStorage, ParsedCertificate, ResolvesServerCert, WebPkiClientVerifier,
};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, RootCertStore, ServerConfig, SupportedProtocolVersion};
use x509_cert::der::{Decode, Encode};

use crate::certificate::is_ca;
use crate::keys::Identity;
use crate::trust::{BrokerCertVerifier, ClientVerifier, ExtraTrust};
use crate::x509_v1::Issuers;

/// An invalid TLS configuration.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the error messages describe the variants")]
pub enum TlsError {
    #[error("none of the cipher suites {0} is supported; choose from {1}")]
    Suites(String, String),
    #[error("none of the TLS versions {0} is supported; use TLSv1.2 or TLSv1.3")]
    Versions(String),
    #[error("the private key does not match the certificate, or its type is unsupported: {0}")]
    Key(String),
    #[error("invalid trust store configuration: {0}")]
    Trust(String),
    #[error("cannot seed the random number generator for TLS")]
    Random,
}

/// The enabled TLS versions and cipher suites. An empty list enables all supported ones.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Ciphers {
    /// The protocol versions: `TLSv1.3` or `TLSv1.2`.
    pub versions: Vec<String>,
    /// The cipher suites, by IANA name.
    pub suites: Vec<String>,
}

impl Ciphers {
    fn versions(&self) -> Result<Vec<&'static SupportedProtocolVersion>, TlsError> {
        let known = [("TLSv1.3", &TLS13), ("TLSv1.2", &TLS12)];
        let wanted = |name: &str| self.versions.is_empty() || self.versions.iter().any(|v| v == name);
        let found: Vec<_> = known.into_iter().filter(|(name, _)| wanted(name)).map(|(_, v)| v).collect();
        if found.is_empty() { Err(TlsError::Versions(self.versions.join(", "))) } else { Ok(found) }
    }

    /// Returns a crypto provider that is restricted to the enabled cipher suites.
    ///
    /// # Errors
    /// If none of the suites is supported, or the system provides no entropy.
    pub fn provider(&self) -> Result<Arc<CryptoProvider>, TlsError> {
        let mut provider = aws_lc_rs::default_provider();

        // The first random bytes of a process take over 100 ms, because AWS-LC gathers entropy from CPU jitter. A first
        // handshake would stall its shard or load thread for that long.
        provider.secure_random.fill(&mut [0]).map_err(|_| TlsError::Random)?;

        if !self.suites.is_empty() {
            let name = |suite: &rustls::SupportedCipherSuite| {
                format!("{:?}", suite.suite()).replacen("TLS13_", "TLS_", 1)
            };
            let all: Vec<String> = provider.cipher_suites.iter().map(name).collect();
            provider.cipher_suites.retain(|suite| self.suites.contains(&name(suite)));
            if provider.cipher_suites.is_empty() {
                return Err(TlsError::Suites(self.suites.join(", "), all.join(", ")));
            }
        }
        Ok(Arc::new(provider))
    }
}

/// Whether clients must present a certificate (`ssl.client.auth`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ClientAuth {
    /// The broker does not request a client certificate.
    #[default]
    None,
    /// Clients may present a certificate.
    Requested,
    /// Clients must present a certificate.
    Required,
}

/// The TLS options of a broker's listener.
#[derive(Clone, Debug, Default)]
pub struct ServerTlsOptions {
    /// The broker's keys and certificates. If there are several, SNI selects one.
    pub identities: Vec<Identity>,
    /// Whether clients must present a certificate.
    pub client_auth: ClientAuth,
    /// The trusted CA certificates and individually trusted certificates.
    pub trusted: Vec<CertificateDer<'static>>,
    /// The certificate revocation lists.
    pub revoked: Vec<CertificateRevocationListDer<'static>>,
    /// The enabled TLS versions and cipher suites.
    pub ciphers: Ciphers,
}

/// Returns the CA certificates of a trust store, or `None` if the store holds only non-CA certificates.
fn authorities(trusted: &[CertificateDer<'static>]) -> Result<Option<Arc<RootCertStore>>, TlsError> {
    if trusted.is_empty() {
        return Err(TlsError::Trust("the trust store is empty".to_owned()));
    }
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(trusted.iter().filter(|der| is_ca(der)).cloned());
    Ok((!roots.is_empty()).then(|| Arc::new(roots)))
}

/// Returns whether a trust store entry is safe to pass to a TLS library that treats every entry as a CA, for
/// connections to `host`. A real CA is safe. So is the host's own certificate, because its key can already act as
/// that host.
#[must_use]
pub fn is_anchor_for(certificate: &CertificateDer<'_>, host: &str) -> bool {
    let parsed = ParsedCertificate::try_from(certificate).ok().zip(ServerName::try_from(host).ok());
    is_ca(certificate)
        || parsed.is_some_and(|(parsed, host)| rustls::client::verify_server_name(&parsed, &host).is_ok())
}

pub(crate) fn server_verifier(
    trusted: &[CertificateDer<'static>],
    revoked: &[CertificateRevocationListDer<'static>],
    provider: &Arc<CryptoProvider>,
) -> Result<BrokerCertVerifier, TlsError> {
    let by_authority = authorities(trusted)?.map(|roots| {
        WebPkiServerVerifier::builder_with_provider(roots, provider.clone())
            .with_crls(revoked.iter().cloned())
            .allow_unknown_revocation_status()
            .build()
            .map(|verifier| verifier as _)
    });
    Ok(BrokerCertVerifier {
        by_authority: by_authority.transpose().map_err(|error| TlsError::Trust(error.to_string()))?,
        known: known(trusted, revoked, provider),
        checks_names: true,
    })
}

fn known(
    trusted: &[CertificateDer<'static>],
    revoked: &[CertificateRevocationListDer<'static>],
    provider: &CryptoProvider,
) -> ExtraTrust {
    let algorithms = provider.signature_verification_algorithms;
    ExtraTrust {
        certificates: trusted.to_vec(),
        issuers: Issuers::new(trusted, revoked, algorithms),
        algorithms,
    }
}

/// Pairs a private key with its certificate chain after checking that they match. The check in rustls is not used
/// because it rejects X.509 v1 certificates, which `openssl x509 -req` creates and Kafka clients accept. The peer
/// decides whether to trust such a certificate.
fn certified(identity: &Identity, provider: &CryptoProvider) -> Result<CertifiedKey, TlsError> {
    let key = provider.key_provider.load_private_key(identity.key.clone_key());
    let key = key.map_err(|error| TlsError::Key(error.to_string()))?;
    let own = identity.chain.first().and_then(|own| x509_cert::Certificate::from_der(own).ok());
    let public = own.and_then(|own| own.tbs_certificate().subject_public_key_info().to_der().ok());
    if public.is_none() || public.as_deref() != key.public_key().as_deref() {
        return Err(TlsError::Key("the first certificate is for another key".to_owned()));
    }
    Ok(CertifiedKey::new(identity.chain.clone(), key))
}

impl ServerTlsOptions {
    pub(crate) fn client_verifier(&self, provider: &Arc<CryptoProvider>) -> Result<ClientVerifier, TlsError> {
        let by_authority = authorities(&self.trusted)?.map(|roots| {
            WebPkiClientVerifier::builder_with_provider(roots, provider.clone())
                .with_crls(self.revoked.iter().cloned())
                .allow_unknown_revocation_status()
                .build()
        });
        let mut entries = RootCertStore::empty();
        entries.add_parsable_certificates(self.trusted.iter().cloned());
        Ok(ClientVerifier {
            by_authority: by_authority.transpose().map_err(|error| TlsError::Trust(error.to_string()))?,
            is_mandatory: self.client_auth == ClientAuth::Required,
            subjects: entries.subjects(),
            known: known(&self.trusted, &self.revoked, provider),
        })
    }

    /// Builds the verifier of client certificates. Returns `None` if clients are not asked for one.
    ///
    /// # Errors
    /// If the options are invalid.
    pub fn build_verifier(&self) -> Result<Option<Arc<dyn ClientCertVerifier>>, TlsError> {
        if self.client_auth == ClientAuth::None {
            return Ok(None);
        }
        Ok(Some(Arc::new(self.client_verifier(&self.ciphers.provider()?)?)))
    }

    /// Builds the rustls configuration for incoming connections.
    ///
    /// # Errors
    /// If the options are invalid.
    pub fn build(&self) -> Result<Arc<ServerConfig>, TlsError> {
        let provider = self.ciphers.provider()?;
        let key = |identity| certified(identity, &provider).map(Arc::new);
        let keys = self.identities.iter().map(key).collect::<Result<Vec<_>, _>>()?;
        if keys.is_empty() {
            return Err(TlsError::Key("no private key is configured".to_owned()));
        }
        let builder = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&self.ciphers.versions()?)
            .map_err(|error| TlsError::Versions(error.to_string()))?;
        let builder = match self.build_verifier()? {
            None => builder.with_no_client_auth(),
            Some(verifier) => builder.with_client_cert_verifier(verifier),
        };
        let mut config = builder.with_cert_resolver(Arc::new(SniResolver(keys)));
        // The `records` module needs the traffic keys.
        config.enable_secret_extraction = true;
        if self.client_auth != ClientAuth::None {
            // Disable session resumption. A client presents no certificate when it resumes a session, so it would be
            // accepted even after its certificate has expired.
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
        }
        Ok(Arc::new(config))
    }
}

/// Selects the identity that matches the client's SNI host name, or otherwise the first.
#[derive(Debug)]
struct SniResolver(Vec<Arc<CertifiedKey>>);

impl ResolvesServerCert for SniResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let called = hello.server_name().and_then(|name| name.to_owned().try_into().ok());
        let fits = |key: &&Arc<CertifiedKey>| {
            let parsed = key.end_entity_cert().ok().and_then(|cert| ParsedCertificate::try_from(cert).ok());
            parsed
                .zip(called.as_ref())
                .is_some_and(|(cert, name)| rustls::client::verify_server_name(&cert, name).is_ok())
        };
        self.0.iter().find(fits).or(self.0.first()).cloned()
    }
}

/// The TLS options of a client.
#[derive(Clone, Debug)]
pub struct ClientTlsOptions {
    /// The client's key and certificate, for mutual TLS.
    pub identity: Option<Identity>,
    /// The trusted CA certificates and individually trusted certificates.
    pub trusted: Vec<CertificateDer<'static>>,
    /// Whether to verify that the broker's certificate matches its host name.
    pub checks_names: bool,
    /// The enabled TLS versions and cipher suites.
    pub ciphers: Ciphers,
}

impl ClientTlsOptions {
    /// Builds the rustls configuration for outgoing connections.
    ///
    /// # Errors
    /// If the options are invalid.
    pub fn build(&self) -> Result<Arc<ClientConfig>, TlsError> {
        self.build_refusing(&[])
    }

    /// Like [`ClientTlsOptions::build`], but refuses a server whose certificate is in one of the given revocation
    /// lists.
    ///
    /// # Errors
    /// The errors of [`ClientTlsOptions::build`].
    pub fn build_refusing(
        &self,
        revoked: &[CertificateRevocationListDer<'static>],
    ) -> Result<Arc<ClientConfig>, TlsError> {
        let provider = self.ciphers.provider()?;
        let verifier = BrokerCertVerifier {
            checks_names: self.checks_names,
            ..server_verifier(&self.trusted, revoked, &provider)?
        };
        let builder = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&self.ciphers.versions()?)
            .map_err(|error| TlsError::Versions(error.to_string()))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match &self.identity {
            None => builder.with_no_client_auth(),
            Some(identity) => builder
                .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(certified(identity, &provider)?))),
        };
        config.enable_secret_extraction = true;
        Ok(Arc::new(config))
    }
}
