//! Certificates that are trusted by themselves, and names that need not fit.
//!
//! Java trusts whatever certificate lies in a trust store, also one that signed itself and may sign others: that is what
//! `openssl req -x509` makes, and what people try first. Only CA certificates vouch for others; any other entry must
//! match exactly.

use std::fmt;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use crate::certificate::{check_validity, parse};
use crate::x509_v1::{Issuers, V1Certificate};

/// What is trusted beside what webpki trusts.
#[derive(Debug)]
pub(crate) struct ExtraTrust {
    /// Certificates that count as they are.
    pub(crate) certificates: Vec<CertificateDer<'static>>,
    pub(crate) issuers: Issuers,
    pub(crate) algorithms: WebPkiSupportedAlgorithms,
}

impl ExtraTrust {
    /// Whether this one is known, or of version 1; `None` where it is for webpki to say.
    fn judge(&self, certificate: &CertificateDer<'_>, now: UnixTime) -> Option<Result<(), Error>> {
        let is_known = self.certificates.iter().any(|known| known == certificate);
        let signed =
            if is_known { Ok(()) } else { self.issuers.check_issuer(&V1Certificate::read(certificate)?) };
        Some(signed.and_then(|()| {
            let certificate = parse(certificate)?;
            self.issuers.check_revoked(&certificate)?;
            check_validity(&certificate, now)
        }))
    }
}

/// Whom a client trusts.
pub(crate) struct BrokerCertVerifier {
    /// `None` if the trust store holds no CA.
    pub(crate) by_authority: Option<Arc<dyn ServerCertVerifier>>,
    pub(crate) known: ExtraTrust,
    /// Whether the certificate must be for the name that was called (`ssl.endpoint.identification.algorithm`).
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
        if let Some(judged) = self.known.judge(end_entity, now) {
            judged?;
            match V1Certificate::read(end_entity) {
                _ if !self.checks_names => {}
                Some(old) if old.is_for(server_name) => {}
                Some(_) => return Err(CertificateError::NotValidForName.into()),
                None => verify_server_name(&ParsedCertificate::try_from(end_entity)?, server_name)?,
            }
            return Ok(ServerCertVerified::assertion());
        }
        let by_authority = self.by_authority.as_ref().ok_or(CertificateError::UnknownIssuer)?;
        let judged =
            by_authority.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now);
        match judged {
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if !self.checks_names => Ok(ServerCertVerified::assertion()),
            judged => judged,
        }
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

/// Whom a broker trusts.
pub(crate) struct ClientVerifier {
    /// `None` if the trust store holds no CA.
    pub(crate) by_authority: Option<Arc<dyn ClientCertVerifier>>,
    pub(crate) is_mandatory: bool,
    /// Subjects of all trust store entries. Clients select their certificate by them.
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
        if let Some(judged) = self.known.judge(end_entity, now) {
            return judged.map(|()| ClientCertVerified::assertion());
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
