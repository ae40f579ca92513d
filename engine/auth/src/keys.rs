//! Loads private keys and certificates from PEM, JKS and PKCS12 files.
//!
//! The format is detected from a file's first bytes, regardless of the configured type. Java also accepts PKCS12 when
//! JKS is configured.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12Archive, Pkcs12ImportPolicy};
use pkcs8::PrivateKeyInfoRef;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, PrivateKeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer,
};
use x509_cert::der::asn1::{AnyRef, ObjectIdentifier, OctetStringRef};
use x509_cert::der::{Decode, SliceReader};

use crate::jks;

/// The maximum size of a key store or trust store, in bytes.
pub const FILE_BYTES_MAX: usize = 16 << 20;

/// The maximum size of one key, in bytes. A 16,384-bit RSA key takes 9 KiB.
const KEY_BYTES_MAX: usize = 32 << 10;

const DER_SEQUENCE: u8 = 0x30;

/// The header of a PEM key in OpenSSL's legacy encryption format, which Kafka does not support either.
const TRADITIONAL: &[u8] = b"Proc-Type: 4,ENCRYPTED";

/// An error in loading keys or certificates. The messages never quote the file's contents.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the error messages describe the variants")]
pub enum KeyError {
    #[error("the file is not in PEM, PKCS12 or JKS format")]
    UnknownFormat,
    #[error(
        "{0} key stores are not supported; convert the file with `keytool -importkeystore -deststoretype PKCS12`"
    )]
    OnlyJava(&'static str),
    #[error("the password is wrong, or the file is corrupt")]
    PasswordOrDamage,
    #[error("the file is encrypted, but its password is missing")]
    NoPassword,
    #[error("failed to parse the file: {0}")]
    Malformed(String),
    #[error("no private key found")]
    NoKey,
    #[error("no certificate found")]
    NoCertificate,
    #[error("no certificate revocation list found")]
    NoRevocations,
    #[error(
        "the private key uses unsupported legacy encryption; convert it with `openssl pkcs8 -topk8 -v2 \
         aes-256-cbc -in FILE`"
    )]
    OldCipher,
}

/// A private key and its certificate chain.
pub struct Identity {
    /// The certificate chain, starting with the leaf certificate.
    pub chain: Vec<CertificateDer<'static>>,
    /// The private key of the leaf certificate.
    pub key: PrivateKeyDer<'static>,
}

impl Identity {
    /// Creates an identity from a PKCS8 private key.
    pub(crate) fn new(chain: Vec<CertificateDer<'static>>, key: &[u8]) -> Identity {
        let completed = chain.first().and_then(|own| with_ec_public_key(key, own));
        let key = match completed {
            Some(key) => PrivateSec1KeyDer::from(key).into(),
            None => PrivatePkcs8KeyDer::from(key.to_vec()).into(),
        };
        Identity { chain, key }
    }
}

/// Adds the public key from `certificate` to an elliptic curve private key. Java omits the public key, but the
/// signing library requires it. Returns `None` for other key types.
fn with_ec_public_key(key: &[u8], certificate: &CertificateDer<'_>) -> Option<Vec<u8>> {
    const OF_CURVES: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.2.1");
    let info = PrivateKeyInfoRef::try_from(key).ok().filter(|info| info.algorithm.oid == OF_CURVES)?;
    // ECPrivateKey ::= SEQUENCE { version, privateKey, … }
    let private = AnyRef::try_from(info.private_key.as_bytes()).ok()?;
    let private = private.sequence(|r: &mut SliceReader<'_>| {
        let _version = u8::decode(r)?;
        let private = <&OctetStringRef>::decode(r)?.as_bytes().to_vec();
        while !x509_cert::der::Reader::is_finished(r) {
            AnyRef::decode(r)?;
        }
        Ok::<_, x509_cert::der::Error>(private)
    });
    let certificate = x509_cert::Certificate::from_der(certificate).ok()?;
    let public =
        certificate.tbs_certificate().subject_public_key_info().subject_public_key.as_bytes()?.to_vec();
    let public = element(0xa1, &element(0x03, &[&[0], &public[..]].concat()));
    Some(element(0x30, &[element(0x02, &[1]), element(0x04, &private.ok()?), public].concat()))
}

/// Encodes one DER element, whose content must be smaller than 64 KiB.
fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len() as u16;
    let [high, low] = length.to_be_bytes();
    let mut out = match length {
        0..0x80 => vec![tag, low],
        0x80..0x100 => vec![tag, 0x81, low],
        _ => vec![tag, 0x82, high, low],
    };
    out.extend_from_slice(content);
    out
}

