//! Verification of X.509 v1 certificates, which have no extensions. Before OpenSSL 3.2, `openssl x509 -req` creates
//! them, so most Kafka guides produce them. Java accepts them, but webpki, which verifies all other certificates,
//! cannot parse them.
//!
//! A v1 certificate is accepted only if a trusted CA signed it directly. There is thus no chain to validate, and only
//! the name and validity period remain to be checked.

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, SignatureVerificationAlgorithm};
use rustls::{CertificateError, DigitallySignedStruct, Error};
use x509_cert::crl::{CertificateList, TbsCertList};
use x509_cert::der::asn1::AnyRef;
use x509_cert::der::{Decode, Encode};
use x509_cert::spki::{AlgorithmIdentifierOwned, SubjectPublicKeyInfoOwned};
use x509_cert::{Certificate, Version};

use crate::certificate::{has_name_constraints, is_ca};

/// An X.509 v1 certificate.
pub(crate) struct V1Certificate(Certificate);

/// The trusted CAs that may sign v1 certificates, and the revocation lists.
#[derive(Debug)]
pub(crate) struct Issuers {
    /// The trusted CAs, except those with name constraints, which this module does not enforce.
    authorities: Vec<Certificate>,
    /// The revocation lists, or `None` if any list is unreadable. An unreadable list might revoke any certificate, so
    /// all are then rejected.
    revoked: Option<Vec<TbsCertList>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl V1Certificate {
    /// Parses a certificate. Returns `None` unless it is a valid v1 certificate.
    pub(crate) fn read(certificate: &CertificateDer<'_>) -> Option<V1Certificate> {
        let certificate = Certificate::from_der(certificate).ok()?;
        let signed = certificate.tbs_certificate();
        (signed.version() == Version::V1 && signed.extensions().is_none())
            .then_some(V1Certificate(certificate))
    }

    fn key(&self) -> &SubjectPublicKeyInfoOwned {
        self.0.tbs_certificate().subject_public_key_info()
    }
}

impl Issuers {
    pub(crate) fn new(
        trusted: &[CertificateDer<'_>],
        revoked: &[CertificateRevocationListDer<'_>],
        algorithms: WebPkiSupportedAlgorithms,
    ) -> Issuers {
        let authorities = trusted
            .iter()
            .filter(|der| is_ca(der))
            .filter_map(|der| Certificate::from_der(der).ok())
            .filter(|authority| !has_name_constraints(authority));
        let list = |der: &CertificateRevocationListDer<'_>| {
            CertificateList::from_der(der).ok().map(|list: CertificateList| list.tbs_cert_list)
        };
        Issuers {
            authorities: authorities.collect(),
            revoked: revoked.iter().map(list).collect(),
            algorithms,
        }
    }

    /// Checks that the certificate has not been revoked.
    pub(crate) fn check_revoked(&self, certificate: &Certificate) -> Result<(), Error> {
        let signed = certificate.tbs_certificate();
        let lists = self.revoked.as_ref().ok_or(CertificateError::UnknownRevocationStatus)?;
        let own = lists.iter().filter(|list| list.issuer == *signed.issuer());
        let mut entries = own.flat_map(|list| list.revoked_certificates.iter().flatten());
        match entries.any(|entry| entry.serial_number == *signed.serial_number()) {
            true => Err(CertificateError::Revoked.into()),
            false => Ok(()),
        }
    }

    /// Checks that one of the trusted CAs signed the certificate.
    pub(crate) fn check_issuer(&self, certificate: &Certificate) -> Result<(), Error> {
        let signed = certificate.tbs_certificate();
        // Verify the signature over a re-encoding of the parsed fields, so that every field that is used later is
        // known to be signed.
        let message = signed.to_der().map_err(|_| CertificateError::BadEncoding)?;
        let signature = certificate.signature().as_bytes().ok_or(CertificateError::BadEncoding)?;
        // A certificate names its signature algorithm twice, and only one copy is signed. The two copies must
        // therefore match (RFC 5280, 4.1.1.2).
        let named =
            contents(signed.signature()).filter(|_| signed.signature() == certificate.signature_algorithm());
        let named = named.ok_or(CertificateError::BadEncoding)?;
        let algorithms = || self.algorithms.all.iter().filter(|one| *one.signature_alg_id() == *named);
        let authorities = self.authorities.iter().map(Certificate::tbs_certificate);
        let mut keys =
            authorities.filter(|a| a.subject() == signed.issuer()).map(|a| a.subject_public_key_info());
        match keys.any(|key| is_signed(key, algorithms(), &message, signature)) {
            true => Ok(()),
            false if signed.version() != Version::V1 => Err(CertificateError::UnknownIssuer.into()),
            false => {
                Err(CertificateError::Other(rustls::OtherError(std::sync::Arc::new(UntrustedV1Issuer)))
                    .into())
            }
        }
    }

    /// Verifies a TLS 1.2 handshake signature with the certificate's public key.
    pub(crate) fn check_tls12(
        &self,
        certificate: &V1Certificate,
        message: &[u8],
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let of_scheme = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let algorithms = of_scheme.flat_map(|(_, algorithms)| algorithms.iter());
        match is_signed(certificate.key(), algorithms, message, signed.signature()) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    /// Verifies a TLS 1.3 handshake signature with the certificate's public key.
    pub(crate) fn check_tls13(
        &self,
        certificate: &V1Certificate,
        message: &[u8],
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = certificate.key().to_der().map_err(|_| CertificateError::BadEncoding)?;
        verify_tls13_signature_with_raw_key(message, &key.into(), signed, &self.algorithms)
    }
}

/// The error for a v1 certificate that no trusted CA signed directly.
#[derive(thiserror::Error)]
#[error(
    "this X.509 version 1 certificate is not signed directly by a trusted CA: add its issuer to the \
     trust store, or reissue it as version 3"
)]
struct UntrustedV1Issuer;

/// Implemented by hand to be readable, because rustls prints this error with `Debug`.
impl std::fmt::Debug for UntrustedV1Issuer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{self}")
    }
}

/// Returns whether any of the `algorithms` for this key type verifies the signature.
fn is_signed<'a>(
    key: &SubjectPublicKeyInfoOwned,
    algorithms: impl Iterator<Item = &'a &'static dyn SignatureVerificationAlgorithm>,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let (Some(kind), Some(key)) = (contents(&key.algorithm), key.subject_public_key.as_bytes()) else {
        return false;
    };
    let mut fitting = algorithms.filter(|algorithm| *algorithm.public_key_alg_id() == *kind);
    fitting.any(|algorithm| algorithm.verify_signature(key, message, signature).is_ok())
}

/// Encodes an algorithm identifier as rustls does: as DER without the outer sequence.
fn contents(algorithm: &AlgorithmIdentifierOwned) -> Option<Vec<u8>> {
    Some(AnyRef::from_der(&algorithm.to_der().ok()?).ok()?.value().to_vec())
}
