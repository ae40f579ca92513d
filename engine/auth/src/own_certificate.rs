//! Verifies a broker's own certificate before the broker uses it. Without this check, only the broker's peers would
//! log why their handshakes fail.

use std::net::Ipv4Addr;

use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::{CertificateError, Error};

use crate::certificate::{SERVER_AUTH, allows_purpose, check_validity, is_ca, is_self_issued, parse};
use crate::keys::Identity;
use crate::tls::{ServerTlsOptions, TlsError, server_verifier};
use crate::trust::BrokerCertVerifier;

/// Why peers would reject a certificate.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the error messages describe the variants")]
pub enum CertificateDefect {
    #[error("the certificate has expired: renew it")]
    Expired,
    #[error("the certificate is not valid yet: check the clock")]
    NotValidYet,
    #[error(
        "the certificate's extendedKeyUsage must include serverAuth, and between brokers also clientAuth"
    )]
    Usage,
    #[error(
        "the certificate was not issued by a CA in the trust store: add its CA, or the intermediate certificates"
    )]
    UnknownIssuer,
    #[error("the certificate fails verification: {0}")]
    Other(String),
    #[error(transparent)]
    Settings(#[from] TlsError),
}

impl From<Error> for CertificateDefect {
    fn from(error: Error) -> Self {
        use CertificateError as E;
        let Error::InvalidCertificate(error) = error else { return Self::Other(error.to_string()) };
        match error {
            E::Expired | E::ExpiredContext { .. } => Self::Expired,
            E::NotValidYet | E::NotValidYetContext { .. } => Self::NotValidYet,
            E::InvalidPurpose | E::InvalidPurposeContext { .. } => Self::Usage,
            E::UnknownIssuer => Self::UnknownIssuer,
            other => Self::Other(other.to_string()),
        }
    }
}

/// Checks a certificate that the broker presents to clients. The issuer is not checked, because the clients' trust
/// stores are unknown.
///
/// # Errors
/// The certificate is outside its validity period or does not allow server authentication.
pub fn check_for_clients(identity: &Identity, now: UnixTime) -> Result<(), CertificateDefect> {
    let certificate = parse(identity.chain.first().ok_or(Error::NoCertificatesPresented)?)?;
    check_validity(&certificate, now)?;
    if allows_purpose(&certificate, SERVER_AUTH) { Ok(()) } else { Err(CertificateDefect::Usage) }
}

/// Checks that another broker with the same trust store would accept this certificate, both from a TLS client and
/// from a TLS server.
///
/// # Errors
/// The other broker would reject the certificate.
pub fn check_for_brokers(
    identity: &Identity,
    side: &ServerTlsOptions,
    now: UnixTime,
) -> Result<(), CertificateDefect> {
    let (own, intermediates) = identity.chain.split_first().ok_or(Error::NoCertificatesPresented)?;
    let certificate = parse(own)?;
    // Without a CA, brokers trust each other's certificates individually, and a broker's trust store need not list
    // its own certificate. Check only the validity period in that case.
    if is_self_issued(&certificate) || !side.trusted.iter().any(is_ca) {
        return Ok(check_validity(&certificate, now)?);
    }
    let provider = side.ciphers.provider()?;
    side.client_verifier(&provider)?.verify_client_cert(own, intermediates, now)?;
    let verifier = BrokerCertVerifier {
        checks_names: false,
        ..server_verifier(&side.trusted, &side.revoked, &provider)?
    };
    verifier.verify_server_cert(own, intermediates, &ServerName::from(Ipv4Addr::UNSPECIFIED), &[], now)?;
    Ok(())
}
