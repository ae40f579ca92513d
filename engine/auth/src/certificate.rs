//! Checks of a single certificate: its validity period, permitted uses and common name.

use std::time::Duration;

use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, Error};
use x509_cert::der::Decode;
use x509_cert::der::asn1::ObjectIdentifier;
use x509_cert::der::oid::AssociatedOid;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{BasicConstraints, ExtendedKeyUsage, KeyUsage, NameConstraints, SubjectAltName};
use x509_cert::{Certificate, Version};

pub(crate) const CLIENT_AUTH: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.2");
pub(crate) const SERVER_AUTH: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.1");
const ANY_USAGE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.37.0");

pub(crate) fn parse(der: &CertificateDer<'_>) -> Result<Certificate, Error> {
    Certificate::from_der(der).map_err(|_| CertificateError::BadEncoding.into())
}

/// Whether a trust store entry may sign other certificates. webpki does not check this for trust anchors.
pub(crate) fn is_ca(der: &CertificateDer<'_>) -> bool {
    let Ok(certificate) = parse(der) else { return false };
    let fields = certificate.tbs_certificate();
    if fields.version() == Version::V1 {
        // X.509 v1 has no extensions that could mark a CA, so only a self-issued root certificate counts as a CA.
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

pub(crate) fn allows_purpose(certificate: &Certificate, purpose: ObjectIdentifier) -> bool {
    certificate.tbs_certificate().get_extension::<ExtendedKeyUsage>().is_ok_and(|usage| {
        usage.is_none_or(|(_, usage)| usage.0.contains(&purpose) || usage.0.contains(&ANY_USAGE))
    })
}

pub(crate) fn has_ca_flag(certificate: &Certificate) -> bool {
    matches!(certificate.tbs_certificate().get_extension::<BasicConstraints>(), Ok(Some((_, constraints))) if constraints.ca)
}

pub(crate) fn has_name_constraints(certificate: &Certificate) -> bool {
    let mut extensions = certificate.tbs_certificate().extensions().into_iter().flatten();
    extensions.any(|extension| extension.extn_id == NameConstraints::OID)
}

/// Checks that the extensions of a `CA:TRUE` certificate let it authenticate a TLS peer.
pub(crate) fn check_peer_usage(certificate: &Certificate, purpose: ObjectIdentifier) -> Result<(), Error> {
    let fields = certificate.tbs_certificate();
    let understood = [BasicConstraints::OID, KeyUsage::OID, ExtendedKeyUsage::OID, SubjectAltName::OID];
    if fields.extensions().into_iter().flatten().any(|one| one.critical && !understood.contains(&one.extn_id))
    {
        return Err(CertificateError::UnhandledCriticalExtension.into());
    }
    let may_sign = fields
        .get_extension::<KeyUsage>()
        .is_ok_and(|usage| usage.is_none_or(|(_, usage)| usage.digital_signature()));
    if may_sign && allows_purpose(certificate, purpose) {
        Ok(())
    } else {
        Err(CertificateError::InvalidPurpose.into())
    }
}

/// Returns whether the certificate's common name matches `host`. As in Java, the common name is used only if
/// subjectAltName has no DNS name, and it never matches an IP address.
pub(crate) fn common_name_matches(certificate: &Certificate, host: &ServerName<'_>) -> bool {
    let fields = certificate.tbs_certificate();
    let (ServerName::DnsName(host), Ok(alternatives), Ok(Some(name))) =
        (host, fields.get_extension::<SubjectAltName>(), fields.subject().common_name())
    else {
        return false;
    };
    if alternatives
        .is_some_and(|(_, names)| names.0.iter().any(|name| matches!(name, GeneralName::DnsName(_))))
    {
        return false;
    }
    let (name, host) = (name.value(), host.as_ref());
    match name.strip_prefix("*.").zip(host.split_once('.')) {
        Some((domain, (_, parent))) => domain.contains('.') && domain.eq_ignore_ascii_case(parent),
        None => name.eq_ignore_ascii_case(host),
    }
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
