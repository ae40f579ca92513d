//! Certificates of X.509 version 1, which have no extensions. `openssl x509 -req` makes them before OpenSSL 3.2, so most guides to
//! Kafka do, and Java takes them. webpki, which judges all others, reads none.
//!
//! One counts only if a trusted authority has signed it itself: there is no chain to walk, and nothing that it could be allowed
//! beyond its name and its time.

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

/// Such a certificate.
pub(crate) struct V1Certificate(Certificate);

/// Who may have signed one, and what they have taken back.
#[derive(Debug)]
pub(crate) struct Issuers {
    /// Without those that are limited to some names: nobody would hold them to that.
    authorities: Vec<Certificate>,
    /// `None`: one of them cannot be read, and might name any certificate.
    revoked: Option<Vec<TbsCertList>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl V1Certificate {
    /// `None` for any other bytes.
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

    /// Whether an authority has taken it back.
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

    /// Whether one of the authorities has signed it.
    pub(crate) fn check_issuer(&self, certificate: &Certificate) -> Result<(), Error> {
        let signed = certificate.tbs_certificate();
        // As it was read, so that nothing counts but what was signed.
        let message = signed.to_der().map_err(|_| CertificateError::BadEncoding)?;
        let signature = certificate.signature().as_bytes().ok_or(CertificateError::BadEncoding)?;
        // It is named twice, and only one of the two is signed (RFC 5280, 4.1.1.2).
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

    /// Whether the other end of a handshake of TLS 1.2 has its key.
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

    /// The same of TLS 1.3.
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

/// Why such a certificate does not count.
#[derive(thiserror::Error)]
#[error(
    "this X.509 version 1 certificate is not signed directly by a trusted CA: add its issuer to the \
     trust store, or reissue it as version 3"
)]
struct UntrustedV1Issuer;

/// rustls shows it this way.
impl std::fmt::Debug for UntrustedV1Issuer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{self}")
    }
}

/// Whether one of those algorithms that are for such a key finds the signature right.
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

/// An algorithm as rustls names it: its DER without the sequence around it.
fn contents(algorithm: &AlgorithmIdentifierOwned) -> Option<Vec<u8>> {
    Some(AnyRef::from_der(&algorithm.to_der().ok()?).ok()?.value().to_vec())
}
