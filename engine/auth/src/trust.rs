//! Certificate verifiers that extend webpki to accept the following cases, as Java does:
//!
//! - A certificate that is itself in the trust store. Only a CA certificate is also trusted as the issuer of other
//!   certificates.
//! - A version 1 or `CA:TRUE` peer certificate whose direct issuer is in the trust store.
//! - A host name in the common name, or no host name verification at all.

use std::fmt;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use x509_cert::der::asn1::ObjectIdentifier;

use crate::certificate::{
    CLIENT_AUTH, SERVER_AUTH, check_peer_usage, check_validity, common_name_matches, has_ca_flag,
    has_name_constraints, parse,
};
use crate::x509_v1::{Issuers, V1Certificate};

/// The certificates that are trusted in addition to those that webpki accepts.
#[derive(Debug)]
pub(crate) struct ExtraTrust {
    /// The certificates that are trusted directly, without a chain.
    pub(crate) certificates: Vec<CertificateDer<'static>>,
    pub(crate) issuers: Issuers,
    pub(crate) algorithms: WebPkiSupportedAlgorithms,
}

impl ExtraTrust {
    /// Verifies a directly trusted, X.509 v1 or `CA:TRUE` certificate, which webpki would not accept. Returns
    /// `Ok(false)` for any other certificate, which the caller must pass to webpki.
    fn verify(
        &self,
        der: &CertificateDer<'_>,
        purpose: ObjectIdentifier,
        now: UnixTime,
    ) -> Result<bool, Error> {
        let Ok(certificate) = parse(der) else { return Ok(false) };
        if !self.certificates.iter().any(|known| known == der) {
            if !has_ca_flag(&certificate) && V1Certificate::read(der).is_none() {
                return Ok(false);
            }
            self.issuers.check_issuer(&certificate)?;
            check_peer_usage(&certificate, purpose)?;
        }
        self.issuers.check_revoked(&certificate)?;
        check_validity(&certificate, now).map(|()| true)
    }

    /// Returns whether the common name of a verified certificate matches `host`. Always false if a CA in the chain
    /// has name constraints, because webpki does not apply them to the common name.
    fn accepts_common_name(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
    ) -> bool {
        let Ok(chain) = [own].into_iter().chain(intermediates).map(parse).collect::<Result<Vec<_>, _>>()
        else {
            return false;
        };
        let mut constrained =
            self.certificates.iter().filter_map(|der| parse(der).ok()).filter(has_name_constraints);
        common_name_matches(&chain[0], host)
            && !chain.iter().any(has_name_constraints)
            && !constrained.any(|ca| {
                chain.iter().any(|one| one.tbs_certificate().issuer() == ca.tbs_certificate().subject())
            })
    }
}

/// Verifies a broker's certificate on the client side.
pub(crate) struct BrokerCertVerifier {
    /// The webpki verifier for certificates issued by a trusted CA, or `None` if the trust store holds no CA.
    pub(crate) by_authority: Option<Arc<dyn ServerCertVerifier>>,
    pub(crate) known: ExtraTrust,
    /// Whether to verify the broker's host name (`ssl.endpoint.identification.algorithm`).
    pub(crate) checks_names: bool,
}

impl fmt::Debug for BrokerCertVerifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Brokers").field("checks_names", &self.checks_names).finish_non_exhaustive()
    }
}

impl ServerCertVerifier for BrokerCertVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let result = if !self.known.verify(end_entity, SERVER_AUTH, now)? {
            let by_authority = self.by_authority.as_ref().ok_or(CertificateError::UnknownIssuer)?;
            by_authority
                .verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now)
                .map(drop)
        } else if self.checks_names && V1Certificate::read(end_entity).is_none() {
            verify_server_name(&ParsedCertificate::try_from(end_entity)?, server_name)
        } else {
            Err(CertificateError::NotValidForName.into())
        };
        match result {
            // The host name is checked last, so a name error means that the certificate chain itself is valid.
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if !self.checks_names
                || self.known.accepts_common_name(end_entity, intermediates, server_name) => {}
            result => result?,
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match V1Certificate::read(cert) {
            Some(old) => self.known.issuers.check_tls12(&old, message, dss),
            None => verify_tls12_signature(message, cert, dss, &self.known.algorithms),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match V1Certificate::read(cert) {
            Some(old) => self.known.issuers.check_tls13(&old, message, dss),
            None => verify_tls13_signature(message, cert, dss, &self.known.algorithms),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.known.algorithms.supported_schemes()
    }
}

/// Verifies a client's certificate on the broker side.
pub(crate) struct ClientVerifier {
    /// The webpki verifier for certificates issued by a trusted CA, or `None` if the trust store holds no CA.
    pub(crate) by_authority: Option<Arc<dyn ClientCertVerifier>>,
    pub(crate) is_mandatory: bool,
    /// The subject names of all trust store entries. Clients use this list to choose which certificate to present.
    pub(crate) subjects: Vec<DistinguishedName>,
    pub(crate) known: ExtraTrust,
}

impl fmt::Debug for ClientVerifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Clients").finish_non_exhaustive()
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn offer_client_auth(&self) -> bool {
        true
    }

    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self.known.verify(end_entity, CLIENT_AUTH, now)? {
            return Ok(ClientCertVerified::assertion());
        }
        let by_authority = self.by_authority.as_ref().ok_or(CertificateError::UnknownIssuer)?;
        by_authority.verify_client_cert(end_entity, intermediates, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match V1Certificate::read(cert) {
            Some(old) => self.known.issuers.check_tls12(&old, message, dss),
            None => verify_tls12_signature(message, cert, dss, &self.known.algorithms),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match V1Certificate::read(cert) {
            Some(old) => self.known.issuers.check_tls13(&old, message, dss),
            None => verify_tls13_signature(message, cert, dss, &self.known.algorithms),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.known.algorithms.supported_schemes()
    }
}