impl Clone for Identity {
    fn clone(&self) -> Identity {
        Identity { chain: self.chain.clone(), key: self.key.clone_key() }
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity").field("certificates", &self.chain.len()).finish_non_exhaustive()
    }
}

enum Format {
    Pem,
    Pkcs12,
    Jks,
}

fn format(bytes: &[u8]) -> Result<Format, KeyError> {
    match bytes {
        [0xfe, 0xed, 0xfe, 0xed, ..] => Ok(Format::Jks),
        [0xce, 0xce, 0xce, 0xce, ..] => Err(KeyError::OnlyJava("JCEKS")),
        [DER_SEQUENCE, ..] => Ok(Format::Pkcs12),
        _ if bytes.windows(11).any(|part| part == b"-----BEGIN ") => Ok(Format::Pem),
        _ => Err(KeyError::UnknownFormat),
    }
}

/// Loads the identities in a key store. `store_password` opens the store, and `key_password` decrypts keys that have
/// their own password.
///
/// # Errors
/// If the data is not a key store, a password is wrong or the store has no private key.
pub fn identities(
    bytes: &[u8],
    store_password: Option<&str>,
    key_password: Option<&str>,
) -> Result<Vec<Identity>, KeyError> {
    let found = match format(bytes)? {
        Format::Pem => vec![pem_identity(&in_lines(bytes), key_password.or(store_password))?],
        Format::Jks => {
            let store_password = store_password.ok_or(KeyError::NoPassword)?;
            jks::read(bytes, store_password, key_password.unwrap_or(store_password))?.identities
        }
        Format::Pkcs12 => {
            let store = pkcs12(bytes, store_password)?;
            let identity = |(_, entry): (_, &KeyStoreEntry)| match entry {
                KeyStoreEntry::PrivateKeyChain(found) if !found.certs().is_empty() => {
                    let chain = found.certs().iter().map(|cert| cert.as_der().to_vec().into()).collect();
                    Some(Identity::new(chain, found.key().as_der()))
                }
                _ => None,
            };
            store.entries().filter_map(identity).collect()
        }
    };
    if found.is_empty() { Err(KeyError::NoKey) } else { Ok(found) }
}

/// Loads the certificates in a trust store. As in Java, a private key entry contributes its leaf certificate but not
/// the rest of its chain.
///
/// # Errors
/// If the data is not a trust store, the password is wrong or the store has no certificate.
pub fn certificates(bytes: &[u8], password: Option<&str>) -> Result<Vec<CertificateDer<'static>>, KeyError> {
    let found = match format(bytes)? {
        Format::Pem => pem_certificates(&in_lines(bytes))?,
        Format::Jks => jks::read_certificates(bytes, password)?,
        Format::Pkcs12 => {
            let mut found = Vec::new();
            for (_, entry) in pkcs12(bytes, password)?.entries() {
                match entry {
                    KeyStoreEntry::Certificate(cert) => found.push(cert.as_der().to_vec().into()),
                    KeyStoreEntry::PrivateKeyChain(chain) => {
                        found.extend(chain.certs().first().map(|cert| cert.as_der().to_vec().into()));
                    }
                    KeyStoreEntry::Secret(_) => {}
                }
            }
            found
        }
    };
    if found.is_empty() { Err(KeyError::NoCertificate) } else { Ok(found) }
}

fn pkcs12(bytes: &[u8], password: Option<&str>) -> Result<KeyStore, KeyError> {
    // `Relaxed` also accepts certificates without Java's trust attribute, such as those written by OpenSSL.
    KeyStore::from_pkcs12(bytes, password.unwrap_or_default(), Pkcs12ImportPolicy::Relaxed)
        .map_err(|_| if password.is_none() { KeyError::NoPassword } else { KeyError::PasswordOrDamage })
}

/// Puts each PEM marker on its own line, because PEM text from a properties file has lost its line breaks (KIP-651).
fn in_lines(pem: &[u8]) -> Vec<u8> {
    let marker = regex::bytes::Regex::new("-----(BEGIN|END) [A-Z0-9 ]+-----").expect("the pattern is valid");
    marker.replace_all(pem, &b"\n$0\n"[..]).into_owned()
}

