//! A minimal certificate authority for setting up a first cluster. It uses ECDSA P-256 keys, which all clients
//! support and which sign a handshake much faster than RSA.

use std::ops::Range;
use std::time::SystemTime;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose,
};

/// An error in parsing or generating a key, or a host name that is invalid in a certificate.
pub use rcgen::Error;

/// A certificate authority (CA), which consists only of a name and a private key.
pub struct Authority {
    params: CertificateParams,
    key: KeyPair,
}

impl Authority {
    /// Creates a CA with a new key.
    ///
    /// # Errors
    /// If the system's random number generator fails.
    pub fn new(name: &str) -> Result<Authority, Error> {
        Ok(Authority::of(name, KeyPair::generate()?))
    }

    /// Restores a CA from its name and the output of [`Authority::key_pem`].
    ///
    /// # Errors
    /// If `key_pem` is not a valid private key.
    pub fn with_key(name: &str, key_pem: &str) -> Result<Authority, Error> {
        Ok(Authority::of(name, KeyPair::from_pem(key_pem)?))
    }

    fn of(name: &str, key: KeyPair) -> Authority {
        let mut params = named(CertificateParams::default(), name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Authority { params, key }
    }

    /// Returns the CA's private key as PEM.
    #[must_use]
    pub fn key_pem(&self) -> String {
        self.key.serialize_pem()
    }

    /// Returns the CA's self-signed certificate as PEM, for use as a trust store.
    ///
    /// # Errors
    /// If signing fails.
    pub fn certificate_pem(&self, valid: &Range<SystemTime>) -> Result<String, Error> {
        Ok(within(self.params.clone(), valid).self_signed(&self.key)?.pem())
    }

    /// Issues a private key and a certificate for `CN=name` as PEM, for use as a key store. The certificate is valid
    /// for client authentication, and for a server with one of the DNS names or IP addresses in `hosts`.
    ///
    /// # Errors
    /// If a host is not ASCII.
    pub fn issue_pem(
        &self,
        name: &str,
        hosts: &[String],
        valid: &Range<SystemTime>,
    ) -> Result<String, Error> {
        let mut params = within(named(CertificateParams::new(hosts)?, name), valid);
        params.is_ca = IsCa::ExplicitNoCa;
        // Python's `ssl` module rejects certificates without this extension.
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        params.extended_key_usages.extend((!hosts.is_empty()).then_some(ExtendedKeyUsagePurpose::ServerAuth));
        let key = KeyPair::generate()?;
        let certificate = params.signed_by(&key, &Issuer::from_params(&self.params, &self.key))?;
        Ok(key.serialize_pem() + &certificate.pem())
    }
}

fn named(mut params: CertificateParams, name: &str) -> CertificateParams {
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

fn within(mut params: CertificateParams, valid: &Range<SystemTime>) -> CertificateParams {
    (params.not_before, params.not_after) = (valid.start.into(), valid.end.into());
    params
}
