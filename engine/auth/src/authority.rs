//! A certificate authority, as small as a first cluster needs it. Keys are ECDSA P-256, which every client knows and which signs
//! a handshake much faster than RSA.

use std::ops::Range;
use std::time::SystemTime;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose,
};

/// A key that cannot be read or made, or a host name that no certificate can hold.
pub use rcgen::Error;

/// Signs certificates. Its name and its key are all there is to it.
pub struct Authority {
    params: CertificateParams,
    key: KeyPair,
}

impl Authority {
    /// One with a new key.
    ///
    /// # Errors
    /// The system gives no random bytes.
    pub fn new(name: &str) -> Result<Authority, Error> {
        Ok(Authority::of(name, KeyPair::generate()?))
    }

    /// The one that had this name and gave this [`Authority::key_pem`].
    ///
    /// # Errors
    /// The text is no private key.
    pub fn with_key(name: &str, key_pem: &str) -> Result<Authority, Error> {
        Ok(Authority::of(name, KeyPair::from_pem(key_pem)?))
    }

    fn of(name: &str, key: KeyPair) -> Authority {
        let mut params = named(CertificateParams::default(), name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Authority { params, key }
    }

    /// Its private key.
    #[must_use]
    pub fn key_pem(&self) -> String {
        self.key.serialize_pem()
    }

    /// Its own certificate: a trust store.
    ///
    /// # Errors
    /// The key does not sign.
    pub fn certificate_pem(&self, valid: &Range<SystemTime>) -> Result<String, Error> {
        Ok(within(self.params.clone(), valid).self_signed(&self.key)?.pem())
    }

    /// A new private key and its certificate for `CN=name`: a key store. It serves a client, and a server that is called by
    /// one of `hosts` (names or addresses).
    ///
    /// # Errors
    /// A host that is not ASCII.
    pub fn issue_pem(
        &self,
        name: &str,
        hosts: &[String],
        valid: &Range<SystemTime>,
    ) -> Result<String, Error> {
        let mut params = within(named(CertificateParams::new(hosts)?, name), valid);
        params.is_ca = IsCa::ExplicitNoCa;
        // Python's `ssl` refuses certificates without it.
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
