//! Checks of a single certificate: its validity period and its permitted uses.

use std::time::Duration;

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, Error};
use x509_cert::der::Decode;
use x509_cert::der::asn1::ObjectIdentifier;
use x509_cert::ext::pkix::{BasicConstraints, ExtendedKeyUsage, KeyUsage};
use x509_cert::{Certificate, Version};

const SERVER_AUTH: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.1");
const ANY_USAGE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.37.0");

pub(crate) fn parse(der: &CertificateDer<'_>) -> Result<Certificate, Error> {
    Certificate::from_der(der).map_err(|_| CertificateError::BadEncoding.into())
}

/// Whether a trust store entry may sign other certificates. webpki does not check this for trust anchors.
pub(crate) fn is_ca(der: &CertificateDer<'_>) -> bool {
    let Ok(certificate) = parse(der) else { return false };
    let fields = certificate.tbs_certificate();
    if fields.version() == Version::V1 {
        // Version 1 has no extensions, so only a root can be recognised as a CA.
        return is_self_issued(&certificate);
    }
    let (Ok(constraints), Ok(usage)) =
        (fields.get_extension::<BasicConstraints>(), fields.get_extension::<KeyUsage>())
    else {
        return false;
    };
    constraints.is_some_and(|(_, constraints)| constraints.ca)
        && usage.is_none_or(|(_, usage)| usage.key_cert_sign())
}

pub(crate) fn is_self_issued(certificate: &Certificate) -> bool {
    certificate.tbs_certificate().subject() == certificate.tbs_certificate().issuer()
}

pub(crate) fn allows_server_auth(certificate: &Certificate) -> bool {
    certificate.tbs_certificate().get_extension::<ExtendedKeyUsage>().is_ok_and(|usage| {
        usage.is_none_or(|(_, usage)| usage.0.contains(&SERVER_AUTH) || usage.0.contains(&ANY_USAGE))
    })
}

pub(crate) fn check_validity(certificate: &Certificate, now: UnixTime) -> Result<(), Error> {
    let (validity, now) = (certificate.tbs_certificate().validity(), Duration::from_secs(now.as_secs()));
    if now < validity.not_before.to_unix_duration() {
        return Err(CertificateError::NotValidYet.into());
    }
    if now > validity.not_after.to_unix_duration() {
        return Err(CertificateError::Expired.into());
    }
    Ok(())
}
