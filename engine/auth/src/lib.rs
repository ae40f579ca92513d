//! Who is who: certificates, passwords and tokens, for both ends of a connection.
//!
//! | file | what it knows |
//! |---|---|
//! | `keys` | private keys and certificates, as files have them: PEM, PKCS12, JKS |
//! | `jks` | the last of these |
//! | `authority` | makes certificates, for a first cluster, benches and tests |
//! | `tls` | what a connection is encrypted with, and whom it trusts |
//! | `handshake` | how both ends agree on keys |
//! | `records` | what they send under those |
//! | `certificate` | a certificate's validity period and permitted uses |
//! | `own_certificate` | whether peers would accept a broker's certificate |
//! | `trust` | certificates that are trusted by themselves, and names that need not fit |
//! | `version_one` | certificates without extensions, which webpki does not read |
//! | `subject` | the name in a certificate, and the principal that it stands for |
//! | `java_regex` | regular expressions in Java's syntax |
//! | `config_provider` | placeholders for secrets in settings |
//! | `jaas` | logins as Kafka's settings have them |
//! | `scram` | proof of a password that is never sent (RFC 5802) |
//! | `token` | signed tokens (RFC 7515), and the keys that sign them |
//! | `delegation` | the secret of a delegation token (KIP-48) |
//! | `sasl` | mechanisms, and what a client says in each |
//!
//! Bytes in, bytes out: no file, no socket, no clock. Chance is given by who calls, but for TLS and its keys, which have their own.
//!
//! Invariants: no secret is shown by `Debug` or an error; what is compared with a secret is compared in constant time.

pub mod authority;
mod certificate;
pub mod config_provider;
pub mod delegation;
pub mod handshake;
pub mod jaas;
pub mod java_regex;
mod jks;
pub mod keys;
pub mod own_certificate;
pub mod records;
pub mod sasl;
pub mod scram;
pub mod subject;
#[cfg(test)]
mod tests;
pub mod tls;
pub mod token;
mod trust;
mod version_one;

pub use rustls;

/// Whether two secrets are the same, in a time that tells nothing but their length.
#[must_use]
pub fn is_same_secret(one: &[u8], other: &[u8]) -> bool {
    subtle::ConstantTimeEq::ct_eq(one, other).into()
}
