//! A reader for Java's JKS key store format, which many installations still use.
//!
//! A file consists of a magic number, the entries and a digest of all preceding bytes. Private keys are encrypted
//! with a key stream derived from their password. The format requires SHA-1 for both the digest and the key stream.

use aws_lc_rs::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN};
use rustls::pki_types::CertificateDer;
use subtle::ConstantTimeEq;
use x509_cert::der::asn1::{AnyRef, OctetStringRef};
use x509_cert::der::{Decode, SliceReader};

use crate::keys::{Identity, KeyError};

const PRIVATE_KEY: u32 = 1;

const CERTIFICATE: u32 = 2;

/// The contents of a JKS file.
#[derive(Default)]
pub(crate) struct Store {
    pub(crate) identities: Vec<Identity>,
    pub(crate) certificates: Vec<CertificateDer<'static>>,
}

/// Reads all keys and certificates of a store.
pub(crate) fn read(bytes: &[u8], store_password: &str, key_password: &str) -> Result<Store, KeyError> {
    check(bytes, store_password)?;
    entries(bytes, Some(key_password))
}

/// Reads only the certificates, which are not encrypted. As in Java, the digest is not verified if no password is
/// given.
pub(crate) fn read_certificates(
    bytes: &[u8],
    store_password: Option<&str>,
) -> Result<Vec<CertificateDer<'static>>, KeyError> {
    if let Some(password) = store_password {
        check(bytes, password)?;
    }
    Ok(entries(bytes, None)?.certificates)
}

fn entries(bytes: &[u8], key_password: Option<&str>) -> Result<Store, KeyError> {
    let body = bytes.len().checked_sub(SHA1_OUTPUT_LEN).ok_or_else(short)?;
    let mut r = Cursor(&bytes[..body]);
    let (_, version, count) = (r.u32()?, r.u32()?, r.u32()?);
    if !(1..=2).contains(&version) {
        return Err(KeyError::Malformed(format!("unsupported JKS version {version}")));
    }
    let mut store = Store::default();
    for _ in 0..count {
        let (tag, _alias, _created) = (r.u32()?, r.text()?, r.take(8)?);
        match tag {
            PRIVATE_KEY => {
                let covered = r.bytes()?;
                let certificates = r.u32()?;
                let mut chain = Vec::new();
                for _ in 0..certificates {
                    chain.push(r.certificate(version)?);
                }
                store.certificates.extend(chain.first().cloned());
                if let Some(password) = key_password {
                    store.identities.push(Identity::new(chain, &decrypt_jks_key(covered, password)?));
                }
            }
            CERTIFICATE => store.certificates.push(r.certificate(version)?),
            other => return Err(KeyError::Malformed(format!("unknown JKS entry type {other}"))),
        }
    }
    Ok(store)
}

/// Encodes a password as big-endian UTF-16, as JKS requires.
fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

fn check(bytes: &[u8], password: &str) -> Result<(), KeyError> {
    let body = bytes.len().checked_sub(SHA1_OUTPUT_LEN).ok_or_else(short)?;
    let digest = sha1(&[&utf16(password), b"Mighty Aphrodite", &bytes[..body]]);
    if bool::from(digest.ct_eq(&bytes[body..])) { Ok(()) } else { Err(KeyError::PasswordOrDamage) }
}

fn sha1(parts: &[&[u8]]) -> [u8; SHA1_OUTPUT_LEN] {
    let mut context = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    parts.iter().for_each(|part| context.update(part));
    context.finish().as_ref().try_into().expect("SHA-1 has 20 bytes")
}

/// Decrypts a private key. Its DER envelope names the algorithm and contains a salt, the encrypted key and a digest
/// of the plaintext key.
fn decrypt_jks_key(covered: &[u8], password: &str) -> Result<Vec<u8>, KeyError> {
    // SEQUENCE { SEQUENCE { algorithm, NULL }, OCTET STRING }
    let octets = AnyRef::try_from(covered).map_err(|_| short())?.sequence(|r: &mut SliceReader<'_>| {
        let _way = AnyRef::decode(r)?;
        <&OctetStringRef>::decode(r).map(|octets| octets.as_bytes().to_vec())
    });
    let octets = octets.map_err(|_: x509_cert::der::Error| short())?;
    if octets.len() < 2 * SHA1_OUTPUT_LEN {
        return Err(short());
    }
    let (salt, rest) = octets.split_at(SHA1_OUTPUT_LEN);
    let (key, digest) = rest.split_at(rest.len() - SHA1_OUTPUT_LEN);
    let (password, mut key, mut stream) = (utf16(password), key.to_vec(), salt.to_vec());
    for part in key.chunks_mut(SHA1_OUTPUT_LEN) {
        stream = sha1(&[&password, &stream]).to_vec();
        part.iter_mut().zip(&stream).for_each(|(byte, cover)| *byte ^= cover);
    }
    let own = sha1(&[&password, &key]);
    if bool::from(own.ct_eq(digest)) { Ok(key) } else { Err(KeyError::PasswordOrDamage) }
}

fn short() -> KeyError {
    KeyError::Malformed("the JKS data is truncated".to_owned())
}

struct Cursor<'a>(&'a [u8]);

impl<'a> Cursor<'a> {
    fn take(&mut self, len: usize) -> Result<&'a [u8], KeyError> {
        let (taken, rest) = self.0.split_at_checked(len).ok_or_else(short)?;
        self.0 = rest;
        Ok(taken)
    }

    fn u32(&mut self) -> Result<u32, KeyError> {
        Ok(u32::from_be_bytes(self.take(4)?.try_into().expect("four bytes")))
    }

    fn bytes(&mut self) -> Result<&'a [u8], KeyError> {
        let len = self.u32()?;
        self.take(len as usize)
    }

    fn text(&mut self) -> Result<&'a [u8], KeyError> {
        let len = u16::from_be_bytes(self.take(2)?.try_into().expect("two bytes"));
        self.take(len.into())
    }

    fn certificate(&mut self, version: u32) -> Result<CertificateDer<'static>, KeyError> {
        if version == 2 && self.text()? != b"X.509" {
            return Err(KeyError::Malformed("a certificate is not in X.509 format".to_owned()));
        }
        Ok(self.bytes()?.to_vec().into())
    }
}