/// Loads certificate revocation lists (CRLs): any number in PEM format, or one in DER format.
///
/// # Errors
/// If the data is malformed or contains no CRL. An operator who configures the file expects revocation checks.
pub fn revocations(bytes: &[u8]) -> Result<Vec<CertificateRevocationListDer<'static>>, KeyError> {
    if bytes.first() == Some(&DER_SEQUENCE) {
        return Ok(vec![bytes.to_vec().into()]);
    }
    let lists: Result<Vec<_>, _> = CertificateRevocationListDer::pem_slice_iter(&in_lines(bytes)).collect();
    let lists = lists.map_err(|error| KeyError::Malformed(error.to_string()))?;
    if lists.is_empty() { Err(KeyError::NoRevocations) } else { Ok(lists) }
}

fn pem_certificates(bytes: &[u8]) -> Result<Vec<CertificateDer<'static>>, KeyError> {
    let certificates = CertificateDer::pem_slice_iter(bytes);
    certificates.collect::<Result<_, _>>().map_err(|error| KeyError::Malformed(error.to_string()))
}

/// Loads a private key and its certificates from PEM text, which is either one file or two concatenated settings.
fn pem_identity(bytes: &[u8], password: Option<&str>) -> Result<Identity, KeyError> {
    if bytes.windows(TRADITIONAL.len()).any(|part| part == TRADITIONAL) {
        return Err(KeyError::OldCipher);
    }
    let chain = pem_certificates(bytes)?;
    if chain.is_empty() {
        return Err(KeyError::NoCertificate);
    }
    let key = match encrypted_key(bytes)? {
        Some(encrypted) => {
            let password = password.ok_or(KeyError::NoPassword)?;
            return Ok(Identity::new(chain, &decrypted(&encrypted, password)?));
        }
        None => PrivateKeyDer::from_pem_slice(bytes).map_err(|_| KeyError::NoKey)?,
    };
    Ok(match key {
        PrivateKeyDer::Pkcs8(key) => Identity::new(chain, key.secret_pkcs8_der()),
        key => Identity { chain, key },
    })
}

/// Decrypts a PKCS8 key that is encrypted with PBES2 or with a PKCS12 scheme.
fn decrypted(encrypted: &[u8], password: &str) -> Result<Vec<u8>, KeyError> {
    if let Ok(info) = pkcs8::EncryptedPrivateKeyInfoRef::try_from(encrypted) {
        return match info.decrypt(password) {
            Ok(key) => Ok(key.as_bytes().to_vec()),
            Err(_) if info.encryption_algorithm.pbes2().is_none() => Err(KeyError::OldCipher),
            Err(_) => Err(KeyError::PasswordOrDamage),
        };
    }
    // Keys made with `-v1 PBE-SHA1-3DES`, for years the only kind that Java could read, use a PKCS12 encryption
    // scheme. Only the PKCS12 library supports those schemes, so wrap the key in a key store for that library to
    // open.
    const DATA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.7.1");
    const SHROUDED_KEY: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.12.10.1.2");
    if encrypted.len() > KEY_BYTES_MAX {
        return Err(KeyError::PasswordOrDamage);
    }
    let named = |oid: ObjectIdentifier, content: &[u8]| {
        element(DER_SEQUENCE, &[element(0x06, oid.as_bytes()), element(0xa0, content)].concat())
    };
    let holding = |one: &[u8]| named(DATA, &element(0x04, &element(DER_SEQUENCE, one)));
    let safe = holding(&holding(&named(SHROUDED_KEY, encrypted)));
    let store = element(DER_SEQUENCE, &[element(0x02, &[3]), safe].concat());
    match Pkcs12Archive::from_pkcs12(&store, password).map(|archive| archive.keys.into_iter().next()) {
        Ok(Some(bag)) => Ok(bag.key.as_der().to_vec()),
        Err(p12_keystore::error::Error::UnsupportedEncryptionScheme) => Err(KeyError::OldCipher),
        _ => Err(KeyError::PasswordOrDamage),
    }
}

/// Returns the decoded `ENCRYPTED PRIVATE KEY` section of PEM text, if there is one.
fn encrypted_key(bytes: &[u8]) -> Result<Option<Vec<u8>>, KeyError> {
    const BEGIN: &str = "-----BEGIN ENCRYPTED PRIVATE KEY-----";
    const END: &str = "-----END ENCRYPTED PRIVATE KEY-----";
    let text = String::from_utf8_lossy(bytes);
    let Some((body, _)) = text.split_once(BEGIN).and_then(|(_, rest)| rest.split_once(END)) else {
        return Ok(None);
    };
    let body: String = body.chars().filter(|c| !c.is_whitespace()).collect();
    let decoded = STANDARD.decode(body);
    decoded
        .map(Some)
        .map_err(|_| KeyError::Malformed("the encrypted private key is not valid Base64".to_owned()))
}
